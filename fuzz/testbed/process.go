package testbed

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weida/internal/host/mount"

	"weida/internal/host/wait"
)

// These timeouts only detect a hung start or stop. They are not performance limits.
const (
	readyTimeout = 3 * time.Minute
	stopTimeout  = 3 * time.Minute
)

// Process is a server in a child process, across restarts. A change of its fields applies to the next start.
type Process struct {
	Args      []string // the program and its arguments
	Wrapper   []string // optional command that must exec Args, so that signals reach the server
	WorkDir   string   // optional
	Env       []string // NAME=VALUE pairs that are added to the environment
	ReadyText string   // the server is ready when it has printed a whole line with this text to stdout
	Log       string   // path of the file to which stdout and stderr are appended

	cmd     *exec.Cmd
	current atomic.Pointer[incarnation] // nil before the first start
}

// incarnation is one run of a Process. It collects the standard output.
type incarnation struct {
	log       *os.File
	readyText []byte
	ready     chan struct{} // closed when the line with readyText is complete
	exited    chan struct{} // closed when the process has exited and its output is collected

	mu     sync.Mutex
	stdout []byte // guarded by mu
}

// Write implements io.Writer. The log comes first, because the caller of Ready may read it at once.
func (in *incarnation) Write(b []byte) (int, error) {
	n, err := in.log.Write(b)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stdout = append(in.stdout, b...)
	if !wait.Closed(in.ready) {
		if _, rest, _ := bytes.Cut(in.stdout, in.readyText); bytes.IndexByte(rest, '\n') >= 0 {
			close(in.ready)
		}
	}
	return n, err
}

// EndedError means that the process exited before it was ready. Output is the path of its log.
type EndedError struct{ How, Output string }

func (e *EndedError) Error() string {
	return fmt.Sprintf("the process exited before it was ready: %s; see %s", e.How, e.Output)
}

// Launch starts the process and does not wait for it to be ready.
func (p *Process) Launch() error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	in := &incarnation{log: log, readyText: []byte(p.ReadyText), ready: make(chan struct{}), exited: make(chan struct{})}
	args := slices.Concat(p.Wrapper, p.Args)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = p.WorkDir
	cmd.Env = append(cmd.Environ(), mount.AllowVariable+"=true") // the temporary directory may be in memory
	cmd.Env = append(cmd.Env, p.Env...)
	cmd.Stdout, cmd.Stderr = in, log
	cmd.WaitDelay = 10 * time.Second // children of the process may keep its stdout open
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		// Pdeathsig fires when the starting thread ends. The lock keeps it from another goroutine, which could end it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err != nil {
			return
		}
		_ = cmd.Wait()  // ProcessState has the result
		_ = log.Close() // only diagnostics
		close(in.exited)
	}()
	if err := <-started; err != nil {
		return errors.Join(err, log.Close())
	}
	p.cmd = cmd
	p.current.Store(in)
	return nil
}

// Ready waits until the launched process is ready. It returns an *EndedError if the process exits first.
func (p *Process) Ready() error {
	in := p.current.Load()
	select {
	case <-in.ready:
	case <-in.exited:
		if !wait.Closed(in.ready) {
			return &EndedError{p.cmd.ProcessState.String(), p.Log}
		}
	case <-time.After(readyTimeout):
		return fmt.Errorf("the process was not ready after %v; see %s", readyTimeout, p.Log)
	}
	return nil
}

// Start is Launch and Ready.
func (p *Process) Start() error {
	if err := p.Launch(); err != nil {
		return err
	}
	return p.Ready()
}

// Stdout returns what the process has printed to stdout since its last start.
func (p *Process) Stdout() string {
	in := p.current.Load()
	in.mu.Lock()
	defer in.mu.Unlock()
	return string(in.stdout)
}

// Output returns the last bytes that the process wrote to stdout and stderr, across restarts.
func (p *Process) Output(most int) string {
	b, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-most):])
}

// KillNoWait sends SIGKILL and returns. The process may linger until its disk I/O completes.
func (p *Process) KillNoWait() error { return p.cmd.Process.Kill() }

// Wait waits until the process has exited.
func (p *Process) Wait() { <-p.current.Load().exited }

// Kill sends SIGKILL and waits for the exit. It fails if the process had already exited.
func (p *Process) Kill() error {
	err := p.KillNoWait()
	p.Wait()
	if errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("the process exited by itself: %v; see %s", p.cmd.ProcessState, p.Log)
	}
	return err
}

// Stop sends SIGINT and expects exit status 0.
func (p *Process) Stop() error { return p.StopBy(os.Interrupt) }

// StopBy sends a signal and expects exit status 0.
func (p *Process) StopBy(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return err
	}
	if !wait.Within(p.current.Load().exited, stopTimeout) {
		return errors.Join(fmt.Errorf("the process did not stop in %v; see %s", stopTimeout, p.Log), p.Kill())
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("the process stopped with %v; see %s", p.cmd.ProcessState, p.Log)
	}
	return nil
}

// Freeze sends SIGSTOP.
func (p *Process) Freeze() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Thaw sends SIGCONT.
func (p *Process) Thaw() error { return p.cmd.Process.Signal(syscall.SIGCONT) }

// Pid returns the id of the current process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Alive reports whether the process is running.
func (p *Process) Alive() bool {
	in := p.current.Load()
	return in != nil && !wait.Closed(in.exited)
}

// ExitStatus returns the status of an exited process, or -1 if a signal ended it.
func (p *Process) ExitStatus() int { return p.cmd.ProcessState.ExitCode() }
