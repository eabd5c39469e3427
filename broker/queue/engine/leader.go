package engine

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// ReattachGrace is how long a leader keeps the open deliveries of a subscription for its consumer to return.
const ReattachGrace = 10 * time.Second

// LeaderTerm is one period in which this node serves a queue, as its owner or as the Raft leader of one term.
// Producers and consumers belong to one LeaderTerm and end with it.
type LeaderTerm struct {
	term      raftstore.Term
	ctx       context.Context
	end       context.CancelFunc
	done      <-chan struct{} // of ctx
	sessions  *sessionCounter
	holders   holders
	anonymous anonymousStreams
	polls     pollSet

	leaseHosts  leaseHosts
	returning   returningConsumers
	readerNames readerNames
}

// ended returns the error for something that is asked of the term after its end.
func (t *LeaderTerm) ended(q *Queue) error {
	return &raftstore.NotLeaderError{Group: q.o.ID, Term: t.term}
}

// Done is closed when the term ends.
func (t *LeaderTerm) Done() <-chan struct{} { return t.done }

// Context ends with the term.
func (t *LeaderTerm) Context() context.Context { return t.ctx }

// NewSession returns an unused session number for a command.
func (t *LeaderTerm) NewSession() uint64 { return t.sessions.last.Add(1) }

// sessionCounter gives out the session numbers of a queue. It outlives leader terms, because the streams of an ended
// term may still use their numbers.
type sessionCounter struct{ last atomic.Uint64 }

// skipTo makes all further numbers greater than n, and returns the last number that is used or skipped.
func (c *sessionCounter) skipTo(n uint64) uint64 {
	return c.last.Add(n - min(n, c.last.Load()))
}

// Leadership is what this node knows about the leader of a queue.
type Leadership struct {
	Local   *LeaderTerm // nil unless this node serves the queue
	Leader  raftstore.Leader
	Term    raftstore.Term
	Changed <-chan struct{} // closed when any other field is out of date
}

// Leadership returns who leads the queue now.
func (q *Queue) Leadership() Leadership { return q.leader.get() }

// leaderState publishes the leadership from the shard to other goroutines.
type leaderState struct {
	mu      sync.Mutex
	now     Leadership // guarded by mu
	changed signal     // guarded by mu
}

func (s *leaderState) get() Leadership {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.now
	l.Changed = s.changed.next()
	return l
}

func (s *leaderState) set(local *LeaderTerm, leader raftstore.Leader, term raftstore.Term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = Leadership{Local: local, Leader: leader, Term: term}
	s.changed.fire()
}

// leftovers describes the consumers that were attached before this node began to serve the queue.
type leftovers struct {
	attached    bool            // at least one subscription has a session
	resumable   bool            // at least one has a token
	leased      bool            // at least one message is leased
	above       uint64          // a session number above all of theirs
	unsubscribe []queue.Command // removes the ephemeral subscriptions that cannot be resumed
	detach      []queue.Command // detaches the named ones that cannot be resumed
}

// leftovers returns a result whose session number is at least atLeast.
func (q *Queue) leftovers(atLeast uint64) leftovers {
	l := leftovers{above: atLeast}
	q.Read(func(s *queue.State) {
		s.Attachments(func(subscription string, session uint64) {
			l.attached = l.attached || session != 0
			l.above = max(l.above, session+1)
			switch {
			case s.Resumable(subscription):
				l.resumable = true
			case IsEphemeral(subscription):
				l.unsubscribe = append(l.unsubscribe, queue.Command{Kind: queue.Unsubscribe, Subscription: subscription})
			case session != 0:
				l.detach = append(l.detach, queue.Command{Kind: queue.Detach, Subscription: subscription, Session: session})
			}
		})
		l.leased = s.Leased()
	})
	return l
}

// suspend assigns nothing more to the sessions below firstOwn, because each such delivery could use up an attempt. The
// command precedes the term's first Tick, so that no deadline passes for a consumer that is about to return. That Tick
// follows at once if there are leases, because their grace counts from it.
func (q *Queue) suspend(l *leftovers, firstOwn uint64) {
	q.proposer.cleanUp(tickNever, queue.Command{Kind: queue.Suspend, Session: firstOwn})
	if l.leased {
		q.proposer.cleanUp(tickAlways, queue.Continue())
	}
}

// Start is called once, after the group is opened and before SetReady. For a queue with an owner, it detaches the
// consumers of the node's earlier incarnations; those that can resume get ReattachGrace first. Sessions from
// firstSession on are not affected, however late the commands reach the log. In a replicated queue each new leader does
// this instead.
func (q *Queue) Start(firstSession uint64) error {
	if q.Replicated() || q.Leadership().Local == nil { // a replica that joins a group has no role yet
		return nil
	}
	q.graceLifetime()
	q.graceReaders()
	l := q.leftovers(firstSession)
	q.sessions.skipTo(l.above)
	if l.resumable || l.leased {
		q.suspend(&l, l.above)
	}
	var commands []queue.Command
	switch {
	case l.resumable:
		commands = l.detach
		q.afterGrace(func() {
			if !wait.Closed(q.Gone()) && q.Leadership().Local != nil {
				q.detachBelow(l.above)
			}
		})
	case l.attached: // detach all first, so that an unsubscribe assigns nothing to another departed consumer
		commands = append(commands, queue.Command{Kind: queue.DetachBelow, Session: l.above})
	}
	if err := q.proposer.proposeBatches(tickNever, append(commands, l.unsubscribe...)); err != nil {
		return err
	}
	q.timer.start()
	return nil
}

// Role implements raftstore.Machine.
func (m *Machine) Role(r raftstore.Role, term raftstore.Term, leader raftstore.Leader) {
	q := m.q
	serves := r == raftstore.Owner || r == raftstore.LeaderRole
	q.replicated.Store(r != raftstore.Owner)
	if !m.beside && leader.Node == 0 {
		m.missed.connected = false
	}
	before := q.Leadership()
	local := before.Local
	if local != nil && (!serves || local.term != term) {
		m.stepDown(local, leader, term, false)
		local = nil
	}
	if serves && local == nil {
		m.becomeLeader(leader, term)
	} else {
		q.leader.set(local, leader, term)
	}
	q.tellWatcher()
	m.logTakeover(serves, leader.Node, term)
	if serves || before.Local != nil || leader != before.Leader { // the steps of an election change nothing else
		q.o.Changed(uint64(q.o.ID))
	}
}

// logTakeover logs that this node leads the queue in place of another. The first leader after a start is not logged.
func (m *Machine) logTakeover(serves bool, leader raftstore.NodeID, term raftstore.Term) {
	if serves && m.lastLeader != 0 && m.lastLeader != leader {
		m.q.o.Log.Info("this node is the queue's new leader", "term", uint64(term), "previous_node", uint64(m.lastLeader))
	}
	m.lastLeader = cmp.Or(leader, m.lastLeader)
}

// becomeLeader starts a LeaderTerm. A consumer of the previous leader has ReattachGrace to return to its subscription.
// After that it is detached, so that other consumers get its messages.
func (m *Machine) becomeLeader(self raftstore.Leader, term raftstore.Term) {
	q := m.q
	l := q.leftovers(uint64(term) << 32)
	t := &LeaderTerm{term: term, sessions: &q.sessions}
	t.ctx, t.end = context.WithCancel(context.Background())
	t.done = t.ctx.Done()
	t.readerNames.graceEnd = q.o.Clock.Now().Add(ReaderGrace)
	m.history.indexFrom = 0
	firstOwn := q.sessions.skipTo(l.above) + 1
	if l.resumable && q.Replicated() {
		t.returning = returningConsumers{below: firstOwn, until: q.o.Clock.Now().Add(returnWait)}
	}
	m.leading, m.marks.Held = true, [raftstore.MaxVoters]raftstore.Index{}
	q.clock.setLeading(true)
	q.traffic.Lead(q.o.Clock.Now(), q.Counts())
	m.watchTime()
	if (l.attached || l.leased) && q.Replicated() && q.clock.ticked.Load() {
		q.suspend(&l, firstOwn)
	}
	q.graceLifetime()
	q.graceReaders()
	q.leader.set(t, self, term)
	m.announceUnused()
	if !q.Replicated() {
		return // Start cleans up for an owner
	}
	if l.attached {
		m.stopGrace = q.afterGrace(func() {
			if !wait.Closed(t.done) {
				q.detachBelow(firstOwn)
			}
		})
	}
	q.proposer.proposeCleanup(l.unsubscribe...)
	q.timer.start()
	if q.clock.wallStepped() {
		q.RecordWallClock()
	}
}

// stepDown ends a LeaderTerm. An entry that is not known to be committed may or may not survive, and a committed entry
// gains no more evidence on this node. Their proposals are answered accordingly before the streams learn that the term
// is over. If final is set, the group will apply nothing more.
func (m *Machine) stepDown(t *LeaderTerm, leader raftstore.Leader, term raftstore.Term, final bool) {
	q := m.q
	why := &raftstore.NotLeaderError{Group: q.o.ID, Leader: leader, Term: term}
	q.leader.set(nil, leader, term)
	q.timer.stop()
	q.clock.setLeading(false)
	t.polls.close(why)
	q.proposer.takeRetries()
	if m.stopGrace != nil {
		m.stopGrace()
		m.stopGrace = nil
	}
	m.leading, m.unusedUntil = false, 0
	m.ownerless = false
	m.pacer.reset()
	m.appended = slices.DeleteFunc(m.appended, func(p *proposal) bool {
		switch {
		case p.index <= m.marks.Applied && p.producer != nil: // of an owner, waiting for its flush
			p.conclude(m.reached(p), why)
		case p.index <= m.marks.Committed && !final:
			return false // it is answered when it is applied
		default:
			p.abandon(why)
		}
		return true
	})
	for _, p := range m.waiting.clear() {
		p.conclude(m.reached(p), why)
	}
	t.end()
	q.proposer.signalProgress()
}
