package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"weida/broker/api/wording"
	"weida/internal/host/wait"
)

// ChildFlag marks a node started by `dev`. Such a node serves applications once a byte arrives on its standard input.
// It stops cleanly when that input closes, so it does not outlive a killed parent.
const ChildFlag = "child"

// supervisor runs nodes as child processes. It is safe for concurrent use.
type supervisor struct {
	dir    string
	nodes  []Node
	stderr io.Writer // receives the nodes' logs and exit notices, one line per write

	mu       sync.Mutex
	children map[string]*child // guarded by mu; running nodes
	setUp    bool              // guarded by mu; the nodes may serve applications
	stopping bool              // guarded by mu
	failed   []error           // guarded by mu; errors from unclean stops
	ended    sync.WaitGroup
}

// child is a node's process.
type child struct {
	name  string
	cmd   *exec.Cmd
	input io.WriteCloser
	ready chan error    // receives nil when the node is ready, or the reason it exited first
	gone  chan struct{} // closed when the process has exited
}

// exitTimeout is how long restart waits for the old process to exit. A restart often follows a kill immediately.
const exitTimeout = 3 * time.Second

func newSupervisor(dir string, nodes []Node, stderr io.Writer) *supervisor {
	return &supervisor{dir: dir, nodes: nodes, stderr: stderr, children: make(map[string]*child)}
}

// startAll starts every node before waiting for any, because the nodes need each other to become ready.
func (f *supervisor) startAll(ctx context.Context) error {
	var started []*child
	for _, n := range f.nodes {
		c, err := f.launch(n)
		if err != nil {
			return err
		}
		started = append(started, c)
	}
	for _, c := range started {
		if err := c.wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// endSetUp lets the nodes serve applications, also after a restart.
func (f *supervisor) endSetUp() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setUp = true
	for _, c := range f.children {
		c.endSetUp()
	}
}

func (c *child) endSetUp() {
	_, _ = io.WriteString(c.input, "\n") // the node may have exited
}

// restart starts a node that has ended, and returns when it is ready.
func (f *supervisor) restart(ctx context.Context, name string) (pid int, err error) {
	for _, n := range f.nodes {
		if n.File.Name != name {
			continue
		}
		f.mu.Lock()
		old := f.children[name]
		f.mu.Unlock()
		if old != nil {
			wait.Within(old.gone, exitTimeout)
		}
		c, err := f.launch(n)
		if err != nil {
			return 0, err
		}
		return c.cmd.Process.Pid, c.wait(ctx)
	}
	return 0, fmt.Errorf("there is no node %s here; nothing was started; the nodes are %s", name, names(f.nodes))
}

// launch starts a node's process.
func (f *supervisor) launch(n Node) (*child, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := n.File.Name
	switch c := f.children[name]; {
	case f.stopping:
		return nil, errors.New("the nodes are being stopped; nothing was started")
	case c != nil:
		return nil, fmt.Errorf("%s is already running, process %d; nothing was started", name, c.cmd.Process.Pid)
	}
	exe, err := exec.LookPath(os.Args[0])
	if err != nil {
		exe, err = os.Executable()
	}
	if err != nil {
		return nil, err
	}
	c := &child{name: name, ready: make(chan error, 1), gone: make(chan struct{})}
	c.cmd = exec.Command(exe, "serve", "--config", n.Config, "--"+ChildFlag)
	// Use a separate process group, so that Ctrl-C reaches only the parent, which stops the nodes cleanly.
	c.cmd.SysProcAttr = ownProcessGroup()
	out, oerr := c.cmd.StdoutPipe()
	stderr, terr := c.cmd.StderrPipe()
	input, ierr := c.cmd.StdinPipe()
	if err := errors.Join(oerr, terr, ierr); err != nil {
		return nil, err
	}
	c.input = input
	if err := c.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	f.children[name] = c
	if f.setUp {
		c.endSetUp()
	}
	f.ended.Go(func() { f.monitor(c, out, stderr) })
	return c, nil
}

// monitor relays a node's log until the process exits, then reports the exit.
func (f *supervisor) monitor(c *child, out, stderr io.Reader) {
	var reading sync.WaitGroup
	last := ""
	reading.Go(func() {
		// A Scanner would stop at a long line and leave the pipe unread. ReadLine returns such a line in parts.
		lines := bufio.NewReaderSize(stderr, bufio.MaxScanTokenSize)
		for line, _, err := lines.ReadLine(); err == nil; line, _, err = lines.ReadLine() {
			last = string(line)
			f.say("%s | %s", c.name, last)
		}
	})
	ready := false
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if !ready && strings.Contains(lines.Text(), " is ready at ") {
			ready = true
			c.ready <- nil
		}
	}
	reading.Wait()
	err := c.cmd.Wait()
	f.mu.Lock()
	delete(f.children, c.name)
	stopping := f.stopping
	if stopping && err != nil {
		f.failed = append(f.failed, fmt.Errorf("%s did not stop cleanly: %w", c.name, err))
	}
	f.mu.Unlock()
	close(c.gone)
	if !ready {
		if last == "" {
			last = fmt.Sprint(err)
		}
		c.ready <- fmt.Errorf("%s exited before it was ready: %s", c.name, strings.TrimPrefix(last, "weida: "))
	}
	if stopping {
		return
	}
	how := "in order"
	if err != nil {
		how = err.Error()
	}
	f.say("%s has exited (%s); the others keep running; restart it with `%s dev restart %s%s`",
		c.name, how, wording.Self(), c.name,
		dataArg(f.dir))
}

// say writes one line.
func (f *supervisor) say(format string, args ...any) {
	fmt.Fprintf(f.stderr, format+"\n", args...)
}

// wait returns when the node is ready.
func (c *child) wait(ctx context.Context) error {
	select {
	case err := <-c.ready:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%s is not ready yet: %w", c.name, ctx.Err())
	}
}

// stop stops all nodes cleanly and waits for them.
func (f *supervisor) stop() error {
	f.mu.Lock()
	f.stopping = true
	for _, c := range f.children {
		_ = c.input.Close() // the node may have exited
	}
	f.mu.Unlock()
	f.ended.Wait()
	return errors.Join(f.failed...)
}
