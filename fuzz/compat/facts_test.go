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

func readFacts(t *testing.T, file string) facts {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	f := make(facts)
	for line := range strings.Lines(string(data)) {
		if !strings.HasPrefix(line, "#") {
			f[strings.TrimSuffix(line, "\n")] = true
		}
	}
	if len(f) == 0 {
		t.Fatalf("%s is empty", file)
	}
	return f
}

func writeFacts(t *testing.T, file string, f facts) {
	t.Helper()
	head := "# Generated from release " + release + "; see doc.go. Every line must stay true.\n"
	must(t, os.WriteFile(file, []byte(head+strings.Join(slices.Sorted(maps.Keys(f)), "\n")+"\n"), 0o644))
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
