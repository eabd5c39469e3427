// Package lint_test checks the repository's structure: which package may import what, where system calls may appear
// (layers_test.go), and that the documents refer to things that exist (docs_test.go).
//
// The checks parse the module's sources and need only Go. Each source rule is a function from one file to findings,
// and rules_test.go has an example that breaks it.
package lint_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "weida"

// TestMain runs the checks in the module's root, from which they name all files.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	m.Run()
}

// source is one parsed Go file of the module.
type source struct {
	name string // path from the module's root, with slashes
	fset *token.FileSet
	file *ast.File
}

// finding is one broken rule at one place.
type finding struct {
	name string
	line int
	what string
}

func (f finding) String() string { return fmt.Sprintf("%s:%d: %s", f.name, f.line, f.what) }

// dir is the package directory from the module's root; "." is the root.
func (s *source) dir() string { return path.Dir(s.name) }

// test reports whether the file is a test, or a suite that tests call.
func (s *source) test() bool {
	return strings.HasSuffix(s.name, "_test.go") || s.in("fsync/fstest", "broker/tests")
}

// in reports whether the file is in one of the directories or their subdirectories.
func (s *source) in(dirs ...string) bool {
	for _, d := range dirs {
		if s.dir() == d || strings.HasPrefix(s.dir(), d+"/") {
			return true
		}
	}
	return false
}

func (s *source) line(p token.Pos) int { return s.fset.Position(p).Line }

func (s *source) at(p token.Pos, format string, args ...any) finding {
	return finding{s.name, s.line(p), fmt.Sprintf(format, args...)}
}

// imports maps the local name of every import to its path; "_" and "." imports are kept under their path.
func (s *source) imports() map[string]string {
	m := make(map[string]string)
	for _, spec := range s.file.Imports {
		p := importPath(spec)
		name := path.Base(p)
		if strings.HasPrefix(name, "v") && len(name) > 1 && strings.Trim(name[1:], "0123456789") == "" {
			name = path.Base(path.Dir(p)) // example.org/x/v2 is package x
		}
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if name == "_" || name == "." {
			name = p
		}
		m[name] = p
	}
	return m
}

// importPath is the unquoted path of an import; the parser has checked the literal.
func importPath(spec *ast.ImportSpec) string {
	p, err := strconv.Unquote(spec.Path.Value)
	if err != nil {
		panic("bug: weida: import path " + spec.Path.Value)
	}
	return p
}

// call is a selector on an imported package: path.Name.
type call struct {
	pkg, name string
	pos       token.Pos
}

// selectors returns every use of an imported package's name in the file.
func (s *source) selectors() []call {
	names := s.imports()
	var list []call
	ast.Inspect(s.file, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		id, ok := sel.X.(*ast.Ident)
		if !ok || id.Obj != nil { // a local variable hides the import
			return true
		}
		if p, ok := names[id.Name]; ok {
			list = append(list, call{p, sel.Sel.Name, sel.Pos()})
		}
		return true
	})
	return list
}

func parse(name string, text []byte) (*source, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, name, text, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	return &source{name: name, fset: fset, file: f}, nil
}

// filesWithSuffix returns the sorted paths of the matching files outside hidden directories, testdata and
// node_modules.
func filesWithSuffix(suffix string) (names []string, err error) {
	// Go's test cache begins to record after TestMain. Without this it would watch the wrong files, and hide findings.
	if err := os.Chdir("."); err != nil {
		return nil, err
	}
	err = fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && strings.HasPrefix(d.Name(), "."),
			d.IsDir() && (d.Name() == "testdata" || d.Name() == "node_modules"):
			return fs.SkipDir
		case !d.IsDir() && strings.HasSuffix(name, suffix):
			names = append(names, name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

var load = sync.OnceValues(func() ([]*source, error) {
	names, err := filesWithSuffix(".go")
	if err != nil {
		return nil, err
	}
	var list []*source
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		s, err := parse(name, text)
		if err != nil {
			return nil, err
		}
		if !ast.IsGenerated(s.file) {
			list = append(list, s)
		}
	}
	return list, nil
})

// tree returns every Go file of the module that is not generated, sorted by name.
func tree(t *testing.T) []*source {
	t.Helper()
	list, err := load()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) < 10 {
		t.Fatalf("found %d Go files: the test does not run at the module's root", len(list))
	}
	return list
}

// check runs one rule over the tree.
func check(t *testing.T, rule func(*source) []finding) {
	t.Helper()
	for _, s := range tree(t) {
		for _, f := range rule(s) {
			t.Error(f)
		}
	}
}
