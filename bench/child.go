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

	"github.com/spf13/cobra"

	"weida/broker"
)

// A child is this binary in a separate process, so that its memory and CPU time can be measured alone and it can be
// killed. It prints one line of JSON when it is ready. It then runs until it is killed or its standard input closes,
// and never shuts down cleanly.

// childFunc is the body of a child. It gets the run's directory and the child's numeric arguments.
type childFunc func(dir string, args []int) error

func childCommand() *cobra.Command {
	child := &cobra.Command{Use: "child", Hidden: true}
	dir := child.PersistentFlags().String("dir", "", "directory of the run")
	add := func(name string, count cobra.PositionalArgs, run childFunc) {
		child.AddCommand(&cobra.Command{Use: name, Args: count, RunE: func(_ *cobra.Command, args []string) (err error) {
			numbers := make([]int, len(args))
			for i, s := range args {
				if numbers[i], err = strconv.Atoi(s); err != nil {
					return err
				}
			}
			return run(*dir, numbers)
		}})
	}
	add("idle", cobra.ExactArgs(1), printResult(childIdle))
	add("heap", cobra.ExactArgs(2), printResult(childHeap))
	add("fill", cobra.ExactArgs(3), printResult(childFill))
	add("reopen", cobra.ExactArgs(2), printResult(childReopen))
	add("quic", cobra.ExactArgs(1), printResult(childQUIC))
	add("sweep", cobra.ExactArgs(1), childSweep)
	add(writtenName, cobra.ExactArgs(1), childSweepWritten)
	add(httpName, cobra.ExactArgs(1), childSweepHTTP)
	add("api", cobra.MinimumNArgs(2), childNode(broker.Config{API: "127.0.0.1:0"}))
	add("broker", cobra.MinimumNArgs(2), childNode(broker.Config{}))
	add("scrubbed", cobra.MinimumNArgs(2), childNode(broker.Config{ScrubEvery: time.Second}))
	add("unscrubbed", cobra.MinimumNArgs(2), childNode(broker.Config{ScrubBytes: -1}))
	add("unlimited", cobra.MinimumNArgs(2), childNode(broker.Config{MessageMax: bodyMax}))
	return child
}

// printResult returns a child that prints the result of f and then waits to be killed.
func printResult[T any](f func(dir string, args []int) (T, error)) childFunc {
	return func(dir string, args []int) error {
		result, err := f(dir, args)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, os.Stdin)
		return err
	}
}

// process is a running child.
type process struct {
	name   string
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *json.Decoder
	stderr strings.Builder
}

// startChild starts a child and returns the first value that it prints. On success the caller must kill the child.
func startChild[T any](dir, name string, args ...int) (_ *process, ready T, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, ready, err
	}
	return start[T](exec.Command(self), dir, name, args)
}

// startProgram is startChild for a program that has children of its own. They share a process group, and are killed
// together.
func startProgram[T any](program, dir, name string, args ...int) (*process, T, error) {
	cmd := exec.Command(program)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return start[T](cmd, dir, name, args)
}

func start[T any](cmd *exec.Cmd, dir, name string, args []int) (_ *process, ready T, err error) {
	cmd.Args = append(cmd.Args, "child", name, "--dir", dir)
	for _, a := range args {
		cmd.Args = append(cmd.Args, strconv.Itoa(a))
	}
	p := &process{name: name, cmd: cmd}
	p.cmd.Stderr = &p.stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, ready, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, ready, err
	}
	p.out = json.NewDecoder(out)
	if err := children.start(p); err != nil {
		return nil, ready, err
	}
	if err := p.out.Decode(&ready); err != nil {
		return nil, ready, p.abort(err)
	}
	return p, ready, nil
}

// runChild starts a child, kills it once it has printed its result, and returns the result.
func runChild[T any](dir, name string, args ...int) (T, error) {
	p, result, err := startChild[T](dir, name, args...)
	if err != nil {
		return result, err
	}
	return result, p.kill()
}

// call sends a request to a node child and waits for the reply.
func (p *process) call(req nodeRequest) (reply nodeReply, err error) {
	if err := json.NewEncoder(p.in).Encode(req); err != nil {
		return reply, p.abort(err)
	}
	if err := p.out.Decode(&reply); err != nil {
		return reply, p.abort(err)
	}
	return reply, nil
}

// abort kills a child that stopped responding. The error includes its exit status and its standard error.
func (p *process) abort(cause error) error {
	err := errors.Join(cause, p.sendKill(), p.wait())
	return fmt.Errorf("child %s: %w: %s", p.name, err, p.stderr.String())
}

func (p *process) pid() int { return p.cmd.Process.Pid }

// kill sends SIGKILL and waits for the child to exit. It does nothing if the child was already killed.
func (p *process) kill() error {
	if p.cmd.ProcessState != nil {
		return nil
	}
	err := p.sendKill()
	_ = p.wait() // reports the kill
	return err
}

// stop closes the child's standard input and waits for it to exit.
func (p *process) stop() error {
	if err := errors.Join(p.in.Close(), p.wait()); err != nil {
		return fmt.Errorf("child %s: %w: %s", p.name, err, p.stderr.String())
	}
	return nil
}

// sendKill sends SIGKILL to the child, or to its process group if it has one.
func (p *process) sendKill() error {
	if p.cmd.SysProcAttr != nil {
		return syscall.Kill(-p.pid(), syscall.SIGKILL)
	}
	return p.cmd.Process.Kill()
}

// wait waits for the child to exit, and closes its pipes.
func (p *process) wait() error {
	defer children.remove(p)
	return p.cmd.Wait()
}
