package mutant

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Patch is a bug for code that has no switches. It replaces a text that occurs once in a file of a package.
type Patch struct{ Package, File, Old, New string }

// Source returns the path of the file, and its text with the bug.
func (p Patch) Source() (path, patched string, _ error) {
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", p.Package).Output()
	if err != nil {
		return "", "", fmt.Errorf("find the package %s: %w", p.Package, err)
	}
	path = filepath.Join(strings.TrimSpace(string(dir)), p.File)
	text, err := os.ReadFile(path)
	if n := strings.Count(string(text), p.Old); err == nil && n != 1 {
		err = fmt.Errorf("%s has %q %d times", path, p.Old, n)
	}
	return path, strings.Replace(string(text), p.Old, p.New, 1), err
}

// Build builds a weida with the bug in dir, and returns its path. The source tree stays as it is.
func (p Patch) Build(dir string) (string, error) {
	path, patched, err := p.Source()
	if err != nil {
		return "", err
	}
	bin, source, overlay := filepath.Join(dir, "weida"), filepath.Join(dir, "patched"), filepath.Join(dir, "overlay")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {path: source}})
	err = errors.Join(err, os.WriteFile(source, []byte(patched), 0o600), os.WriteFile(overlay, list, 0o600))
	if err != nil {
		return "", err
	}
	build := exec.Command("go", "build", "-overlay", overlay, "-o", bin, "weida/cmd/weida")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build weida with a bug in %s: %w\n%s", p.File, err, out)
	}
	return bin, nil
}
