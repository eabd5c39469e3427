package engine

import (
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/raftstore"
)

const (
	// backlogMax is how many deliveries may wait to be written to one consumer. Beyond it each further round of
	// assignments is delayed by backlogDelay. Assignments do not stop, because another consumer may want them.
	backlogMax   = 2 * queue.AssignMax
	backlogDelay = 20 * time.Millisecond
)

// assignPacer allows one queue.Continue at a time, and the next when that one is durable. Otherwise a subscription that
// takes every message and releases it would keep the shard from serving other queues. A consumer that settles is not
// slowed, because each settle assigns more.
type assignPacer struct {
	pending    atomic.Bool     // a Continue is in flight; the backlog timer may clear it
	index      raftstore.Index // of the last applied Continue; 0 until it is applied
	backlogged bool            // a consumer exceeded backlogMax since the last Continue
}

// idle reports whether another Continue may be proposed, given the index up to which the log is durable.
func (p *assignPacer) idle(durable raftstore.Index) bool {
	if p.pending.Load() && p.index > 0 && p.index <= durable {
		p.reset()
	}
	return !p.pending.Load()
}

// start records that a Continue is in flight, and reports whether it must wait for backlogDelay.
func (p *assignPacer) start() (delay bool) {
	p.pending.Store(true)
	delay, p.backlogged = p.backlogged, false
	return delay
}

func (p *assignPacer) reset() {
	p.pending.Store(false)
	p.index = 0
}

// continueAssigning proposes a queue.Continue if the last command could not assign every message that has a consumer.
func (m *Machine) continueAssigning(durable raftstore.Index) {
	q := m.q
	// Until the queue is ready, every attached consumer belongs to an earlier incarnation and is gone.
	if !m.pacer.idle(durable) || q.Err() != nil || !m.leading || !q.Ready() || !q.state.CanAssign() {
		return
	}
	propose := func() {
		if err := q.proposer.proposeWithRetry(queue.Continue()); err != nil {
			m.pacer.pending.Store(false)
		}
	}
	if m.pacer.start() {
		q.o.Clock.AfterFunc(backlogDelay, propose)
		return
	}
	propose()
}
