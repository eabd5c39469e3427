package lint_test

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// TestPartsDoNotEmbedTheirParent refuses a struct that embeds a type which has that struct as a field. Such a part
// reaches all fields and methods of the whole, so it is a part by name only.
func TestPartsDoNotEmbedTheirParent(t *testing.T) {
	for _, f := range embeddedParents(tree(t)) {
		t.Error(f)
	}
}

func embeddedParents(sources []*source) (list []finding) {
	type declared struct {
		in     *source
		name   string
		fields []*ast.Field
	}
	var structs []declared
	fieldTypes := make(map[[2]string][]string) // by directory and name
	for _, s := range sources {
		if s.test() || s.in("fuzz", "bench") { // they are not the product
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				if body, ok := spec.Type.(*ast.StructType); ok {
					structs = append(structs, declared{s, spec.Name.Name, body.Fields.List})
					key := [2]string{s.dir(), spec.Name.Name}
					for _, f := range body.Fields.List {
						fieldTypes[key] = append(fieldTypes[key], localType(f.Type))
					}
				}
			}
			return true
		})
	}
	for _, part := range structs {
		for _, f := range part.fields {
			parent := localType(f.Type)
			if len(f.Names) == 0 && slices.Contains(fieldTypes[[2]string{part.in.dir(), parent}], part.name) {
				list = append(list, part.in.at(f.Pos(), "%s embeds its parent %s: give it what it needs", part.name, parent))
			}
		}
	}
	return list
}

// localType returns the name of a type of the same package, or of a pointer to one. It returns "" for any other type.
func localType(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.StarExpr:
		return localType(e.X)
	case *ast.IndexExpr:
		return localType(e.X)
	case *ast.IndexListExpr:
		return localType(e.X)
	}
	return ""
}

func TestRuleForParts(t *testing.T) {
	for text, want := range map[string]int{
		"type whole struct{ p part }; type part struct{ *whole }":                   1,
		"type whole struct{ p *part }; type part struct{ whole }":                   1,
		"type whole[T any] struct{ part[T] }; type part[T any] struct{ *whole[T] }": 2,
		"type whole struct{ link; p part }; type part struct{ *link }":              0,
		"type whole struct{ p other.part }; type part struct{ *whole }":             0,
	} {
		var sources []*source
		for declaration := range strings.SplitSeq(text, "; type") { // a file for each
			s, err := parse("wal/a.go", []byte("package wal\ntype "+strings.TrimPrefix(declaration, "type")))
			if err != nil {
				t.Fatal(err)
			}
			sources = append(sources, s)
		}
		if got := embeddedParents(sources); len(got) != want {
			t.Errorf("%s: found %v", text, got)
		}
	}
}
