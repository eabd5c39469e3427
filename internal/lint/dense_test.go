package lint_test

import (
	"go/ast"
	"go/token"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// denseBaseline is the last commit whose files may have the forms that denseForms refuses.
const denseBaseline = "00580bea"

func TestNewFilesHaveNoDenseForms(t *testing.T) {
	listing, err := exec.CommandContext(t.Context(), "git", "ls-tree", "-r", "--name-only", denseBaseline).Output()
	if err != nil {
		t.Skipf("git cannot list the files of commit %s: %v", denseBaseline, err)
	}
	old := strings.Split(string(listing), "\n")
	check(t, func(s *source) []finding {
		if slices.Contains(old, s.name) {
			return nil
		}
		return denseForms(s)
	})
}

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
