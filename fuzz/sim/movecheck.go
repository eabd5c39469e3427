package main

import (
	"bytes"
	"slices"
	"strconv"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/broker/wire/schedule"
	"weida/raftstore"
)

// move is the way of one message to another queue.
type move struct {
	target raftstore.GroupID
	seq    uint64
	begun  raftstore.Index
}

// copyID names the copy of a message in its target.
type copyID struct {
	target raftstore.GroupID
	sequence
}

func (m *model) moveBegun(c *appliedCommand, e queue.Effect) {
	if e.Count == 0 {
		return
	}
	begun, _ := m.l.state.Move()
	for first := range m.l.state.View().Dead {
		if c.Move.Dead && first.Offset < begun.Messages[0].Offset {
			m.count(moveLeavesOut)
		}
		break
	}
	for _, x := range begun.Messages {
		t := m.byOff[x.Offset]
		t.selected = c.Selection != nil && slices.Contains(c.Selection.Offsets, t.offset)
		if t.holder != nil || t.move != nil || begun.Selected != t.selected || !t.selected && begun.Redrive != (t.dead == 0) {
			m.k.fail("W5 g%d: a move takes %v, which is not ready for it: %+v", m.g, t.m, t)
		}
		if begun.Redrive && !t.selected {
			m.onTime(t, t.wait, "is redriven")
		}
		if t.dead == 0 {
			m.counts.Dead++
		}
		t.move, m.moves[x.TargetSeq] = &move{raftstore.GroupID(begun.Target), x.TargetSeq, c.index}, t
		m.stamps[x.TargetSeq], t.moveBegun = begun.Stamp, c.index
	}
}

// moveParked follows a move that is set aside. W6 checks that its target stores no message twice when it resumes.
func (m *model) moveParked(e queue.Effect) {
	for _, t := range m.present {
		if t.move != nil && e.Count > 0 {
			t.move = nil
			m.count(moveParked)
		}
	}
}

func (m *model) moveAborted(e queue.Effect) {
	for _, t := range m.present {
		if t.move == nil || e.Count == 0 {
			continue
		}
		if target := m.k.ledger(t.move.target); !target.deleted && target.model.copies[t.stored] && !m.replay &&
			!t.moveLost {
			m.k.fail("W6 g%d: the move of %v is given up, and its target has stored it", m.g, t.m)
		}
		if t.selected {
			m.count(selectionPutBack)
		}
		if t.move = nil; t.dead == 0 {
			m.counts.Dead--
			t.returnedAt = m.l.state.Next()
		}
	}
}

// sent checks a message that a mover publishes, and returns it as a message of the target. A repeat returns the same.
func (k *checker) sent(r *replica, to mover.Target, out mover.Message, payload []byte) *message {
	source, target := k.ledger(r.id), raftstore.GroupID(to.UID)
	t := source.model.moves[out.Seq]
	if t == nil || !bytes.Equal(t.m.body, payload) {
		k.fail("W1 %v moves %.40q as sequence %d, which the log gives to %+v", r, payload, out.Seq, t)
		return nil
	}
	want := t.m.headers
	if source.model.routesDue() {
		want = want.With(schedule.HeaderHeld, "")
	} else if t.selected {
		if k.checkMovedDelay(r, t, out); want.Get(wire.HeaderOriginQueue) == to.Name {
			want = k.countedHeaders(r, &tracked{stored: t.stored}, queue.MoveStamp{}, out.Headers)
		}
	} else if want = k.countedHeaders(r, t, source.model.stamps[out.Seq], out.Headers); t.dead != 0 {
		want = append(want,
			wire.Header{Key: wire.HeaderOriginQueue, Value: r.queue.Name()},
			wire.Header{Key: wire.HeaderOriginOffset, Value: strconv.FormatUint(t.offset, 10)},
			wire.Header{Key: wire.HeaderReason, Value: t.dead.String()},
			wire.Header{Key: wire.HeaderAttempts, Value: strconv.FormatUint(t.attempts, 10)})
	}
	if source.model.stamps[out.Seq].MarksReturns && t.m.headers.Get(wire.HeaderOriginQueue) == to.Name {
		want = deaths.WithReturn(want, to.Name)
	}
	want = t.withMovedSchedule(want, out)
	if !slices.Equal(out.Headers, want) {
		k.fail("W1 %v moves %v with the headers %.60q, and not %.60q", r, t.m, out.Headers, want)
	}
	q, _ := k.registry.state.QueueOf(to.UID)
	if q.Spec.Durability == control.Written && to.Want.Persistence == wire.Flushed {
		k.stats.rule(writtenFlushes)
	}
	id := copyID{target, sequence{to.Producer, out.Seq}}
	old := k.copies[id] // after a loss, its sequence may be used for another move
	lost := old != nil && (old.origin.moveLost || old.origin.sequenceLost)
	if old == nil || lost && (old.origin != t.stored || !slices.Equal(old.headers, want)) {
		k.instances++
		k.copies[id] = &message{
			group: target, producer: to.Producer, instance: k.instances, seq: out.Seq, body: payload, headers: want,
			want: to.Want, origin: t.stored,
		}
	}
	return k.copies[id]
}

// copied checks a message that a mover has stored in this queue.
func (m *model) copied(t *tracked) {
	if limit := m.l.state.Limits().MaxMessages; limit != 0 && m.l.state.Counts().Present() > limit {
		if m.count(loopOverflows); !m.k.o.cycles || m.l.state.Counts().Present() > 2*limit {
			m.k.fail("W11 g%d holds %+v, and its limit is %d", m.g, m.l.state.Counts(), limit)
		}
	}
	for _, g := range sortedKeys(m.k.ledgers) {
		l := m.k.ledgers[g]
		if l.model.copies[t.m.origin] && (l == m.l || !l.deleted && !m.k.o.fanOut) && !m.replay && !t.m.origin.moveLost {
			m.k.fail("W6 %v is moved to g%d, and g%d has stored it before", t.m.origin.m, m.g, g)
		}
	}
	m.copies[t.m.origin] = true
}

// moverRegistered checks the copies that a mover learns of by its registration. That entry is flushed after theirs, so
// it confirms them, and the mover may end their move without another answer.
func (k *checker) moverRegistered(r *replica, to mover.Target, next uint64) {
	if k.outdated(r) {
		return
	}
	stored := k.ledger(r.id).stored
	for _, offset := range sortedKeys(stored) {
		s := stored[offset]
		if o := s.m.origin; o != nil && s.m.producer == to.Producer && s.m.seq < next && !o.copyEvidence.Covers(to.Want) {
			k.oracle.prove(r, claim{
				what: "registration after " + s.m.String(), disks: int(to.Want.Replicas), entry: s.entry,
				flushed: to.Want.Persistence == wire.Flushed,
			})
			o.copyEvidence = wire.Evidence(to.Want)
		}
	}
}

// moved checks a message that leaves after its moves. A target must have confirmed it, and Q8 has then checked
// that evidence against the disks.
func (m *model) moved(c *appliedCommand, t *tracked) {
	need := m.k.committedEvidence(m.g)
	if t.selected {
		m.counts.Redriven++
		m.count(messageMoved)
	} else if t.dead == 0 { // an origin may be weaker than its dead-letter queue
		need = m.k.committedEvidence(t.move.target)
		m.counts.Redriven++
		m.count(redriven)
	} else {
		if m.routesDue() { // like a publish, it is as safe as its queues
			need = m.k.committedEvidence(m.k.boundTo(m.g)[0].id)
		}
		m.counts.DeadLettered++
		m.count(deadLettered + t.dead.String())
		m.reachedAll(t)
	}
	if m.l.state.MovesHeld() {
		m.k.fail("T2 g%d: %v leaves during a hold", m.g, t.m)
	}
	if t.move == nil {
		m.count(endedWithout)
	} else if c.Kind != queue.EndMove || !m.k.hasCopy(t.move.target, t) && !m.k.mayMiss(t.move.target) {
		m.k.fail("W5 g%d: %v leaves, and g%d has not stored it", m.g, t.m, t.move.target)
	}
	if !t.copyEvidence.Covers(need) {
		m.k.fail("W5 g%d: %v leaves, and its best copy is confirmed as %v, not %v", m.g, t.m, t.copyEvidence, need)
	}
}

// committedEvidence returns the evidence that a queue has for every message that it delivers. The runs that move
// messages keep the number of replicas constant.
func (k *checker) committedEvidence(g raftstore.GroupID) wire.Want {
	persistence := wire.Flushed
	if k.o.written {
		persistence = wire.Written
	}
	if n := k.ledger(g).replicas; n > 1 {
		return wire.Replicated(uint32(n/2+1), persistence)
	}
	return wire.Stored(persistence)
}

// notStored counts the publishes that the queue recognized as repeats.
func (m *model) notStored(c *appliedCommand, e queue.Effect) {
	if e.Kind == queue.Duplicate && queue.IsMover(m.l.state.ProducerIn(c.Slot)) {
		m.count(moveRepeated)
	}
}
