package testbed

import (
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build builds weida in dir and returns its path. It fails if the binary contains code that disables a safety rule. If
// WEIDA_BUILT names a binary, Build copies that one instead.
func Build(dir string) (string, error) {
	bin := filepath.Join(dir, "weida")
	build := exec.Command("go", "build", "-o", bin, "weida/cmd/weida")
	if built := os.Getenv("WEIDA_BUILT"); built != "" {
		build = exec.Command("cp", built, bin)
	}
	out, err := build.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build weida: %w\n%s", err, out)
	}
	list, err := switches(bin)
	if len(list) > 0 {
		err = fmt.Errorf("bug: testbed: the production binary can disable safety rules: %v", list)
	}
	return bin, err
}

// switches lists the functions in a binary that disable safety rules.
func switches(bin string) (list []string, err error) {
	f, err := elf.Open(bin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	all, err := f.Symbols()
	for _, s := range all {
		if name := strings.ToLower(s.Name); strings.HasPrefix(s.Name, "weida/") && strings.HasSuffix(name, ".switchoff") {
			list = append(list, s.Name)
		}
	}
	return list, err
}
