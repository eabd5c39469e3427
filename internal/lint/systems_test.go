package lint_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// listedPackage is a package as go list describes it.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // for the standard library's vendored packages
	checked         map[string]*types.Package
}

// Import implements types.Importer with the packages that were checked before p.
func (p *listedPackage) Import(path string) (*types.Package, error) {
	if vendored, ok := p.ImportMap[path]; ok {
		path = vendored
	}
	return p.checked[path], nil
}

// TestOtherSystems checks the types of the command and the client for macOS and Windows. That takes seconds, where a
// cross-compiler with an empty cache takes minutes.
func TestOtherSystems(t *testing.T) {
	tier.System(t)
	for system, arch := range map[string]string{"darwin": "arm64", "windows": "amd64"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps",
				"-json=ImportPath,Dir,GoFiles,ImportMap", "./cmd/weida", "./broker/client", "./examples/...")
			var stderr bytes.Buffer
			cmd.Env, cmd.Stderr = append(cmd.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"), &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("%v\n%s", err, &stderr)
			}
			positions, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
			for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
				p := &listedPackage{checked: checked}
				if err := list.Decode(p); err != nil {
					t.Fatal(err)
				}
				if checked[p.ImportPath] == nil {
					checked[p.ImportPath] = checkTypes(t, positions, p, arch)
				}
			}
			if checked[module+"/cmd/weida"] == nil {
				t.Error("the command was not checked")
			}
		})
	}
}

// checkTypes checks a package of this module in full, and only the declarations of any other.
func checkTypes(t *testing.T, positions *token.FileSet, p *listedPackage, arch string) *types.Package {
	t.Helper()
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	c := types.Config{
		Importer: p, Sizes: types.SizesFor("gc", arch), IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module+"/"),
	}
	checked, err := c.Check(p.ImportPath, positions, files, nil)
	if err != nil {
		t.Fatal(err)
	}
	return checked
}
