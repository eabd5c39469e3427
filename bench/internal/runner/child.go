package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weida/internal/host/wait"
	"weida/internal/lists"
)

// A child is this binary in a separate process, so that its memory and CPU time can be measured alone and it can be
// killed. It prints one line of JSON when it is ready. It then runs until it is killed or its standard input closes,
// and never shuts down cleanly.

// process is a running child.
type process struct {
	name   string
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *json.Decoder
	stderr strings.Builder
	exited chan struct{} // closed by wait
	forget func()        // takes the process out of children
}

// self is the path of this binary. If it is unknown, starting a child or a node fails.
var self, _ = os.Executable()

// startChild starts a child of a program and returns the first value that it prints. The child has a process group of
// its own, so that its children are killed with it. On success the caller must kill or stop the child.
func startChild[T any](program, dir, name string, args ...int) (*process, T, error) {
	words := lists.Map(args, strconv.Itoa)
	return startChildWith[T](program, dir, name, words)
}

// startChildWith is startChild with arguments that may include flags.
func startChildWith[T any](program, dir, name string, args []string) (_ *process, ready T, err error) {
	p := &process{name: name, cmd: exec.Command(program, "child", name, "--dir", dir), exited: make(chan struct{})}
	p.cmd.Args = append(p.cmd.Args, args...)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.cmd.Stderr = &p.stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, ready, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, ready, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, ready, err
	}
	p.forget = children.add(p.terminate)
	p.out = json.NewDecoder(out)
	if err := p.out.Decode(&ready); err != nil {
		return nil, ready, p.abort(err)
	}
	return p, ready, nil
}

// runChild starts a child, kills it once it has printed its result, and returns the result.
func runChild[T any](dir, name string, args ...int) (T, error) {
	p, result, err := startChild[T](self, dir, name, args...)
	if err != nil {
		return result, err
	}
	return result, p.kill()
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) sendKill() error { return syscall.Kill(-p.pid(), syscall.SIGKILL) }

// terminate gives a driver a moment to remove its nodes' watermark files, which are outside the run's directory.
func (p *process) terminate() error {
	err := syscall.Kill(-p.pid(), syscall.SIGTERM)
	if !wait.Within(p.exited, 3*time.Second) {
		return p.sendKill()
	}
	return err
}

// kill sends SIGKILL and waits for the child to exit.
func (p *process) kill() error {
	err := p.sendKill()
	_ = p.wait(nil) // reports the kill
	return err
}

// abort kills a child that stopped responding.
func (p *process) abort(cause error) error { return p.wait(errors.Join(cause, p.sendKill())) }

// stop closes the child's standard input and waits for it to exit.
func (p *process) stop() error { return p.wait(p.in.Close()) }

// wait waits for the child to exit. It returns an error with the child's standard error if the child failed, or if
// cause is not nil.
func (p *process) wait(cause error) error {
	defer p.forget()
	defer close(p.exited)
	if err := errors.Join(cause, p.cmd.Wait()); err != nil {
		return fmt.Errorf("child %s: %w: %s", p.name, err, p.stderr.String())
	}
	return nil
}
