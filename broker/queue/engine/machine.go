package engine

import (
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire"
	"weida/raftstore"
)

// reusedMax is the largest capacity that a list of the Machine keeps for its next use.
const reusedMax = 1024

// Machine is the raftstore.Machine of a Queue. It applies the log to the queue's state and answers proposals. Only the
// group's shard calls its methods.
type Machine struct {
	q *Queue

	leading   bool        // this node serves the queue
	stopGrace func() bool // stops the ReattachGrace timer; nil if there is none
	// lastLeader is the node of the latest leader that this replica has known; 0 if it has known none.
	lastLeader raftstore.NodeID
	// marks are those of the last Moved, except that Committed never falls and Held is the last one seen as leader.
	marks raftstore.Marks

	appended    []*proposal     // have an entry and are not finished; in index order
	waiting     replicaWait     // are committed and want more replicas
	settles     []pendingSettle // in index order
	pacer       assignPacer
	missed      *missedEntries // all machines of a log share it
	beside      bool           // another machine keeps missed up to date
	history     historyKeeper
	watched     timeWatch
	unusedUntil uint64         // as Options.Unused was last told; 0 for never
	ownerless   bool           // as Options.Unused was last told
	loss        *appliedLoss   // nil unless one waits to be logged
	effects     []queue.Effect // of the command being applied
}

// pendingSettle is the answer to a settle. It is sent when the settle's entry is as durable as the queue is.
type pendingSettle struct {
	index raftstore.Index
	to    ConsumerStream
	frame wire.Settled
	// extends is set for the answer to an extension, which leaves the delivery open.
	extends bool
}

func (s *pendingSettle) send() {
	if s.extends {
		s.to.Extended(s.frame)
	} else {
		s.to.Settled(s.frame)
	}
}

var _ raftstore.Machine = (*Machine)(nil)

// NewMachine returns the state machine with which the group of q is opened.
func NewMachine(q *Queue) *Machine {
	return &Machine{
		q: q, missed: new(missedEntries), waiting: replicaWait{clock: q.o.Clock, expired: q.proposer.signalProgress},
	}
}

// NewMachineBeside returns the state machine of a queue whose items are in the log of another machine. That one gets
// every call of the group, and never runs at the same time.
func NewMachineBeside(q *Queue, other *Machine) *Machine {
	m := NewMachine(q)
	m.missed = other.missed
	m.beside = true
	return m
}

// Queue returns the machine's queue.
func (m *Machine) Queue() *Queue { return m.q }

// AwaitsMarks reports whether a later call of Moved could have an effect, without a further entry of this queue.
func (m *Machine) AwaitsMarks() bool {
	return len(m.appended) > 0 || len(m.settles) > 0 || m.loss != nil || m.pacer.pending.Load() || !m.waiting.empty()
}

// Attach implements raftstore.Machine.
func (m *Machine) Attach(g raftstore.Group) {
	m.q.proposer.group = &attachedGroup{g, m}
}

// attachedGroup is a group whose Stop also ends the leader term.
type attachedGroup struct {
	raftstore.Group
	m *Machine
}

// Stop implements raftstore.Group. A stopped group answers no more proposals, so the machine answers those left.
func (g *attachedGroup) Stop() {
	g.Group.Stop()
	g.m.resign()
}

// resign ends the leader term, if there is one, of a group that will apply nothing more.
func (m *Machine) resign() {
	if l := m.q.Leadership(); l.Local != nil {
		m.stepDown(l.Local, raftstore.Leader{}, l.Term, true)
	}
}

// Appended implements raftstore.Machine.
func (m *Machine) Appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	p := m.q.proposer.take(tag)
	p.tag, p.index, p.term = tag, i, t
	if !m.leading {
		p.abandon(&raftstore.NotLeaderError{Group: m.q.o.ID, Term: t})
		return
	}
	m.appended = append(m.appended, p)
}

// Dropped implements raftstore.Machine.
func (m *Machine) Dropped(tag uint64, o raftstore.Outcome) {
	p := m.q.proposer.take(tag)
	m.q.proposer.lost(p)
	switch {
	case p.producer != nil:
		if p.producer.dropped(p.messages, o); p.inOrder {
			p.producer.stop.inFlight.Store(false)
		}
	case o.Kind != raftstore.Refused && p.unknown != nil:
		p.unknown(o.Err)
	case p.dropped != nil:
		p.dropped(o.Err)
	}
	m.q.proposer.signalProgress()
}

// Apply implements raftstore.Machine.
func (m *Machine) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	q := m.q
	own := m.proposalsOf(t, i)
	proposals := own.proposals
	entry := traffic.Entry{Before: q.state.Counts(), Old: !m.leading && m.missed.has(t, i)}
	for k := range items {
		c, err := commandOf(&items[k])
		if err != nil {
			// The log holds a command that this build does not know. Skipping it would let the replicas diverge.
			panic("bug: engine: queue " + q.o.Name + ": " + err.Error())
		}
		q.stateMu.Lock()
		next := q.state.Next()
		q.terms.note(t, next)
		m.effects = q.state.Apply(c, m.effects[:0])
		q.stateMu.Unlock()
		q.proposer.noteLogged(c.ClusterVersion())
		q.notePoll(&c)
		if c.OrdersDeaths {
			q.proposer.ordersDeaths.Store(true)
		}
		own.applied(m.effects, q.state.Next() > next)
		countDeliveries(&entry, &c, m.effects)
		if c.Kind == queue.Tick && c.Time == q.state.Time() {
			q.clock.applied(c.Time, c.Wall, m.missed.has(t, i), m.missed.wasStored(t, i))
		}
		m.dispatch(i, c.Verb == queue.Extend)
		if c.Continues() {
			m.pacer.index = i
		}
	}
	entry.After = q.state.Counts()
	q.traffic.Applied(q.o.Clock.Now(), &entry)
	m.history.applied(i, q)
	q.tellWatcher()
	for _, p := range proposals {
		q.appliedTag.Store(max(p.tag, q.appliedTag.Load()))
		if p.tick != 0 {
			q.clock.resolved(p.tick, false)
		}
	}
	clear(m.effects)
	if cap(m.effects) > reusedMax {
		m.effects = nil
	}
}

// commandOf decodes the command of an item, and adds what the item says of its body.
func commandOf(item *raftstore.Item) (c queue.Command, err error) {
	c, err = queue.Decode(item.Command)
	if item.HasBody {
		c.Body = queue.Ref{Term: uint64(item.Body.Ref.Term), Seq: item.Body.Ref.Seq}
		if c.Codec == 0 {
			c.Length, c.Digest = item.Body.Length, item.Body.Digest
		} else {
			c.CompressedLength = item.Body.Length
		}
		if item.Body.Large {
			c.Large = &queue.Large{Length: item.Body.Length, Digest: item.Body.Digest, PayloadDigest: c.PayloadDigest}
		}
	}
	return c, err
}

// itemCursor matches the items of an entry, as they are applied, with the proposals that they came from.
type itemCursor struct {
	proposals []*proposal
	next      int // item of proposals[0]
}

// proposalsOf returns a cursor over the proposals that make up an entry. It is empty for another leader's entry.
func (m *Machine) proposalsOf(t raftstore.Term, i raftstore.Index) itemCursor {
	end := len(m.appended)
	for end > 0 && m.appended[end-1].index > i {
		end--
	}
	start := end
	for start > 0 && m.appended[start-1].index == i && m.appended[start-1].term == t {
		start--
	}
	return itemCursor{proposals: m.appended[start:end]}
}

func (c *itemCursor) applied(effects []queue.Effect, stored bool) {
	if len(c.proposals) == 0 {
		return
	}
	p := c.proposals[0]
	p.applied(c.next, effects, stored)
	if c.next++; c.next == p.items {
		c.proposals, c.next = c.proposals[1:], 0
	}
}

// dispatch passes the effects of a command in entry i to the group and to the consumers on this node. extends
// says that the command extends a delivery.
func (m *Machine) dispatch(i raftstore.Index, extends bool) {
	for _, e := range m.effects {
		switch e.Kind {
		case queue.Freed:
			m.release(e.Ref, e.Count)
			if e.Scattered != nil {
				m.releaseAll(e.Scattered)
			}
		case queue.Settled, queue.Stale, queue.Repeated:
			c := m.q.streams.consumer(e.Session)
			if c == nil {
				continue
			}
			if e.Kind == queue.Repeated {
				c.Event(e)
			}
			f := wire.Settled{Offset: e.Offset, Attempt: e.Attempt}
			if e.Kind == queue.Stale {
				f.Code = wire.StaleSettle
			}
			m.settles = append(m.settles, pendingSettle{i, c, f, extends})
		case queue.Attached, queue.Resumed, queue.Superseded, queue.Ended, queue.Assigned, queue.SubscriptionsFull,
			queue.TimedOut, queue.Withdrawn, queue.Excluded:
			if e.Kind == queue.Resumed {
				m.q.lastResume.Store(new(m.q.o.Clock.Now()))
			}
			if c := m.q.streams.consumer(e.Session); c != nil && c.Event(e) > backlogMax {
				m.pacer.backlogged = true
			}
		case queue.ResumedElsewhere:
			// The stream's later withdrawals are void. They get no answer, so the client repeats them on its next stream.
			if c := m.q.streams.consumer(e.Session); c != nil {
				m.q.streams.removeConsumer(e.Session)
				c.Event(e)
			}
		default: // the result of a proposal, which itemCursor has recorded
		}
	}
}

// release releases n bodies with consecutive refs.
func (m *Machine) release(first queue.Ref, n uint64) {
	if n > 0 {
		m.q.Group().ReleaseRun(bodyRef(first), n)
	}
}

// releaseAll releases the bodies of a view.
func (m *Machine) releaseAll(v *queue.View) {
	for first, n := range v.BodyRuns {
		m.release(first, n)
	}
	for ref := range v.LargeBodies {
		m.release(ref, 1)
	}
}

// Moved implements raftstore.Machine. Evidence of storage is sent from here, from stepDown and from the timer of
// replicaWait, and from nowhere else.
func (m *Machine) Moved(marks raftstore.Marks) {
	q := m.q
	marks.Committed = max(marks.Committed, m.marks.Committed)
	if !m.leading {
		// Only a leader knows how many replicas hold an entry. What it knew last stays true of committed entries.
		marks.Held = m.marks.Held
	}
	m.marks = marks
	m.missed.open(&marks)
	if m.loss != nil {
		m.logLoss()
	}
	m.watchTime()
	durable := m.durable()
	m.history.reveal(durable, &q.history) // before the evidence, so that a producer can read what it has published
	m.appended = slices.DeleteFunc(m.appended, func(p *proposal) bool {
		return p.index <= marks.Applied && m.answer(p, durable)
	})
	m.waiting.advance(m.reached)
	n := 0
	for n < len(m.settles) && m.settles[n].index <= durable {
		m.settles[n].send()
		n++
	}
	m.settles = dropFirst(m.settles, n)
	m.failUnflushed()
	q.proposer.retry()
	if m.leading && m.history.kept {
		m.history.storeIndexes(q.state, &q.proposer)
	}
	m.continueAssigning(durable)
	q.proposer.signalProgress()
	m.announceMove()
	m.announceUnused()
	if q.closing.Load() && q.Drained().Left == 0 {
		q.o.Changed(uint64(q.o.ID))
	}
}

// answer sends the answers that an applied proposal can have now, and reports whether it may leave m.appended.
func (m *Machine) answer(p *proposal, durable raftstore.Index) (done bool) {
	switch {
	case p.producer == nil && p.durable == nil:
		return true
	case p.written && p.flush && p.index > m.marks.Flushed && !m.q.Replicated():
		return false // an owner applies an entry before its flush
	case p.producer == nil:
		if p.index <= durable {
			p.durable(p.effect)
		}
		return p.index <= durable
	case p.advance(m.reached(p)):
		return true
	case !m.q.Replicated():
		return false // either the flush comes or the group halts
	case !m.leading:
		l := m.q.Leadership()
		p.conclude(m.reached(p), &raftstore.NotLeaderError{Group: m.q.o.ID, Leader: l.Leader, Term: l.Term})
		return true
	}
	m.waiting.add(p)
	return true
}

// dropFirst removes the first n settles. It zeroes the freed elements, which would keep departed consumers alive, and
// frees a large empty list.
func dropFirst(list []pendingSettle, n int) []pendingSettle {
	list = slices.Delete(list, 0, n)
	if len(list) == 0 && cap(list) > reusedMax {
		return nil
	}
	return list
}

// Halted implements raftstore.Machine. Nothing will be flushed any more, so what waits for a flush is indeterminate.
func (m *Machine) Halted(err error) {
	q := m.q
	q.o.Log.Error("queue is read-only", "err", err)
	q.halted.Store(&err)
	q.timer.stop()
	m.failUnflushed()
	if q.Replicated() { // another replica takes over
		m.resign()
	}
	q.proposer.signalProgress()
	q.o.Changed(uint64(q.o.ID))
}

// failUnflushed answers what is applied and waits for a flush, if the group of an owner has halted. Moved calls it too,
// because an entry that is written in the round in which the group halts is applied after Halted.
func (m *Machine) failUnflushed() {
	err := m.q.Err()
	if err == nil || m.q.Replicated() {
		return
	}
	m.appended = slices.DeleteFunc(m.appended, func(p *proposal) bool {
		if p.index > m.marks.Applied {
			return false
		}
		p.failFlush(err)
		return true
	})
	for _, s := range m.settles {
		s.frame.Code = wire.StoreFailed
		s.send()
	}
	m.settles = nil
}

// Overdue implements raftstore.Machine.
func (m *Machine) Overdue(last raftstore.Index, why error) {
	for _, p := range m.appended {
		if p.index > m.marks.Committed && p.index <= last {
			p.reportOverdue(why)
		}
	}
	m.q.proposer.signalProgress()
}
