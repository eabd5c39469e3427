//go:build full

package compat

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// moduleRoot is today's module, relative to this package.
const moduleRoot = "../.."

// buildDir holds the binaries that several tests share.
var buildDir string

func TestMain(m *testing.M) {
	err := flag.Set("test.parallel", "8") // the tests mostly wait for elections
	if err == nil {
		buildDir, err = os.MkdirTemp("", "weida-compat-")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	status := m.Run()
	if err := os.RemoveAll(buildDir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(status)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runTool runs a command in dir and returns its standard output.
func runTool(dir, name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}

// dependOnSources stats today's sources. The go command does not see what a child process reads, and would otherwise
// reuse a cached pass after the code has changed.
var dependOnSources = sync.OnceValue(func() error {
	return filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == ".git":
			return fs.SkipDir
		case strings.HasSuffix(path, ".go") || d.Name() == "go.mod":
			_, err = os.Stat(path)
		}
		return err
	})
})

// goBuild builds a main package or file with the module in dir.
func goBuild(dir, main, bin string) error {
	_, err := runTool(dir, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, main)
	return err
}

var buildCurrent = sync.OnceValues(func() (string, error) {
	bin := filepath.Join(buildDir, "weida")
	return bin, errors.Join(goBuild(moduleRoot, "./cmd/weida", bin), dependOnSources())
})

// currentBinary is weida built from today's code.
func currentBinary(t *testing.T) string {
	t.Helper()
	bin, err := buildCurrent()
	must(t, err)
	return bin
}
