package lint_test

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

func TestNewFilesHaveNoDenseForms(t *testing.T) { checkNewCode(t, denseForms) }

func TestNewFilesAssignOneFieldInALine(t *testing.T) { checkNewCode(t, severalFields) }

// denseForms refuses a change of state in the header of an if statement, and && inside || without brackets.
func denseForms(s *source) (list []finding) {
	for node := range ast.Preorder(s.file) {
		switch n := node.(type) {
		case *ast.IfStmt:
			if n.Init != nil && !belongsInHeader(n.Init) {
				list = append(list, s.at(n.Pos(), "move the statement out of the if header, to a line of its own"))
			}
		case *ast.BinaryExpr:
			if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
				list = append(list, s.at(n.OpPos, "put brackets around && inside ||"))
			}
		}
	}
	return list
}

// belongsInHeader reports whether a statement declares variables, or assigns err or ok.
func belongsInHeader(statement ast.Stmt) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok {
		return false
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	return ok && (assignment.Tok == token.DEFINE || last.Name == "err" || last.Name == "ok")
}

func isConjunction(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// severalFields refuses an assignment of several fields that is no swap. The results of one call may go to several.
func severalFields(s *source) (list []finding) {
	for node := range ast.Preorder(s.file) {
		a, ok := node.(*ast.AssignStmt)
		if ok && len(a.Rhs) > 1 && countFields(a.Lhs) > 1 && !isSwap(a) {
			list = append(list, s.at(a.Pos(), "assign each field in a line of its own"))
		}
	}
	return list
}

func countFields(targets []ast.Expr) (count int) {
	for _, target := range targets {
		if isField(target) {
			count++
		}
	}
	return count
}

// isField reports whether an expression is a field, or an element of one.
func isField(e ast.Expr) bool {
	if element, ok := e.(*ast.IndexExpr); ok {
		return isField(element.X)
	}
	_, ok := e.(*ast.SelectorExpr)
	return ok
}

// isSwap reports whether both sides of an assignment have the same expressions.
func isSwap(a *ast.AssignStmt) bool { return slices.Equal(sortedTexts(a.Lhs), sortedTexts(a.Rhs)) }

func sortedTexts(expressions []ast.Expr) (texts []string) {
	for _, e := range expressions {
		texts = append(texts, types.ExprString(e))
	}
	slices.Sort(texts)
	return texts
}
