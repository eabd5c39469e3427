package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/internal/lists"
	"weida/workload/checker"
)

// node is one node with its disk. Only the goroutine of the process lane uses the fields before mu.
type node struct {
	*testbed.Node
	index int
	disk  *disk
	ready chan error // receives the result of a start in progress; otherwise nil
	up    bool       // it should be running
	late  time.Time  // when to restart it after it exited by itself

	usedRedo bool // its redo file has had a round

	before control.NodeStatus // its registration when its directory was swapped
	fds    unix.Rlimit        // its normal limit while a limits fault lasts

	mu      sync.Mutex
	flipped bool   // guarded by mu; a bit of it was flipped
	full    bool   // guarded by mu; its disk is full
	wasFull bool   // guarded by mu; its disk was full at some time since its last start
	out     string // guarded by mu; why it is down with an excuse, or ""
	frozen  bool   // guarded by mu
	foreign bool   // guarded by mu; its directory is not its own
}

// bar is a fault as it actually happened.
type bar struct {
	fault
	began, ended time.Duration
	detail       string
}

// restartDelay is how long a node that exited by itself stays down.
const restartDelay = time.Second

// attack runs the lanes of the schedule concurrently and returns when all their faults have ended.
func (r *run) attack(ctx context.Context, list []fault) error {
	var lying sync.WaitGroup
	defer lying.Wait()
	if r.o.lieAt > 0 {
		lying.Go(func() {
			r.until(ctx, r.o.lieAt, false)
			for _, s := range r.nodes {
				s.disk.device.Lie()
			}
		})
	}
	return concurrently(lanes, func(l lane) error {
		mine := slices.DeleteFunc(slices.Clone(list), func(f fault) bool { return !slices.Contains(l.kinds, f.Kind) })
		return r.play(ctx, mine, slices.Contains(l.kinds, kill)) // the process lane supervises
	})
}

// play runs one lane. With watch it also supervises the processes until the load ends.
func (r *run) play(ctx context.Context, list []fault, watch bool) error {
	for _, f := range list {
		if !r.until(ctx, f.At, watch) {
			break
		}
		b := &bar{fault: f, began: r.now()}
		r.faultBegan(b)
		done := r.noteFault(f)
		taken := checker.Now()
		if err := r.begin(b); err != nil {
			return fmt.Errorf("begin %v: %w", f, err)
		}
		instant := f.Kind == kill || f.Kind == powerOff // it cannot affect later messages
		if instant {
			done()
		}
		if f.Kind == powerOff {
			r.cuts.Add(1)
		}
		r.dumpAfter(f, taken)
		until := max(b.began+shortest, f.At+f.For)
		if f.Kind == rollback { // starting it takes a restart
			until = r.now() + f.For
		}
		r.until(ctx, until, watch && !instant)
		err := r.end(b)
		b.ended = r.now()
		if !instant && f.Kind != bitflip { // damage lasts until it is repaired
			done()
		}
		if err != nil {
			return fmt.Errorf("end %v: %w", f, err)
		}
	}
	if watch {
		r.until(ctx, r.o.duration, true)
	}
	return nil
}

// faultKinds are the history's names of faults.
var faultKinds = map[kind]checker.FaultKind{
	kill: checker.Kill, powerOff: checker.PowerCut, restart: checker.Restart, pause: checker.Pause,
	partition: checker.Partition, diskfull: checker.DiskFull, bitflip: checker.DiskFault,
	// The real directory comes back, so these faults must lose nothing.
	rollback: checker.Kill, emptied: checker.Kill, limits: checker.Restart,
}

// noteFault records the start of a fault, and returns the function that records its end.
func (r *run) noteFault(f fault) (done func()) {
	names := lists.Map(f.Nodes, func(i int) string { return r.names[i] })
	return r.history.Fault(faultKinds[f.Kind], f.String(), names...)
}

// until waits until a time of the run. It returns false if ctx ends first.
func (r *run) until(ctx context.Context, at time.Duration, watch bool) bool {
	for r.now() < at && ctx.Err() == nil {
		if watch {
			r.watch()
		}
		testbed.Sleep(ctx, min(at-r.now(), 50*time.Millisecond))
	}
	return ctx.Err() == nil
}

func (r *run) begin(b *bar) (err error) {
	switch b.Kind {
	case kill:
		return r.each(b.Nodes, r.killNode)
	case powerOff:
		return r.each(b.Nodes, func(s *node) error {
			if s.Alive() {
				// Freeze it first, so that it sees no I/O error.
				if err := s.Freeze(); err != nil && !s.wasGone(err) {
					return err
				}
			}
			return s.disk.lose(b.How, func() error { return errors.Join(r.killNode(s), s.reboot(&b.fault)) })
		})
	case pause:
		return r.each(b.Nodes, func(s *node) error { return s.freeze(true) })
	case restart:
		return r.each(b.Nodes, r.stop)
	case bitflip:
		return r.flip(b)
	case rollback:
		return r.rollBack(b)
	case emptied:
		return r.empty(b)
	case limits:
		return r.limit(b)
	case diskfull:
		return r.each(b.Nodes, func(s *node) error {
			s.set(func() { s.full, s.wasFull = true, true })
			return s.disk.fill()
		})
	case partition:
		return r.net.set(&b.fault)
	}
	panic("bug: crash: unknown fault kind " + string(b.Kind))
}

func (r *run) end(b *bar) error {
	switch b.Kind {
	case pause:
		return r.each(b.Nodes, func(s *node) error { return s.freeze(false) })
	case diskfull:
		return r.each(b.Nodes, func(s *node) error {
			defer s.set(func() { s.full = false })
			return s.disk.free()
		})
	case partition:
		return r.net.set(nil)
	case limits:
		return r.unlimit(b)
	case rollback, emptied:
		if err := r.restoreOwnDir(r.nodes[b.Nodes[0]], b); err != nil {
			return err
		}
		fallthrough
	case kill, powerOff, restart, bitflip:
		return r.each(b.Nodes, func(s *node) error {
			if s.Alive() {
				return nil // a live flip does not end it
			}
			return r.launch(s)
		})
	}
	return nil
}

// concurrently calls do for all elements of a list at the same time.
func concurrently[T any](list []T, do func(T) error) error {
	errs := make([]error, len(list))
	var work sync.WaitGroup
	for i, x := range list {
		work.Go(func() { errs[i] = do(x) })
	}
	work.Wait()
	return errors.Join(errs...)
}

// each calls do for several nodes concurrently.
func (r *run) each(nodes []int, do func(*node) error) error {
	return concurrently(nodes, func(i int) error { return do(r.nodes[i]) })
}

func (s *node) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// usable reports whether the node should be able to answer.
func (s *node) usable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.frozen && !s.foreign && s.out == "" && s.Alive()
}

func (s *node) isForeign() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.foreign
}

func (s *node) isFlipped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flipped
}

func (s *node) freeze(on bool) (err error) {
	if !s.Alive() {
		return nil
	}
	s.set(func() { s.frozen = on })
	if on {
		err = s.Freeze()
	} else {
		err = s.Thaw()
	}
	if err != nil && s.wasGone(err) {
		return nil // it has exited, which watch reports
	}
	return err
}

// wasGone reports whether a signal failed because the process had exited. Alive notices that slightly later.
func (s *node) wasGone(err error) bool { return errors.Is(err, os.ErrProcessDone) || !s.Alive() }

// launch starts a node without waiting until it is ready.
func (r *run) launch(s *node) error {
	s.set(func() { s.wasFull = s.full })
	if err := s.Launch(); err != nil {
		return err
	}
	s.up, s.late = true, time.Time{}
	ready := make(chan error, 1)
	s.ready = ready
	go func() { ready <- s.Ready() }()
	return nil
}

// killNode sends SIGKILL. It reports a node that had already exited by itself.
func (r *run) killNode(s *node) error {
	alive := s.Alive()
	if alive {
		if err := s.Kill(); err != nil {
			r.ended(s, err)
		}
	} else if s.up && s.late.IsZero() {
		r.ended(s, errors.New("it exited by itself"))
	}
	_ = s.awaitStart() // the error only says that it was killed
	s.up = false
	return nil
}

// stop shuts a node down cleanly.
func (r *run) stop(s *node) error {
	if !s.Alive() {
		return r.killNode(s)
	}
	if err := s.awaitStart(); err != nil {
		r.ended(s, err)
		return r.killNode(s)
	}
	if r.amqp != nil {
		defer time.AfterFunc(amqpStayMax, func() { r.amqp.leave(s) }).Stop()
	}
	if r.jobs != nil {
		defer time.AfterFunc(amqpStayMax, func() { r.jobs.leave(s) }).Stop()
	}
	if err := s.Stop(); err != nil {
		r.ended(s, fmt.Errorf("stop: %w", err))
	}
	s.up = false
	return nil
}

// awaitStart returns the result of a start that is in progress, or nil if there is none.
func (s *node) awaitStart() (err error) {
	if s.ready != nil {
		err = <-s.ready
		s.ready = nil
	}
	return err
}

// flip damages a file of the fragile node.
func (r *run) flip(b *bar) error {
	s := r.nodes[b.Nodes[0]]
	s.set(func() { s.flipped = true })
	if b.How != flipLive {
		if err := r.killNode(s); err != nil {
			return err
		}
	}
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	var err error
	b.detail, err = flip(s.Dir, b.How, filepath.Join(s.disk.root, "away"), b.Roll)
	return err
}

// watch reports and restarts the nodes that exited by themselves.
func (r *run) watch() {
	r.watchRedo()
	for _, s := range r.nodes {
		if s.isForeign() {
			r.watchForeign(s)
			continue
		}
		if s.ready != nil {
			if len(s.ready) > 0 {
				s.set(func() { s.out = "" })
				if err := s.awaitStart(); err != nil {
					r.ended(s, err)
					s.late = time.Now().Add(restartDelay)
				}
			}
			continue
		}
		switch {
		case !s.up || s.Alive():
		case s.late.IsZero():
			r.ended(s, errors.New("it exited by itself"))
			s.late = time.Now().Add(restartDelay)
		case time.Now().After(s.late):
			if err := r.launch(s); err != nil {
				r.trouble("start %s: %v", s.Name, err)
			}
		}
	}
}

// ended handles a node that exited or failed to start by itself. That is allowed after a flipped bit or on a full disk.
// The exit may be noticed only after the disk has free space again.
func (r *run) ended(s *node, err error) {
	s.mu.Lock()
	excused := s.flipped || s.full || s.wasFull && strings.Contains(s.Output(1000), syscall.ENOSPC.Error())
	excused = excused && !strings.Contains(s.Output(8000), "\ngoroutine ") // nothing excuses a panic
	if excused {
		s.out = err.Error()
	}
	s.mu.Unlock()
	var ended *testbed.EndedError
	if !excused {
		what := "ended"
		if errors.As(err, &ended) {
			what = "did not start"
		}
		r.wrong("%s %s by itself at %.1fs: %v; last output: %s", s.Name, what, r.now().Seconds(), err, s.Output(600))
	}
}
