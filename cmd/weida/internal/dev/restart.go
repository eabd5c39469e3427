package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
)

// socketName is the Unix socket on which a running `dev` takes restart requests. Anyone who can write to the directory
// may use it.
const socketName = "dev.sock"

// restartServer serves socketName.
type restartServer struct {
	dir    *os.File // held open for the socket's short path; see openDir
	l      net.Listener
	ctx    context.Context // cancelled by close
	cancel context.CancelFunc
	served sync.WaitGroup
}

// openDir opens dir and returns a short path to name in it, because socket paths have a length limit.
func openDir(dir, name string) (*os.File, string, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, "", err
	}
	return d, fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), name), nil
}

// listenForRestarts creates the socket. It fails if another `dev` is running in the directory.
func listenForRestarts(dir string) (*restartServer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	d, path, err := openDir(dir, socketName)
	if err != nil {
		return nil, err
	}
	if c, err := net.Dial("unix", path); err == nil {
		return nil, errors.Join(fmt.Errorf("`dev` is already running in %s; nothing was started; stop it first, or "+
			"choose another --data", dir), c.Close(), d.Close())
	}
	// Nothing is listening, so any socket file was left by a killed process.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, d.Close())
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &restartServer{dir: d, l: l, ctx: ctx, cancel: cancel}, nil
}

// serve handles requests in the background until close.
func (d *restartServer) serve(f *supervisor) {
	d.served.Go(func() {
		for {
			c, err := d.l.Accept()
			if err != nil {
				return
			}
			d.served.Go(func() { d.answer(c, f) })
		}
	})
}

// answer reads a node's name, restarts the node and writes the result.
func (d *restartServer) answer(c net.Conn, f *supervisor) {
	defer func() { _ = c.Close() }() // the exchange is over
	defer context.AfterFunc(d.ctx, func() { _ = c.Close() })()
	name, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return // the client disconnected
	}
	pid, err := f.restart(d.ctx, strings.TrimSpace(name))
	if err != nil {
		_, _ = fmt.Fprintf(c, "no %v\n", err) // the client may have disconnected
		return
	}
	_, _ = fmt.Fprintf(c, "ok %d\n", pid) // the client may have disconnected
}

func (d *restartServer) close() error {
	d.cancel()
	err := d.l.Close()
	d.served.Wait()
	return errors.Join(err, d.dir.Close())
}

// Restart asks the `dev` that runs in dir to restart a node, and waits until the node is ready.
func Restart(ctx context.Context, dir, name string) (pid string, _ error) {
	var c net.Conn
	d, path, err := openDir(dir, socketName)
	if err == nil {
		defer func() { _ = d.Close() }() // read only
		c, err = net.Dial("unix", path)
	}
	if err != nil {
		return "", exit.Errorf(exit.Unreachable, "no `dev` cluster is running in %s (%w); nothing was started; "+
			"start it with `%s dev --data %s`", filepath.Clean(dir), err, wording.Self(), wording.ShellQuote(dir))
	}
	defer func() { _ = c.Close() }() // the exchange is over
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err := fmt.Fprintf(c, "%s\n", name); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if ctx.Err() != nil {
		return "", errors.New("interrupted; the node is still starting")
	}
	if err != nil {
		return "", exit.Errorf(exit.Unreachable, "`dev` exited before the node was ready: %w", err)
	}
	word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	if word != "ok" {
		return "", exit.With(exit.Refused, errors.New(rest))
	}
	return rest, nil
}
