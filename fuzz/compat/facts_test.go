//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// facts is a set of one-line statements about a version. Today's code is compatible if it has every fact of the
// release.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// missing returns the facts of want that got lacks, sorted.
func missing(want, got facts) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(line string) bool { return got[line] })
}

// readLines returns the lines of a file, without comments and empty lines.
func readLines(t *testing.T, file string) []string {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	return slices.DeleteFunc(strings.Split(string(data), "\n"), func(line string) bool {
		return line == "" || strings.HasPrefix(line, "#")
	})
}

// readFacts returns the facts that the named file of any of the releases records. Releases from before the
// file's subject have no such file.
func readFacts(t *testing.T, name string, of []*release) facts {
	t.Helper()
	f := make(facts)
	since := records()[slices.IndexFunc(records(), func(r record) bool { return r.file == name })].since
	of = slices.DeleteFunc(slices.Clone(of), func(r *release) bool { return !r.has(since) })
	for _, r := range of {
		for _, line := range readLines(t, r.file(name)) {
			f[line] = true
		}
	}
	if len(f) == 0 && len(of) > 0 {
		t.Fatalf("%s is empty", of[0].file(name))
	}
	return f
}

// writeFacts records the facts of a release that no earlier release records.
func writeFacts(t *testing.T, r *release, name string, f facts) {
	t.Helper()
	head := "# Generated from release " + r.commit + "; see doc.go. Every line must stay true."
	writeLines(t, r.file(name), append([]string{head}, missing(f, readFacts(t, name, r.earlier()))...))
}

func writeLines(t *testing.T, file string, lines []string) {
	t.Helper()
	must(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// walkJSON calls visit with the path and text of each value in a JSON document. The elements of an array share a path.
func walkJSON(t *testing.T, path string, value json.RawMessage, visit func(path string, value json.RawMessage)) {
	t.Helper()
	visit(path, value)
	switch value[0] {
	case '{':
		var object map[string]json.RawMessage
		must(t, json.Unmarshal(value, &object))
		for key, v := range object {
			walkJSON(t, path+"."+key, v, visit)
		}
	case '[':
		var array []json.RawMessage
		must(t, json.Unmarshal(value, &array))
		for _, v := range array {
			walkJSON(t, path+"[]", v, visit)
		}
	}
}

// jsonValues lists the scalar values of a JSON document with their paths.
func jsonValues(t *testing.T, document json.RawMessage) facts {
	t.Helper()
	f := make(facts)
	walkJSON(t, "", document, func(path string, value json.RawMessage) {
		if value[0] != '{' && value[0] != '[' {
			f.add("%s = %s", path, value)
		}
	})
	return f
}
