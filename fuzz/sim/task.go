package main

import (
	"context"
	"errors"
	"iter"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
)

// task is a coroutine on the leader of a queue. It does what a goroutine of the real node does during one leader term.
type task struct {
	r       *replica
	term    *engine.LeaderTerm
	ctx     context.Context // ends a moment after the term
	cancel  context.CancelFunc
	suspend func(struct{}) bool
	resume  func() (struct{}, bool)
	stop    func()
	ending  lag
}

// startTask runs work in the node's next step. It reports false unless the replica serves its queue.
func (r *replica) startTask(work func(t *task)) bool {
	t := &task{r: r, term: r.queue.Leadership().Local}
	if t.term == nil || r.ends(t.term) {
		return false
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.resume, t.stop = iter.Pull(func(suspend func(struct{}) bool) {
		t.suspend = suspend
		work(t)
	})
	r.streams = append(r.streams, t)
	r.n.wake()
	return true
}

func (t *task) poll() bool {
	if t.r.ends(t.term) && t.ending.passed(t.r.n) {
		t.cancel()
	}
	_, suspended := t.resume()
	if !suspended {
		t.cancel()
	}
	return !suspended
}

func (t *task) abort() {
	t.cancel()
	t.stop()
}

// until suspends the task until a condition holds. It returns false if the task must end first.
func (t *task) until(holds func() bool) bool {
	for t.ctx.Err() == nil {
		if holds() {
			return true
		}
		t.suspend(struct{}{}) // abort has canceled ctx if this returns false
	}
	return false
}

// within is until with a timeout.
func (t *task) within(d micros, holds func() bool) bool {
	n := t.r.n
	end := n.now + d
	n.schedule(d, n.wake)
	return t.until(func() bool { return holds() || n.now >= end }) && holds()
}

// propose calls a function that proposes until the inbox takes it.
func (t *task) propose(try func() error) *wire.Error {
	var err error
	if !t.until(func() bool { err = try(); return !errors.Is(err, raftstore.ErrFull) }) {
		return &wire.Error{Code: wire.Stopping}
	}
	if t.r.n.wake(); err != nil {
		return engine.Refusal(err)
	}
	return nil
}

// Ask is the counterpart of engine.Queue.Ask.
func (t *task) Ask(_ context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	var effect queue.Effect
	var refused *wire.Error
	answered := false
	c = t.r.n.o.bug.asked(c)
	if err := t.propose(func() error {
		return t.r.queue.Propose(c, func(e queue.Effect, err *wire.Error) { effect, refused, answered = e, err, true })
	}); err != nil {
		return queue.Effect{}, err
	}
	if !t.until(func() bool { return answered }) {
		return queue.Effect{}, &wire.Error{Code: wire.Stopping}
	}
	return effect, refused
}
