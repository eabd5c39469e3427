package runner

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Children holds the running processes, clusters and emulated disks, so that an interrupted run can end them.
var Children killSet

// killSet is a set of functions that kill processes or remove disks.
type killSet struct {
	mu  sync.Mutex
	all []*func() error // the oldest first
}

func (s *killSet) Add(kill func() error) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, &kill)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all = slices.DeleteFunc(s.all, func(other *func() error) bool { return other == &kill })
	}
}

// killAll is called before the program exits. It keeps the lock, so that the run cannot go on to its next step.
// It begins with the newest, so that nodes end before their disks.
func (s *killSet) killAll() {
	s.mu.Lock()
	for _, kill := range slices.Backward(s.all) {
		_ = (*kill)() // fails only if a process has exited
	}
}

// removeOnSignal kills the children and removes dir if the run is interrupted. The returned function stops watching for
// signals.
func removeOnSignal(dir string) func() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case s := <-signals:
				if s == syscall.SIGPIPE && !outputClosed() {
					continue // a write to a closed socket raises the signal too
				}
				Children.killAll()
				fmt.Fprintf(os.Stderr, "\nbench: %v: removing %s\n", s, dir)
				if err := RemoveAll(dir); err != nil {
					fmt.Fprintln(os.Stderr, "bench:", err)
				}
				os.Exit(1)
			case <-done:
				return
			}
		}
	}()
	return func() {
		signal.Stop(signals)
		close(done)
		<-stopped
	}
}

// outputClosed reports whether the reader of the standard output or of the standard error has gone.
func outputClosed() bool {
	outputs := []unix.PollFd{{Fd: int32(unix.Stdout)}, {Fd: int32(unix.Stderr)}}
	failed, _ := unix.Poll(outputs, 0)
	return failed > 0
}
