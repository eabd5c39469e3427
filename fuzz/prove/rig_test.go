//go:build system

package prove

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// hang detects a step that hangs. It is no limit on speed.
const hang = 3 * time.Minute

// weida is built once for all tests.
var weida string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "weida-prove")
	if err == nil && tier.IsSystem() {
		weida, err = testbed.Build(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer func() { _ = os.RemoveAll(dir) }() // what is left is in the system's own place for it
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host is a network namespace, as the command that enters it.
type host []string

func newHost(t *testing.T) host {
	keeper := exec.Command("sleep", "infinity")
	keeper.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	must(t, keeper.Start())
	t.Cleanup(func() {
		_ = keeper.Process.Kill() // it only sleeps
		_ = keeper.Wait()         // it was killed
	})
	h := host{"nsenter", "--net", "--target", fmt.Sprint(keeper.Process.Pid)}
	h.run(t, "ip link set lo up")
	return h
}

func (h host) pid() string { return h[3] }

func (h host) run(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command(h[0], append(h[1:4:4], "sh", "-ec", script)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// node is `weida serve` on a host of its own.
type node struct {
	testbed.Process
	name       string
	host       host
	disk       *powercut.Disk // nil for the machine's own
	data       string
	watermarks string
}

// rig is a cluster, and the workstation from which it is used.
type rig struct {
	t           *testing.T
	dir         string
	workstation host
	nodes       []*node
	pools       bool // verify runs with the admin's key, and so has queues in pools
}

// newRig starts a cluster. fs is the file system of the nodes' disks, or "" for a directory of this machine.
func newRig(t *testing.T, nodes int, fs string, seed uint64) *rig {
	if err := powercut.Available(); err != nil {
		t.Skip(err)
	}
	r := &rig{t: t, dir: testbed.KeptDir(t), workstation: newHost(t)}
	r.workstation.run(t, "ip link add lan up type bridge && ip address add 10.0.0.100/24 dev lan")
	var members string
	for i := 1; i <= nodes; i++ {
		members += fmt.Sprintf(" n%d=10.0.0.%[1]d:7443", i)
	}
	r.admin("init --out cluster" + members)
	for i := 1; i <= nodes; i++ {
		r.nodes = append(r.nodes, r.newNode(i, fs, seed))
	}
	r.start(r.nodes...)
	r.admin("status --wait healthy --timeout 2m")
	r.admin("client add verify --publish weida-verify-* --consume weida-verify-* --admin weida-verify-*")
	r.admin("client add bench --publish weida-bench-* --consume weida-bench-* --admin weida-bench-* --sees-status")
	return r
}

func (r *rig) newNode(i int, fs string, seed uint64) *node {
	t := r.t
	n := &node{name: fmt.Sprint("n", i), host: newHost(t)}
	r.workstation.run(t, fmt.Sprintf("ip link add %s up master lan type veth peer name eth0 netns %s", n.name,
		n.host.pid()))
	n.host.run(t, fmt.Sprintf("ip address add 10.0.0.%d/24 dev eth0 && ip link set eth0 up", i))
	n.data = filepath.Join(r.dir, n.name+"-data")
	var err error
	if fs != "" {
		n.disk, err = powercut.New(filepath.Join(r.dir, n.name+"-disk"), powercut.Options{FS: fs, Seed: seed + uint64(i)})
		must(t, err)
		n.data = filepath.Join(n.disk.Mount(), "data")
	}
	n.watermarks, err = os.MkdirTemp("/dev/shm", "weida-prove") // it has to be on a tmpfs
	must(t, err)
	file := filepath.Join(r.dir, "cluster", n.name, "node.yaml")
	text, err := os.ReadFile(file)
	must(t, err)
	text = regexp.MustCompile(`(?m)^data:.*\n`).ReplaceAll(text, nil)
	must(t, os.WriteFile(file, fmt.Appendf(text, "data: %s\nwatermarkDir: %s\n", n.data, n.watermarks), 0o600))
	n.Process = testbed.Process{
		Args: []string{weida, "serve", "--config", file}, Wrapper: n.host, Log: filepath.Join(r.dir, n.name+".log"),
	}
	t.Cleanup(func() {
		if n.Alive() {
			_ = n.Kill() // it may exit at this moment
		}
		if n.disk != nil {
			must(t, n.disk.Close())
		}
		must(t, os.RemoveAll(n.watermarks))
	})
	return n
}

func (r *rig) start(nodes ...*node) {
	for _, n := range nodes {
		must(r.t, n.Launch())
	}
}

func (r *rig) kill(nodes ...*node) {
	for _, n := range nodes {
		must(r.t, n.Kill())
	}
}

// cutPower leaves the nodes down, with their disks mounted again.
func (r *rig) cutPower(keep powercut.Keep, nodes ...*node) {
	for _, n := range nodes {
		n.disk.Stall()
		must(r.t, n.KillNoWait())
	}
	for _, n := range nodes {
		n.disk.Cut(keep)
		n.Wait()
		must(r.t, errors.Join(n.disk.Remount(), os.RemoveAll(n.watermarks), os.Mkdir(n.watermarks, 0o700)))
	}
}

// command is a weida command that runs on the workstation.
type command struct {
	*exec.Cmd
	t      *testing.T
	stdout bytes.Buffer

	mu     sync.Mutex
	stderr bytes.Buffer // guarded by mu
}

// Write takes the standard error.
func (c *command) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stderr.Write(p)
}

func (c *command) said() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stderr.String()
}

// begin starts a command with the key in a folder. The words of args have no spaces.
func (r *rig) begin(key, args string, more ...string) *command {
	c := r.prepare(key, args, more...)
	must(r.t, c.Start())
	return c
}

// prepare is begin without the start.
func (r *rig) prepare(key, args string, more ...string) *command {
	ctx, cancel := context.WithTimeout(r.t.Context(), hang)
	r.t.Cleanup(cancel)
	words := append(append(append(r.workstation[1:4:4], weida), strings.Fields(args)...), more...)
	c := &command{Cmd: exec.CommandContext(ctx, r.workstation[0], words...), t: r.t}
	c.Dir = r.dir
	c.Env = []string{"PATH=/usr/bin:/bin", "WEIDA_CONTEXT=" + key}
	c.Stdout = &c.stdout
	c.Stderr = c
	return c
}

// await waits until the command has written a text to its standard error.
func (c *command) await(text string) {
	c.t.Helper()
	for deadline := time.Now().Add(hang); !strings.Contains(c.said(), text); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("%v has not said %q:\n%s", c.Args, text, c.said())
		}
	}
}

// end waits for the command's exit status, and returns its standard output.
func (c *command) end(status int) string {
	c.t.Helper()
	_ = c.Wait() // the status says it all
	if got := c.ProcessState.ExitCode(); got != status {
		c.t.Fatalf("%v has the status %d, want %d:\n%s%s", c.Args[4:], got, status, c.said(), &c.stdout)
	}
	return c.stdout.String()
}

// admin runs a command that has to succeed, with the admin's key.
func (r *rig) admin(args string, more ...string) string {
	r.t.Helper()
	return r.begin("cluster/admin", args, more...).end(0)
}

var queueName = regexp.MustCompile(`(?m)^[\w.-]+`)

// queues returns the names of all queues.
func (r *rig) queues() []string {
	names := queueName.FindAllString(r.admin("get queues"), -1)
	return names[min(1, len(names)):] // without the heading
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}
