//go:build system

package examples_test

import (
	"bufio"
	"context"
	"errors"
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
)

// hangTimeout only ends a command that hangs.
const hangTimeout = 8 * time.Minute

// programs has the Go examples, and the number of lines that each must stay under.
var programs = map[string]int{"producer": 20, "worker": 20, "reader": 32, "embed": 21}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

// shell runs commands in a directory, with variables that are added to the test's.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.t.Context(), hangTimeout)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.WaitDelay = s.dir, 30*time.Second
	cmd.Env = append(append(cmd.Environ(), "WEIDA_CONTEXT="), s.env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}

// run returns all output of a command that must succeed.
func (s shell) run(name string, args ...string) string {
	s.t.Helper()
	out, err := s.command(name, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// start starts a command and waits until it has printed text. The command is interrupted when the test ends.
func (s shell) start(text, name string, args ...string) {
	s.t.Helper()
	r, w, err := os.Pipe()
	must(s.t, err)
	cmd := s.command(name, args...)
	cmd.Stdout, cmd.Stderr = w, w
	must(s.t, errors.Join(cmd.Start(), w.Close()))
	s.t.Cleanup(func() { _ = errors.Join(cmd.Wait(), r.Close()) }) // it ends by the interrupt
	var out strings.Builder
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if out.WriteString(lines.Text() + "\n"); strings.Contains(lines.Text(), text) {
			return
		}
	}
	s.t.Fatalf("%s ended without printing %q:\n%s", name, text, &out)
}

// startNode starts a node without queues, and writes its context file where a program in dir finds it by default.
func startNode(t *testing.T, dir string) *inprocess.Cluster {
	t.Helper()
	node := inprocess.Start(t, 1, inprocess.Seedless)
	must(t, os.Mkdir(filepath.Join(dir, "weida-dev"), 0o700))
	must(t, node.ContextFile().Write(filepath.Join(dir, "weida-dev", "context.yaml")))
	return node
}

// runPrograms runs the built programs in their directory, first without their queues.
func runPrograms(t *testing.T, dir string) {
	t.Helper()
	node, s := startNode(t, dir), shell{t: t, dir: dir}
	for program, says := range map[string]string{"./producer": "refused: ", "./worker": "E1001", "./reader": "E1001"} {
		if out, err := s.command(program).CombinedOutput(); err == nil || !strings.Contains(string(out), says) {
			t.Errorf("%s without the queue: %v: %s", program, err, out)
		}
	}
	node.MakeQueue("demo", control.QueueSpec{})
	if out := s.run("./producer"); !strings.Contains(out, "published: stored:flushed") {
		t.Errorf("the producer printed %q", out)
	}
	s.start("received: hello", "./worker")
	node.MakeQueue("clicks", control.QueueSpec{Stream: true})
	_, err := node.Client().Publish(t.Context(), "clicks", []byte("hello"))
	must(t, err)
	s.start("read 0: hello", "./reader")
}

func TestProgramsRun(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := t.TempDir()
	root, err := filepath.Abs("..")
	must(t, err)
	outside := shell{t: t, dir: t.TempDir(), env: []string{"GOPROXY=off"}} // a module of a user
	for name := range programs {
		must(t, os.CopyFS(filepath.Join(outside.dir, name), os.DirFS(name)))
	}
	outside.run("go", "mod", "init", "example.com/shop")
	// A workspace shares the build cache with this module. A requirement would compile all of weida again.
	outside.run("go", "work", "init", ".", root)
	outside.run("go", "build", "-buildvcs=false", "-o", dir, "./...")
	runPrograms(t, dir)

	s := shell{t: t, dir: dir, env: []string{"WEIDA_ALLOW_VOLATILE_DATA=true"}} // the directory may be in memory
	for _, want := range []string{"stored:flushed at offset 0", "stored:flushed at offset 1"} {
		if out := s.run("./embed"); !strings.Contains(out, want) {
			t.Errorf("the program with its own node printed %q", out)
		}
	}
}

// testdata/released has the Go programs of the latest release's manual and examples. They must not be edited.
func TestReleasedProgramsRun(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir, released := t.TempDir(), shell{t: t, dir: "testdata/released"}
	released.run("go", "build", "-buildvcs=false", "-o", dir, "./producer", "./worker", "./reader", "./hello")
	runPrograms(t, dir)
	released.run("go", "test", "-vet=off", "./brokertest", "./simplelog")

	own := t.TempDir() // no worker takes the message there
	startNode(t, own).MakeQueue("demo", control.QueueSpec{})
	if out := (shell{t: t, dir: own}).run(filepath.Join(dir, "hello")); !strings.Contains(out, "hello from a program") {
		t.Errorf("hello printed %q", out)
	}
}

func TestProgramsAreShortAndInTheManual(t *testing.T) {
	tier.System(t)
	t.Parallel()
	page := read(t, "../docs/write-a-program.md")
	for name, limit := range programs {
		text := read(t, name+"/main.go")
		if formatted, err := format.Source([]byte(text)); err != nil || string(formatted) != text {
			t.Errorf("%s is not formatted: %v", name, err)
		}
		if n := strings.Count(text, "\n"); n >= limit {
			t.Errorf("%s has %d lines, want under %d", name, n, limit)
		}
		if !strings.Contains(page, "```go "+name+".go\n"+text+"```\n") {
			t.Errorf("the manual does not show %s/main.go as it is", name)
		}
	}
}
