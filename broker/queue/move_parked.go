package queue

import (
	"cmp"
	"slices"

	"weida/internal/varint"
)

// A queue has one move at a time, and a target that does not answer may or may not have stored its messages. ParkMove
// makes them dead again and keeps their sequences, so that moves to other targets go on. The next BeginMove of dead
// messages to that target resumes the parked move, and the target drops the copies that it has.

// parkedMove is a move that waits for its target. Some of its messages may have left the queue since.
type parkedMove struct {
	target   uint64
	stamp    MoveStamp
	messages []parkedMessage // in order of sequence
}

type parkedMessage struct{ offset, seq uint64 }

// parkedMoves has at most one move for each target, in order of uid. It is never changed in place, because views
// share it.
type parkedMoves []parkedMove

func (p parkedMoves) find(target uint64) (int, bool) {
	return slices.BinarySearchFunc(p, target, func(x parkedMove, uid uint64) int { return cmp.Compare(x.target, uid) })
}

func (p *parkedMoves) drop(drops func(parkedMove) bool) {
	*p = slices.DeleteFunc(slices.Clone(*p), drops)
}

func (p *parkedMove) hasMessages(b *backlog) bool {
	return slices.ContainsFunc(p.messages, func(x parkedMessage) bool { return b.holds(x.offset) })
}

// park sets the move of dead messages under way aside.
func (m *moves) park(c *Command, b *backlog, expiries *expiries) Effect {
	if len(m.messages) == 0 || c.Seq != m.firstSeq() || m.messages[0].reason == 0 {
		return Effect{Kind: MoveEnded, Session: c.Session}
	}
	parked := parkedMove{target: m.target, stamp: m.stamp}
	parked.stamp.Keep = true // the bindings may change before it resumes
	for _, x := range m.messages {
		parked.messages = append(parked.messages, parkedMessage{x.offset, x.seq})
	}
	i, _ := m.parked.find(m.target)
	m.parked = slices.Insert(slices.Clone(m.parked), i, parked)
	return m.abort(c, b, expiries)
}

// Parked reports whether a move to the queue with the uid target is parked, and has messages left.
func (s *State) Parked(target uint64) bool {
	i, found := s.moves.parked.find(target)
	return found && s.moves.parked[i].hasMessages(&s.backlog)
}

// resume makes a parked move the one under way. It must have messages left, and no move may be under way.
func (m *moves) resume(parked parkedMove, dead *column) {
	m.target, m.stamp = parked.target, parked.stamp
	var list []moved
	for _, x := range parked.messages {
		if v, isDead := dead.take(x.offset); isDead {
			attempts, reason := unpackDead(v)
			list = append(list, moved{offset: x.offset, seq: x.seq, attempts: attempts, reason: reason})
		}
	}
	m.keep(list)
	m.parked.drop(func(p parkedMove) bool { return p.target == parked.target })
}

// write adds one value for each move: its target, its stamp, and the offset and sequence of each message.
func (p parkedMoves) write(add addValue) {
	for _, m := range p {
		value := varint.Append(m.stamp.append(varint.Append(nil, m.target)), m.stamp.flags())
		var last parkedMessage
		for _, x := range m.messages {
			value, last = varint.Append(value, x.offset, x.seq-last.seq), x
		}
		if !add(value) {
			return
		}
	}
}

func (r *Restorer) parkedMove(d *decoder) string {
	s, m := &r.s, parkedMove{target: d.Uint(), stamp: d.moveStamp()}
	i, _ := s.moves.parked.find(m.target)
	if i < len(s.moves.parked) || len(s.moves.messages) > 0 && s.moves.target == m.target {
		return "the target is out of order, or has the move under way"
	}
	if !m.stamp.setFlags(d.Uint()) || !m.stamp.Keep || !m.stamp.suits(true) {
		return "the flags are invalid"
	}
	for last := (parkedMessage{}); len(d.Rest) > 0 && d.Err == nil; {
		x := parkedMessage{d.Uint(), last.seq + d.Uint()}
		_, moving := s.moves.find(x.offset)
		switch {
		case x.seq <= last.seq || x.seq > s.moves.lastSeq:
			return outOfOrder
		case x.offset >= s.backlog.next || s.Holds(x.offset) && !moving && !s.backlog.dead.has(x.offset):
			return "a message is not dead"
		}
		m.messages, last = append(m.messages, x), x
	}
	if len(m.messages) == 0 || len(m.messages) > MoveMax {
		return "it is empty or too long"
	}
	s.moves.parked = append(s.moves.parked, m)
	return ""
}
