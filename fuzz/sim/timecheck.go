package main

import (
	"weida/broker/queue"
	"weida/raftstore"
	"weida/wal"
)

// timeline ties the log of one queue to true time. It checks the guarantee of engine.Queue.Time: a duration counts from
// the proposal of its command, and only a leader that missed the last Tick may end it early, by as much as its time
// of day is further ahead than that of the Tick's leader. One wrong clock among several excuses nothing.
type timeline struct {
	proposed map[wal.Mark][]micros // when each item of an entry was proposed
	ticks    map[tickID]tickOrigin
	leaps    []leap
	drain    span // of the queue's deletion
}

// tickID names a Tick by what a state keeps of it.
type tickID struct {
	time uint64
	wall int64
}

// tickOrigin is when a Tick was proposed, and the excused error of its wall time.
type tickOrigin struct{ at, wallError micros }

// leap is the most by which a new leader may have advanced the queue time beyond true time.
type leap struct {
	at, by micros
}

// span is a duration that a user has asked for. The zero value has always ended.
type span struct {
	from, length micros
	what         string
}

// early returns by how much a span that ends at now is too short, beyond what the guarantee allows.
func (l *timeline) early(s span, now micros) micros {
	missing := s.from + s.length - now
	for _, x := range l.leaps {
		if x.at >= s.from {
			missing -= x.by
		}
	}
	return max(missing, 0)
}

// earlyUnassumed is early for a key's window and a queue's lifetime, which no leap may shorten.
func earlyUnassumed(s span, now micros) micros { return new(timeline).early(s, now) }

// drainBegins notes the request to delete a queue.
func (k *checker) drainBegins(g *group) {
	if l := k.ledger(g.id); l.drain.from == 0 {
		l.drain = span{from: k.now, length: microsOf(k.registry.queue(g).Spec.DrainDeadline)}
	}
}

// drainEnds checks that consumers have had the whole drain if messages are left. A reconciler counts in milliseconds.
func (k *checker) drainEnds(r *replica) {
	s := k.ledger(r.id).drain
	if early := s.from + s.length - millisecond - k.now; early > 0 && r.queue.Drained().Left > 0 {
		k.fail("W2 %v ends its drain %v early", r, early.duration())
	}
}

// replicaTime is what the checker knows of one replica's part in the timeline.
type replicaTime struct {
	proposals map[uint64][]micros // by tag, until they are appended: the time of each item
	leader    bool                // the replica knows of a leader
	term      raftstore.Term      // of that leader
	joinedAt  micros              // when it last learned of one, or restored a snapshot
	tick      tickID              // the last one that it applied
	appliedAt micros              // when it applied that Tick
	missed    bool                // that Tick may be old, and the replica has not led since
	aged      bool                // the clocks were compared when it applied that Tick, so its age does not change later
	mayLeap   micros              // if it leads now
}

// watchedGroup shows a replica's proposals and body files to the checker.
type watchedGroup struct {
	raftstore.Group
	r *replica
}

// Attach implements raftstore.Machine.
func (r *replica) Attach(g raftstore.Group) { r.Machine.Attach(watchedGroup{g, r}) }

// Propose implements raftstore.Group.
func (g watchedGroup) Propose(b *raftstore.Batch) error {
	r, n := g.r, g.r.n
	times := make([]micros, len(b.Items))
	for i := range b.Items {
		times[i] = n.now
		c, err := queue.Decode(b.Items[i].Command)
		n.check.checkRevoked(r, &c)
		if err == nil && c.Kind == queue.Tick {
			n.check.ledger(r.id).ticks[tickID{c.Time, c.Wall}] = tickOrigin{n.now, n.excusedError(n.clocks.Latest())}
		}
	}
	written := b.Written
	if n.o.bug == "alwaysWritten" {
		b.Written = true
	}
	err := g.Group.Propose(b)
	if err == nil {
		r.time.proposals[b.Tag], r.written[b.Tag] = times, written
	}
	return err
}

// Appended implements raftstore.Machine.
func (r *replica) Appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	l, entry := r.n.check.ledger(r.id), wal.Mark{Term: t, Index: i}
	l.proposed[entry] = append(l.proposed[entry], r.time.proposals[tag]...)
	l.noteWritten(entry, r.written[tag])
	delete(r.time.proposals, tag)
	delete(r.written, tag)
	r.Machine.Appended(tag, t, i)
}

// noteLeader records whether the replica knows of a leader. One that was cut off may go from a leader straight to that
// of a later term.
func (r *replica) noteLeader(known bool, t raftstore.Term) {
	if known && (!r.time.leader || t != r.time.term) {
		r.time.joinedAt = r.n.now
	}
	r.time.leader, r.time.term = known, t
}

// noteTick is called after the state has changed. The replica may have missed a Tick from before it joined.
func (r *replica) noteTick() {
	var id tickID
	r.queue.Read(func(s *queue.State) {
		id.time = s.Time()
		id.wall, _ = s.Wall()
	})
	if t := &r.time; id != t.tick {
		origin := r.n.check.ledger(r.id).ticks[id]
		t.tick, t.mayLeap, t.missed = id, 0, !r.first.time.leader || origin.at <= r.first.time.joinedAt
		t.appliedAt = r.n.now
		t.aged = r.n.clocks.Compared()
		r.excuseLeap()
	}
}

// excuseLeap is called whenever the engine may take the age of a missed Tick from the time of day.
func (r *replica) excuseLeap() {
	if t := &r.time; t.missed {
		earliest, _ := r.n.clocks.Earliest()
		t.mayLeap = r.n.excusedError(earliest) - r.n.check.ledger(r.id).ticks[t.tick].wallError
	}
}

// handedOver notes a delivery that is made now. However slowly its entry was committed, the engine keeps half of
// the ack timeout for the consumer, or all but 50 ms of a short one.
func (m *model) handedOver(offset, attempt uint64) {
	if t := m.byOff[offset]; t != nil && t.holder != nil && t.attempts == attempt && t.timeout.length > 0 {
		t.rest = span{m.k.now, t.timeout.length - max(t.timeout.length/2, 50*millisecond) - millisecond, restOfTimeout}
	}
}

// countStoppedTime follows a new leader that has added wall time to a Tick, or has applied it before the old leader
// made a delivery. The log does not show for how long the queue time stood still between that Tick and the delivery, so
// this time counts against the rest of its timeout. The whole timeout, and the time to settle after a resume, are due.
func (m *model) countStoppedTime(tickAt, appliedAt, fromWall micros) {
	for _, t := range m.present {
		if t.rest.from > tickAt {
			counted := fromWall + max(t.rest.from-appliedAt, 0)
			t.rest.length -= min(t.rest.from-tickAt, counted, t.rest.length)
		}
	}
}

// tookOver records the leap that a new leader is allowed. It is never more than the engine says it took from the wall.
func (k *checker) tookOver(r *replica) {
	l, fromWall := k.ledger(r.id), microsOf(r.queue.TimeFromWall())
	if l.model.waiting() {
		if fromWall > 0 {
			k.stats.rule(leaderFromWall)
		} else {
			k.stats.rule(leaderFromMonotonic)
		}
	}
	l.model.countStoppedTime(l.ticks[r.time.tick].at, r.time.appliedAt, fromWall)
	if r.n.clocks.Compared() && !r.time.aged {
		r.excuseLeap()
	}
	r.time.missed = false
	if by := min(r.time.mayLeap, fromWall); by > 0 {
		k.note("%v may be early by %v", r, by.duration())
		l.leaps = append(l.leaps, leap{k.now, by})
	}
}
