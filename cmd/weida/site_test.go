package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed"
)

// node is `weida serve` or `weida dev`, started any number of times one after another.
type node struct{ testbed.Process }

// stoppedNode returns a node that works in dir. It is ended with the test.
func stoppedNode(t *testing.T, dir string, env ...string) *node {
	n := &node{testbed.Process{WorkDir: dir, Env: env, Log: filepath.Join(t.TempDir(), "log")}}
	t.Cleanup(func() {
		// The nodes of a killed dev would still write to dir while the test removes it.
		if n.Alive() && n.Args[1] == "dev" {
			_ = n.Stop() // the test is over
		}
		_ = n.kill()
	})
	return n
}

// start runs weida and waits for the end of its startup output.
func (n *node) start(args ...string) error {
	if n.Alive() {
		return errors.New("the node runs already")
	}
	n.Args, n.ReadyText = append([]string{"weida"}, args...), "Ctrl-C stops"
	if args[0] == "serve" {
		n.ReadyText = "is ready at"
	}
	return n.withOutput(n.Start())
}

// stop interrupts the node, which must end with status 0.
func (n *node) stop() error { return n.withOutput(n.Stop()) }

func (n *node) kill() error {
	if !n.Alive() {
		return nil
	}
	return n.Kill()
}

// wait returns the status with which the node ends by itself.
func (n *node) wait() int {
	n.Wait()
	return n.ExitStatus()
}

// output returns what the node has printed to both streams.
func (n *node) output() string { return n.Output(math.MaxInt) }

// logged reports whether the node has printed a text to standard error.
func (n *node) logged(text string) bool {
	return strings.Contains(n.output(), text) && !strings.Contains(n.Stdout(), text)
}

func (n *node) withOutput(err error) error {
	if err != nil {
		return fmt.Errorf("%w\n%s", err, n.output())
	}
	return nil
}

// site is a directory in which a test runs init, the nodes that it describes, and commands against them.
type site struct {
	t     *testing.T
	dir   string
	ports []int
}

func newSite(t *testing.T) *site { return &site{t: t, dir: t.TempDir()} }

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// address returns a loopback address whose port is free, and so are those for the monitor and for https.
func (s *site) address() string {
	s.t.Helper()
	for {
		ports, err := endpoint.FreePorts(1)
		s.check(err)
		port := ports[0]
		next, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+1))
		if err != nil {
			continue
		}
		s.check(next.Close())
		if next, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+1000)); err != nil {
			continue
		}
		s.check(next.Close())
		s.ports = append(s.ports, port)
		return fmt.Sprint("127.0.0.1:", port)
	}
}

func (s *site) try(args ...string) (status int, output string) {
	status, stdout, stderr := s.streams(args...)
	return status, stdout + stderr
}

// streams is try with the two outputs apart. A leader can change at any time, and sub then says so on standard error.
func (s *site) streams(args ...string) (status int, stdout, stderr string) {
	var out, notices strings.Builder
	cmd := exec.CommandContext(s.t.Context(), "weida", args...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "WEIDA_CONTEXT=c/admin/context.yaml", "STATE_DIRECTORY=")
	cmd.Stdout, cmd.Stderr = &out, &notices
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), notices.String()
}

// run runs a command that must end with the status and print the text.
func (s *site) run(status int, text, command string) string {
	s.t.Helper()
	got, out := s.try(strings.Fields(command)...)
	if got != status || !strings.Contains(out, text) {
		s.t.Fatalf("weida %s: status %d, want %d and %q:\n%s", command, got, status, text, out)
	}
	return out
}

// await repeats a step until it succeeds. A failure shows the last output.
func (s *site) await(what string, step func() (output string, ok bool)) {
	s.t.Helper()
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		output, ok := step()
		if ok {
			return
		}
		if time.Since(start) > 2*time.Minute {
			s.t.Fatalf("timeout while waiting until %s:\n%s", what, output)
		}
	}
}

// until repeats a command until it succeeds and its output has the text so many times.
func (s *site) until(text string, times int, command string) {
	s.t.Helper()
	s.await(fmt.Sprintf("weida %s prints %q %d times", command, text, times), func() (string, bool) {
		status, out := s.try(strings.Fields(command)...)
		return out, status == 0 && strings.Count(out, text) == times
	})
}

// untilStatusSays repeats `weida status` until it prints the text, whether or not the cluster is healthy.
func (s *site) untilStatusSays(text string) {
	s.t.Helper()
	s.await("weida status prints "+text, func() (string, bool) {
		_, out := s.try("status")
		return out, strings.Contains(out, text)
	})
}

// serve starts the node of a folder. state is its $STATE_DIRECTORY.
func (s *site) serve(folder, state string) *node {
	s.t.Helper()
	n := stoppedNode(s.t, s.dir, "STATE_DIRECTORY="+state)
	s.check(n.start("serve", "--config", filepath.Join(folder, "node.yaml")))
	return n
}

// serveThree starts a new cluster of three in the folder c, and waits until it is healthy.
func (s *site) serveThree() []*node {
	s.t.Helper()
	s.run(0, "", fmt.Sprintf("init --out c n1=%s n2=%s n3=%s", s.address(), s.address(), s.address()))
	nodes := []*node{s.serve("c/n1", ""), s.serve("c/n2", ""), s.serve("c/n3", "")}
	s.run(0, "", "status --wait healthy")
	return nodes
}

// receive returns the first n messages of a queue, and leaves them in it. It starts again if the queue's leader changes
// meanwhile, as it may while the cluster balances its leaders after a node has started.
func (s *site) receive(queue string, n int) string {
	s.t.Helper()
	for tries := 1; ; tries++ {
		status, out, notices := s.streams("sub", queue, "--settle", "none", "--count", fmt.Sprint(n))
		if status == 0 {
			return out
		}
		if status != exit.Unreachable && !strings.Contains(notices, "E2010") || tries == 5 {
			s.t.Fatalf("weida sub %s: status %d:\n%s", queue, status, notices)
		}
	}
}

func (s *site) check(err error) {
	s.t.Helper()
	must(s.t, err)
}

func (s *site) write(name, text string) string {
	s.t.Helper()
	s.check(os.WriteFile(s.path(name), []byte(text), 0o600))
	return name
}

func (s *site) absent(name string) {
	s.t.Helper()
	if _, err := os.Lstat(s.path(name)); !errors.Is(err, fs.ErrNotExist) {
		s.t.Errorf("%s exists: %v", name, err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
