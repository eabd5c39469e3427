package compat

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	apiFile       = "api.txt"
	additionsFile = "testdata/api-additions.txt"
	additionsHead = "# The Go names that the packages for users have gained since the latest release.\n" +
		"# Each group has a reason, and is sorted. A release promises each name, so prefer an unexported one."
)

// TestExportedAPI fails when a promised name of a release is gone or has changed, and when a package for users exports
// a name that neither a release nor additionsFile lists.
func TestExportedAPI(t *testing.T) {
	t.Parallel()
	must(t, dependOnSources())
	released := readFacts(t, apiFile, releases)
	today := listAPI(loadPackages(t, moduleRoot), released)
	changed := missing(today.declared, released)
	for _, line := range today.breaks(promised(released, shownNames(t))) {
		now := slices.DeleteFunc(slices.Clone(changed), func(s string) bool { return subject(s) != subject(line) })
		t.Errorf("released: %s\n   today: %s", line, cmp.Or(strings.Join(now, "; "), "gone"))
	}
	var listed []string
	for _, group := range readAdditions(t) {
		if len(group.reason) == 0 || !slices.IsSorted(group.names) {
			t.Errorf("%s: the group %v must give its reason in a comment, and be sorted", additionsFile, group.names)
		}
		listed = append(listed, group.names...)
	}
	slices.Sort(listed)
	added := today.additions(released)
	maps.DeleteFunc(added, func(name string, _ bool) bool { return !isForUsers(name) })
	for _, problem := range checkAdditions(added, listed) {
		t.Error(problem)
	}
}

// additionGroup is a paragraph of additionsFile: lines of comment, and the names that they justify.
type additionGroup struct{ reason, names []string }

func readAdditions(t *testing.T) (groups []additionGroup) {
	data, err := os.ReadFile(additionsFile)
	must(t, err)
	for paragraph := range strings.SplitSeq(strings.TrimPrefix(string(data), additionsHead), "\n\n") {
		var group additionGroup
		for line := range strings.SplitSeq(paragraph, "\n") {
			if strings.HasPrefix(line, "#") {
				group.reason = append(group.reason, line)
			} else if line != "" {
				group.names = append(group.names, line)
			}
		}
		if len(group.names) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

// checkAdditions compares the names that were added since the latest release with the lines of additionsFile.
func checkAdditions(added facts, lines []string) (problems []string) {
	const file = "fuzz/compat/" + additionsFile
	listed := make(facts)
	for i, line := range lines {
		if i > 0 && line <= lines[i-1] {
			problems = append(problems, fmt.Sprintf("%s must be sorted as by LC_ALL=C sort -u, but %s follows %s",
				file, line, lines[i-1]))
		}
		listed[line] = true
	}
	if names := missing(added, listed); len(names) > 0 {
		problems = append(problems, fmt.Sprintf("These exported names are new. A line unexported.NAME is a member of an "+
			"internal or unexported type that a public declaration uses. Unexport those that users do not need, "+
			"and add the others to %s:\n%s", file, strings.Join(names, "\n")))
	}
	if names := missing(listed, added); len(names) > 0 {
		problems = append(problems, fmt.Sprintf("These names are released already, or not exported. "+
			"Remove them from %s:\n%s", file, strings.Join(names, "\n")))
	}
	return problems
}

// generateAPI records the names of a release, and removes them from additionsFile.
func generateAPI(t *testing.T, r *release) {
	api := listAPI(loadPackages(t, r.source(t)), readFacts(t, apiFile, r.earlier())).declared
	writeFacts(t, r, apiFile, api)
	released := subjects(api)
	lines := []string{additionsHead}
	for _, group := range readAdditions(t) {
		unreleased := slices.DeleteFunc(group.names, func(name string) bool { return released[name] })
		if len(unreleased) > 0 {
			lines = slices.Concat(lines, []string{""}, group.reason, unreleased)
		}
	}
	writeLines(t, additionsFile, lines)
}

// loadPackages reads the compiler's export data for the packages of a module that other modules can import.
func loadPackages(t *testing.T, dir string) (pkgs []*types.Package) {
	t.Helper()
	out, err := runTool(dir, "go", "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
	must(t, err)
	paths := slices.DeleteFunc(strings.Fields(string(out)), func(path string) bool {
		return slices.Contains(strings.Split(path, "/"), "internal")
	})
	out, err = runTool(dir, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	must(t, err)
	files := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[path])
	})
	for _, path := range paths {
		p, err := loader.Import(path)
		must(t, err)
		pkgs = append(pkgs, p)
	}
	return pkgs
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// checkSource type-checks a package m/p. If there is a line of dashes in source, the text after it is the package
// m/internal/moved, which m/p imports.
func checkSource(t *testing.T, source string) []*types.Package {
	t.Helper()
	check := func(path, text string, imported *types.Package) *types.Package {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "source.go", text, 0)
		must(t, err)
		config := types.Config{Importer: importerFunc(func(string) (*types.Package, error) { return imported, nil })}
		p, err := config.Check(path, files, []*ast.File{file}, nil)
		must(t, err)
		return p
	}
	public, internal, ok := strings.Cut(source, "\n---\n")
	if !ok {
		return []*types.Package{check("m/p", "package p\n"+public, nil)}
	}
	moved := check("m/internal/moved", "package moved\n"+internal, nil)
	return []*types.Package{check("m/p", "package p\nimport \"m/internal/moved\"\n"+public, moved)}
}

// TestAPICheckRules shows that the check reports each kind of break and allows each compatible change.
func TestAPICheckRules(t *testing.T) {
	const (
		method  = "type T struct{}; func (T) M() {}"
		field   = "type T struct{ F int }"
		movable = "type T struct{ F []*T }; func (*T) M(T) {}; func New() map[string]T { return nil }"
		hidden  = "type t struct{}; func (t) M() {}; var V t"
	)
	for _, c := range []struct {
		name, before, after string
		broken              string // the beginning of a reported line; empty if the change is compatible
	}{
		{"function removed", "func F() {}", "", "m/p.F func"},
		{"parameter changed", "func F(int) {}", "func F(int64) {}", "m/p.F func"},
		{"variadic parameter added", "func F() {}", "func F(...int) {}", "m/p.F func"},
		{"variadic becomes slice", "func F(...int) {}", "func F([]int) {}", "m/p.F func"},
		{"result added", "func F() {}", "func F() error { return nil }", "m/p.F func"},
		{"function becomes variable", "func F() {}", "var F func()", "m/p.F func"},
		{"constraint narrowed", "func F[T ~int | ~uint](T) {}", "func F[T int | ~uint](T) {}", "m/p.F func"},
		{"constant value changed", "const (A = iota; B)", "const (A = iota; X; B)", "m/p.B const"},
		{"constant gains a type", "const C = 1", "const C int = 1", "m/p.C const"},
		{"variable type changed", "var V <-chan int", "var V chan<- int", "m/p.V var"},
		{"type removed", "type T int", "", "m/p.T type"},
		{"underlying type changed", "type T [4]byte", "type T [8]byte", "m/p.T is"},
		{"type parameter added", "type T[A any] struct{}", "type T[A, B any] struct{}", "m/p.T has type"},
		{"two types merged", "type A int; type B int", "type A = B; type B int", "m/p.A type"},
		{"alias becomes a type", "type A int; type B = A", "type A int; type B A", "m/p.B alias"},
		{"method removed", method, "type T struct{}", "m/p.T.M method"},
		{"method changed", method, "type T struct{}; func (T) M(int) {}", "m/p.T.M method"},
		{"receiver becomes a pointer", method, "type T struct{}; func (*T) M() {}", "m/p.T.M method"},
		{"field removed", field, "type T struct{}", "m/p.T.F field"},
		{"field changed", field, "type T struct{ F uint }", "m/p.T.F field"},
		{"field becomes promoted", field, "type T struct{ e }; type e struct{ F int }", "m/p.T.F field"},
		{"promoted field removed", "type T struct{ *e }; type e struct{ F int }", "type T struct{}", "m/p.T.F promoted"},
		{"struct no longer comparable", field, "type T struct{ F int; s []int }", "m/p.T is comparable"},
		{"JSON key changed", "type T struct{ F int `json:\"a\"` }", "type T struct{ F int `json:\"b\"` }", "m/p.T.F has"},
		{"interface method added", "type I interface{ M() }", "type I interface{ M(); N() }", "m/p.I is"},
		{"interface sealed", "type I interface{ M() }", "type I interface{ M(); n() }", "m/p.I is"},
		{"interface method changed", "type I interface{ M() }", "type I interface{ M(int) }", "m/p.I.M method"},
		{
			"embedded interface grows", "type I interface{ j }; type j interface{ M() }",
			"type I interface{ j }; type j interface{ M(); N() }", "m/p.I is",
		},
		{"moved type loses a method", method, "type T = moved.U\n---\ntype U struct{}", "m/p.T.M method"},
		{"unexported type loses a method", hidden, "type t struct{}; var V t", "unexported.M method"},

		{"additions", field, "type T struct{ F, G int }; func (T) M() {}; func F() {}", ""},
		{"parameters renamed", "func F[A any](a A, b byte) {}", "func F[B any](x B, y uint8) {}", ""},
		{"receiver becomes a value", "type T struct{}; func (*T) M() {}", method, ""},
		{"method promoted", method, "type T struct{ *e }; type e struct{}; func (*e) M() {}", ""},
		{"promoted field becomes direct", "type T struct{ e }; type e struct{ F int }", field, ""},
		{"interface embeds", "type I interface{ M() }", "type I interface{ j }; type j interface{ M() }", ""},
		{"type renamed behind an alias", method, "type T = U; type U struct{}; func (U) M() {}", ""},
		{"unexported type renamed", hidden, "type u struct{}; func (u) M() {}; var V u", ""},
		{
			"type moved behind an alias", movable,
			"type T = moved.U; func New() map[string]moved.U { return nil }\n---\n" +
				"type U struct{ F []*U }; func (*U) M(U) {}", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			released := listAPI(checkSource(t, c.before), nil).declared
			got := listAPI(checkSource(t, c.after), released).breaks(released)
			if c.broken == "" && len(got) > 0 {
				t.Errorf("a compatible change is reported: %q", got)
			}
			reported := slices.ContainsFunc(got, func(line string) bool { return strings.HasPrefix(line, c.broken) })
			if c.broken != "" && !reported {
				t.Errorf("got %q, want a line that begins with %q", got, c.broken)
			}
		})
	}
}

// TestAPIAdditions shows that each kind of new name must be listed, and that nothing else may be.
func TestAPIAdditions(t *testing.T) {
	const before = "type T struct{ F int }"
	for _, c := range []struct {
		name, after, listed string
		problem             string // a part of the one problem; empty if there is none
	}{
		{"function", before + "; func F() {}", "", "add the others to fuzz/compat/" + additionsFile + ":\nm/p.F"},
		{"field", "type T struct{ F, G int }", "", ":\nm/p.T.G"},
		{"method", before + "; func (*T) M() {}", "", ":\nm/p.T.M"},
		{"type with a field", before + "; type U struct{ F int }", "", ":\nm/p.U\nm/p.U.F"},
		{"alias of an internal type", before + "; type U = moved.U\n---\ntype U struct{ F int }", "", ":\nm/p.U\nm/p.U.F"},
		{"method of a moved type", "type T = moved.U\n---\ntype U struct{ F int }; func (U) M() {}", "", ":\nm/p.T.M"},
		{"listed and absent", before, "m/p.F", "Remove them"},
		{"listed and released", before, "m/p.T", "Remove them"},
		{"not sorted", before + "; var A, B int", "m/p.B m/p.A", "must be sorted"},
		{"listed twice", before + "; var A int", "m/p.A m/p.A", "must be sorted"},

		{"listed", before + "; var A, B int", "m/p.A m/p.B", ""},
		{"unexported", before + "; func f() {}; type u struct{ F int }", "", ""},
		{"type moved behind an alias", "type T = moved.U\n---\ntype U struct{ F int }", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			released := listAPI(checkSource(t, before), nil).declared
			got := checkAdditions(listAPI(checkSource(t, c.after), released).additions(released), strings.Fields(c.listed))
			if c.problem == "" && len(got) > 0 || c.problem != "" && (len(got) != 1 || !strings.Contains(got[0], c.problem)) {
				t.Errorf("got %q, want %q", got, c.problem)
			}
		})
	}
}

// TestAPIAcrossReleases shows that a type keeps its first name while it moves from release to release.
func TestAPIAcrossReleases(t *testing.T) {
	released := make(facts)
	for _, source := range []string{
		"type A struct{ F *A }",
		"type A = B; type B struct{ F *B; G int }",
		"type A = B; type B = moved.C\n---\ntype C struct{ F *C; G int }",
	} {
		l := listAPI(checkSource(t, source), released)
		if got := l.breaks(released); len(got) > 0 {
			t.Errorf("%s: a compatible change is reported: %q", source, got)
		}
		maps.Copy(released, l.declared)
	}
	got := listAPI(checkSource(t, "type A = B; type B struct{ F *B }"), released).breaks(released)
	if want := []string{"m/p.A.G field int"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
