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

// release is the commit that today's code must stay compatible with.
const release = "e8dceff"

// moduleRoot is today's module, relative to this package.
const moduleRoot = "../.."

var generate = flag.Bool("generate", false, "write testdata again from the release")

// buildDir holds the binaries that several tests share.
var buildDir string

func TestMain(m *testing.M) {
	var err error
	if buildDir, err = os.MkdirTemp("", "weida-compat-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	status := m.Run()
	if err := os.RemoveAll(buildDir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(status)
}

func needCluster(t *testing.T) {
	t.Helper()
	if os.Getenv("WEIDA_CLUSTER") == "" {
		t.Skip("runs clusters of real processes; set WEIDA_CLUSTER=1")
	}
}

// TestGenerate writes testdata from the release.
func TestGenerate(t *testing.T) {
	if !*generate {
		t.Skip("writes testdata; run it with -generate")
	}
	t.Run("stores", generateStores)
	t.Run("api", generateAPI)
	t.Run("surface", generateSurface)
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

var buildCurrent = sync.OnceValues(func() (string, error) {
	bin := filepath.Join(buildDir, "weida")
	_, err := runTool(moduleRoot, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, "./cmd/weida")
	return bin, errors.Join(err, dependOnSources())
})

// currentBinary is weida built from today's code.
func currentBinary(t *testing.T) string {
	t.Helper()
	bin, err := buildCurrent()
	must(t, err)
	return bin
}

// cached returns the path of name in the user's cache directory. If it is absent, create makes it at a temporary path
// first, so that another test process never sees half of it.
func cached(name string, create func(path string) error) (path string, err error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		dir = buildDir
	}
	dir = filepath.Join(dir, "weida-compat", release)
	path = filepath.Join(dir, name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(dir, "tmp-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	if err := create(filepath.Join(tmp, name)); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(tmp, name), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path, nil
}

var extractRelease = sync.OnceValues(func() (string, error) {
	if dir := os.Getenv("WEIDA_RELEASE_SOURCE"); dir != "" {
		return filepath.Abs(dir)
	}
	return cached("source", func(path string) error {
		archive, err := runTool(moduleRoot, "git", "archive", release)
		if err != nil {
			return fmt.Errorf("commit %s is needed: fetch the full history (git fetch --unshallow), "+
				"or set WEIDA_RELEASE_SOURCE to a directory with its sources: %w", release, err)
		}
		return untar(bytes.NewReader(archive), path)
	})
})

// releasedSource is the directory of the released module.
func releasedSource(t *testing.T) string {
	t.Helper()
	dir, err := extractRelease()
	must(t, err)
	return dir
}

var buildReleased = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("WEIDA_RELEASE_BINARY"); bin != "" {
		return filepath.Abs(bin)
	}
	return cached("weida", func(path string) error {
		source, err := extractRelease()
		if err == nil {
			_, err = runTool(source, "go", "build", "-buildvcs=false", "-o", path, "./cmd/weida")
		}
		return err
	})
})

// releasedBinary is weida as it was released.
func releasedBinary(t *testing.T) string {
	t.Helper()
	bin, err := buildReleased()
	must(t, err)
	return bin
}
