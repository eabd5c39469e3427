// Command list prints the tests of a tier. Run it in the root of the repository.
//
//	go run ./fuzz/testbed/tier/list search|volume|system|long
//
// Each line has a step of .ci/run, a package, and a pattern for the flag -run of go test. The step is "powercut" for
// the tests that cut power, and otherwise the package's directory. The list of the tier long includes the system tests.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

// calls has the functions whose tests each tier lists.
var calls = map[string][]string{
	"search": {"tier.Search", "tier.Volume"}, "volume": {"tier.Volume"},
	"system": {"tier.System"}, "long": {"tier.System", "tier.Long"},
}

func main() {
	if len(os.Args) != 2 || calls[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: list search|volume|system|long")
		os.Exit(2)
	}
	lines, err := list(os.DirFS("."), os.Args[1])
	if err == nil && len(lines) == 0 {
		err = errors.New("no test below this directory states the tier")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(strings.Join(lines, "\n"))
}

func list(root fs.FS, tier string) (lines []string, _ error) {
	tests := make(map[string][]string) // by step and package
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "testdata" || d.Name() == ".git"):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		stated, err := statements(root, name)
		for _, s := range stated {
			step := path.Dir(name)
			if s.powerCuts {
				step = "powercut"
			}
			if key := step + " ./" + path.Dir(name); slices.Contains(calls[tier], s.call) {
				tests[key] = append(tests[key], s.test)
			}
		}
		return err
	})
	for _, key := range slices.Sorted(maps.Keys(tests)) {
		lines = append(lines, fmt.Sprintf("%s ^(%s)$", key, strings.Join(tests[key], "|")))
	}
	return lines, err
}

// statement is a test's first line, which states its tier.
type statement struct {
	test, call string
	powerCuts  bool
}

// statements returns those of a file. A call in another place is an error, because no step would run its test.
func statements(root fs.FS, name string) (found []statement, err error) {
	source, err := fs.ReadFile(root, name)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	tests := make(map[token.Pos]string) // by the position of their first statement
	ast.Inspect(file, func(n ast.Node) bool {
		if f, ok := n.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") && len(f.Body.List) > 0 {
			tests[f.Body.List[0].Pos()] = f.Name.Name
		}
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		s := statement{test: tests[call.Pos()], call: types.ExprString(call.Fun)}
		if !slices.Contains(calls["search"], s.call) && !slices.Contains(calls["long"], s.call) {
			return true
		}
		if s.test == "" {
			err = fmt.Errorf("%v: %s must be the first line of a test", positions.Position(call.Pos()), s.call)
		}
		s.powerCuts = slices.ContainsFunc(call.Args, func(e ast.Expr) bool { return types.ExprString(e) == "tier.PowerCuts" })
		found = append(found, s)
		return true
	})
	return found, err
}
