//go:build full

package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

const (
	pythonFile     = "python.txt"
	javaScriptFile = "javascript.txt"
)

// TestPythonNames fails when a released class, method, field, parameter or default is gone or has changed.
func TestPythonNames(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, line := range missing(readFacts(t, pythonFile, releases), pythonNames(t, moduleRoot)) {
		t.Errorf("no longer true: %s", line)
	}
}

// TestJavaScriptNames fails when a released declaration is gone or has changed. tsc compares the declarations with the
// source.
func TestJavaScriptNames(t *testing.T) {
	t.Parallel()
	for _, line := range missing(readFacts(t, javaScriptFile, releases), javaScriptNames(t, moduleRoot)) {
		t.Errorf("no longer true: %s", line)
	}
}

func generatePython(t *testing.T, r *release) {
	writeFacts(t, r, pythonFile, pythonNames(t, r.source(t)))
}

func generateJavaScript(t *testing.T, r *release) {
	writeFacts(t, r, javaScriptFile, javaScriptNames(t, r.source(t)))
}

func pythonNames(t *testing.T, module string) facts {
	path := "PYTHONPATH=" + filepath.Join(module, "clients", "python", "src")
	out, err := runTool(".", "env", path, "python3", "-B", filepath.Join("testdata", "python_names.py"))
	must(t, err)
	f := make(facts)
	for line := range strings.Lines(string(out)) {
		f[strings.TrimSpace(line)] = true
	}
	return f
}

var (
	docComment = regexp.MustCompile(`(?s)/\*.*?\*/`)
	// declaration matches a type alias, or a class or an interface with its members.
	declaration = regexp.MustCompile(`(?ms)^export (?:(type .*?);$|((?:class|interface) \w+)([^{]*)\{(?:\}|(.*?)^\}))`)
	// oneLine undoes the line breaks in a list of parameters.
	oneLine = strings.NewReplacer("( ", "(", ", )", ")")
)

func javaScriptNames(t *testing.T, module string) facts {
	text, err := os.ReadFile(filepath.Join(module, "clients", "js", "src", "weida.d.ts"))
	must(t, err)
	f := make(facts)
	for _, m := range declaration.FindAllStringSubmatch(docComment.ReplaceAllString(string(text), ""), -1) {
		alias, name, bases, members := m[1], m[2], m[3], m[4]
		f[strings.TrimSpace(alias+name+bases)] = true
		for member := range strings.SplitSeq(members, ";\n") {
			if words := strings.Fields(member); len(words) > 0 {
				f.add("%s has %s", name, oneLine.Replace(strings.Join(words, " ")))
			}
		}
	}
	return f
}
