package lint_test

import (
	"go/ast"
	"path"
	"slices"
	"testing"
)

// withoutOptionalMethods are the directories whose interfaces have only required methods. With an optional one, the
// simulator could take another branch than production.
var withoutOptionalMethods = []string{"raftstore", "broker/queue/engine", "broker/queue/mover"}

// assertsToInterface finds the type assertions and the cases of type switches that may ask for methods. It allows
// error, pointers, and the types in concrete; see structTypes.
func assertsToInterface(s *source, concrete map[string]bool) (list []finding) {
	imports := s.imports()
	check := func(typ ast.Expr) {
		allowed := false
		switch typ := ast.Unparen(typ).(type) {
		case *ast.StarExpr, *ast.ArrayType, *ast.MapType, *ast.FuncType, *ast.ChanType:
			allowed = true
		case *ast.Ident:
			allowed = concrete[path.Join(module, s.dir())+"."+typ.Name] || slices.Contains(predeclaredTypes, typ.Name)
		case *ast.SelectorExpr:
			pkg, ok := typ.X.(*ast.Ident)
			allowed = ok && concrete[imports[pkg.Name]+"."+typ.Sel.Name]
		}
		if !allowed {
			list = append(list, s.at(typ.Pos(), "an assertion to an interface; add the method to the value's own interface"))
		}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeAssertExpr:
			if n.Type != nil {
				check(n.Type)
			}
		case *ast.TypeSwitchStmt:
			for _, clause := range n.Body.List {
				for _, typ := range clause.(*ast.CaseClause).List {
					check(typ)
				}
			}
		}
		return true
	})
	return list
}

var predeclaredTypes = []string{"error", "nil", "bool", "string", "int", "int64", "uint32", "uint64"}

// structTypes returns the struct types that the sources declare, as "import path.Name".
func structTypes(sources []*source) map[string]bool {
	types := make(map[string]bool)
	for _, s := range sources {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				_, types[path.Join(module, s.dir())+"."+spec.Name.Name] = spec.Type.(*ast.StructType)
			}
			return true
		})
	}
	return types
}

func TestNoOptionalMethods(t *testing.T) {
	sources, err := load()
	if err != nil {
		t.Fatal(err)
	}
	concrete := structTypes(sources)
	for _, dir := range withoutOptionalMethods {
		if !slices.ContainsFunc(sources, func(s *source) bool { return s.dir() == dir }) {
			t.Errorf("%s has no sources", dir)
		}
	}
	for _, s := range sources {
		if !s.test() && s.in(withoutOptionalMethods...) {
			for _, f := range assertsToInterface(s, concrete) {
				t.Error(f)
			}
		}
	}
}

func TestAssertionRule(t *testing.T) {
	for statement, want := range map[string]int{
		"_ = x.(interface{ Low() uint64 })": 1,
		"_ = x.(port)":                      1,
		"_ = x.(io.Closer)":                 1,
		"_ = x.(T)":                         1,
		"switch x.(type) { case port, io.Closer, record: }": 2,
		"_ = x.(error)":   0,
		"_ = x.(*record)": 0,
		"_ = x.(record)":  0,
	} {
		s, err := parse("raftstore/a.go", []byte(`package a; import "io"; type port interface{ Low() }; `+
			"type record struct{}; func f[T any](x any) { "+statement+" }"))
		if err != nil {
			t.Fatal(err)
		}
		if got := assertsToInterface(s, structTypes([]*source{s})); len(got) != want {
			t.Errorf("%s: %v, want %d findings", statement, got, want)
		}
	}
}
