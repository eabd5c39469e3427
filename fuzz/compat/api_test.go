//go:build full

package compat

import (
	"cmp"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const apiFile = "api.txt"

// userPackages are the packages for users of docs/reference/clients.md.
var userPackages = []string{
	"weida/broker", "weida/broker/brokertest", "weida/broker/client", "weida/broker/connector/driver",
	"weida/wal/simplelog",
}

// shownPackages are the other packages whose names the manual or the examples show.
var shownPackages = []string{"weida/broker/wire"}

// withdrawnNames were released, and the changelog has the upgrade step for each.
var withdrawnNames = regexp.MustCompile(`^(weida/broker\.(NoRoomError|NodeAddress|Router)|` +
	`control\.QueueSpec\.ExpiresSooner|control\.QueueDefaultsSpec is comparable)\b`)

// TestExportedAPI fails when a promised name of a release is gone or has changed.
func TestExportedAPI(t *testing.T) {
	t.Parallel()
	must(t, dependOnSources())
	released := readFacts(t, apiFile, releases)
	maps.DeleteFunc(released, func(fact string, _ bool) bool { return withdrawnNames.MatchString(fact) })
	today := listAPI(releasedNames(loadPackages(t, moduleRoot), released), released)
	changed := missing(today.declared, released)
	for _, line := range today.breaks(released) {
		now := slices.DeleteFunc(slices.Clone(changed), func(s string) bool { return subject(s) != subject(line) })
		t.Errorf("released: %s\n   today: %s", line, cmp.Or(strings.Join(now, "; "), "gone"))
	}
}

// releasedNames returns the exported objects of pkgs that a fact is about.
func releasedNames(pkgs []*types.Package, released facts) []types.Object {
	names := make(facts)
	for fact := range released {
		names[subject(fact)] = true
	}
	return slices.DeleteFunc(exported(pkgs), func(obj types.Object) bool { return !names[fullName(obj)] })
}

// generateAPI records the promised names of a release.
func generateAPI(t *testing.T, r *release) {
	shown := shownNames(t, r.source(t))
	promised := slices.DeleteFunc(exported(loadPackages(t, r.source(t))), func(obj types.Object) bool {
		return !slices.Contains(userPackages, obj.Pkg().Path()) && !shown[path.Base(fullName(obj))]
	})
	writeFacts(t, r, apiFile, listAPI(promised, readFacts(t, apiFile, r.earlier())).declared)
}

// shownNames returns the qualified names, such as wire.Stored, in a module's pages for users and in its examples.
func shownNames(t *testing.T, module string) facts {
	qualified, root, names := regexp.MustCompile(`\b[a-z]+\.[A-Z]\w*`), os.DirFS(module), facts{}
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/[^i]*/*.md", "examples/*/*.go"} {
		files, err := fs.Glob(root, pattern)
		must(t, err)
		for _, file := range files {
			text, err := fs.ReadFile(root, file)
			must(t, err)
			for _, name := range qualified.FindAllString(string(text), -1) {
				names[name] = true
			}
		}
	}
	return names
}

// loadPackages reads the compiler's export data for userPackages and shownPackages.
func loadPackages(t *testing.T, dir string) (pkgs []*types.Package) {
	t.Helper()
	paths := slices.Concat(userPackages, shownPackages)
	out, err := runTool(dir, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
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
		reached = "func F(moved.T) {}\n---\n"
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
		{"reached type loses a field", reached + field, reached + "type T struct{}", "moved.T.F field"},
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
			released := listAPI(exported(checkSource(t, c.before)), nil).declared
			got := listAPI(releasedNames(checkSource(t, c.after), released), released).breaks(released)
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

// TestAPIAcrossReleases shows that a type keeps its first name while it moves from release to release.
func TestAPIAcrossReleases(t *testing.T) {
	released := make(facts)
	for _, source := range []string{
		"type A struct{ F *A }",
		"type A = B; type B struct{ F *B; G int }",
		"type A = B; type B = moved.C\n---\ntype C struct{ F *C; G int }",
	} {
		l := listAPI(exported(checkSource(t, source)), released)
		if got := l.breaks(released); len(got) > 0 {
			t.Errorf("%s: a compatible change is reported: %q", source, got)
		}
		maps.Copy(released, l.declared)
	}
	got := listAPI(exported(checkSource(t, "type A = B; type B struct{ F *B }")), released).breaks(released)
	if want := []string{"m/p.A.G field int"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A type that the promised names only reach may move to another import path.
func TestReachedTypeHasNoPath(t *testing.T) {
	for fact := range listAPI(exported(checkSource(t, "func F(moved.T) {}\n---\ntype T struct{ F *T }")), nil).declared {
		if strings.Contains(fact, "internal") {
			t.Errorf("%q names an import path", fact)
		}
	}
}
