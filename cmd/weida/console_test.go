package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/cmd/weida/internal/dev"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/fuzz/testbed/tier"
)

// consoleRig runs weida processes whose output nobody reads. Its context bounds a hang.
type consoleRig struct {
	t   *testing.T
	ctx context.Context
	dir string
}

func newConsoleRig(t *testing.T) *consoleRig {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	t.Cleanup(cancel)
	return &consoleRig{t, ctx, t.TempDir()}
}

func (r *consoleRig) check(err error) {
	r.t.Helper()
	must(r.t, err)
}

// fullPipe returns the writing end of a pipe that is full and stays open.
func (r *consoleRig) fullPipe() *os.File {
	in, out, err := os.Pipe()
	r.check(err)
	r.t.Cleanup(func() { r.check(errors.Join(in.Close(), out.Close())) })
	size, err := unix.FcntlInt(out.Fd(), unix.F_GETPIPE_SZ, 0)
	r.check(err)
	_, err = out.Write(make([]byte, size))
	r.check(err)
	return out
}

// start runs weida with both its outputs on one file.
func (r *consoleRig) start(output *os.File, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.ctx, "weida", args...)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.check(cmd.Start())
	r.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context kills it, if the test did not stop it
	return cmd
}

// stop interrupts processes, which have to end with status 0.
func (r *consoleRig) stop(all ...*exec.Cmd) {
	r.t.Helper()
	for _, cmd := range all {
		r.check(cmd.Process.Signal(os.Interrupt))
	}
	for _, cmd := range all {
		r.check(cmd.Wait())
	}
}

func (r *consoleRig) contextPath() string { return filepath.Join(r.dir, "context.yaml") }

// awaitContext waits until dev has written its context file.
func (r *consoleRig) awaitContext() (c client.ContextFile) {
	r.t.Helper()
	r.check(adminclient.Poll(r.ctx, func() (bool, error) { return nodefile.Read(r.contextPath(), &c) == nil, nil }))
	return c
}

// command runs a client command, which has to succeed.
func (r *consoleRig) command(args ...string) {
	r.t.Helper()
	out, err := exec.CommandContext(r.ctx, "weida", append(args, "--context", r.contextPath())...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("weida %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// await waits until a page of the admin API matches a pattern.
func (r *consoleRig) await(admin, path, pattern string) {
	r.t.Helper()
	want := regexp.MustCompile(pattern)
	r.check(adminclient.Poll(r.ctx, func() (bool, error) {
		page, err := adminclient.New(admin).Do(r.ctx, adminclient.Request{Path: path})
		return err == nil && want.Match(page.Body), nil
	}))
}

func TestNodesReplicateWithStalledOutput(t *testing.T) {
	tier.System(t)
	r := newConsoleRig(t)
	files, err := dev.Prepare(r.dir, 3)
	r.check(err)
	var nodes []*exec.Cmd
	for _, n := range files {
		nodes = append(nodes, r.start(r.fullPipe(), "serve", "--config", n.Config))
	}
	for _, n := range files {
		r.await("http://"+n.File.Admin, "/readyz", "")
	}
	c := dev.Context(files)
	r.check(nodefile.Write(r.contextPath(), c))
	r.command("status", "--wait", "healthy")
	r.command("create", "queue", "demo", "--replicas", "3", "--wait")
	r.command("pub", "demo", "x", "--want", "replicated:2:flushed")
	r.stop(nodes...)
}

func TestDevStopsWithStalledOutput(t *testing.T) {
	tier.System(t)
	r := newConsoleRig(t)
	dev := r.start(r.fullPipe(), "dev", "--data", r.dir)
	r.awaitContext()
	r.command("pub", "demo", "x", "--want", "replicated:2:flushed")
	r.stop(dev)
}

func TestFailedStartEndsWithStalledOutput(t *testing.T) {
	tier.System(t)
	r := newConsoleRig(t)
	cmd := r.start(r.fullPipe(), "serve", "--config", filepath.Join(r.dir, "missing.yaml"))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exit.Usage {
		t.Errorf("it ended with %v", err)
	}
}

// The reader of a node's output exits, and another one takes its place.
func TestNodeOutlivesItsLogReader(t *testing.T) {
	tier.System(t)
	r := newConsoleRig(t)
	fifo := filepath.Join(t.TempDir(), "log")
	r.check(unix.Mkfifo(fifo, 0o600))
	openReader := func() *os.File {
		f, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		r.check(err)
		return f
	}
	first := openReader()
	output, err := os.OpenFile(fifo, os.O_WRONLY, 0)
	r.check(errors.Join(err, first.Close()))
	dev := r.start(output, "dev", "--nodes", "1", "--data", r.dir)
	r.check(output.Close())

	c := r.awaitContext()
	r.command("create", "queue", "unheard") // every mutation is logged
	r.await(c.Admin, "/metrics", `(?m)^weida_log_dropped_total [1-9]`)
	r.command("pub", "demo", "x")

	second := openReader()
	defer second.Close()
	r.command("create", "queue", "heard")
	r.stop(dev)
	var log strings.Builder
	for lines := bufio.NewScanner(second); lines.Scan(); {
		fmt.Fprintln(&log, lines.Text())
	}
	if !regexp.MustCompile(`(?s)log lines were dropped[^\n]* number=[1-9].*name=heard`).MatchString(log.String()) {
		t.Errorf("the second reader got:\n%s", log.String())
	}
}
