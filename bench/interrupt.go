package main

import (
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// children holds the running children, so that an interrupted run can kill them.
var children = processSet{all: make(map[*process]bool)}

// processSet is a set of running children.
type processSet struct {
	mu  sync.Mutex
	all map[*process]bool
}

// start starts a child and adds it to the set.
func (s *processSet) start(p *process) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := p.cmd.Start(); err != nil {
		return err
	}
	s.all[p] = true
	return nil
}

func (s *processSet) remove(p *process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, p)
}

// killAll kills the children before the program exits. It keeps the lock, so that no other child starts, and so that no
// goroutine reports a killed child as a failure.
func (s *processSet) killAll() {
	s.mu.Lock()
	for p := range s.all {
		_ = p.sendKill() // fails only if the child has exited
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
		select {
		case s := <-signals:
			children.killAll()
			fmt.Fprintf(os.Stderr, "\nbench: %v: removing %s\n", s, dir)
			if err := removeAll(dir); err != nil {
				fmt.Fprintln(os.Stderr, "bench:", err)
			}
			os.Exit(1)
		case <-done:
		}
	}()
	return func() {
		signal.Stop(signals)
		close(done)
		<-stopped
	}
}
