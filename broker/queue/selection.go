package queue

import (
	"slices"

	"weida/internal/varint"
)

// Selection names the messages that an operator removes or moves.
type Selection struct {
	Offsets Offsets // at most MoveMax
	// Term is a term in which the operator has seen the offsets. A later data-loss event may have reused them.
	Term uint64
	// Groups has the hashes of the groups of the messages that may be blocked. 0 stands for every group.
	Groups []uint64
	// SkipGone and SkipHeld leave such messages out. Without them, the command changes nothing.
	SkipGone, SkipHeld bool
}

func (x *Selection) has(offset uint64) bool {
	_, found := slices.BinarySearch(x.Offsets, offset)
	return found
}

// Skips reports whether a message with an obstacle is left out, so that the others are still taken.
func (x *Selection) Skips(obstacle Reason) bool {
	return obstacle == Gone && x.SkipGone || (obstacle == UnderDelivery || obstacle == InMove) && x.SkipHeld
}

func (x *Selection) append(b []byte) []byte {
	b = varint.AppendBool(varint.AppendBool(varint.Append(b, x.Term), x.SkipGone), x.SkipHeld)
	b = varint.Append(varint.Append(b, uint64(len(x.Groups))), x.Groups...)
	return appendRising(b, x.Offsets)
}

func (d *decoder) selection() *Selection {
	x := &Selection{Term: d.Uint(), SkipGone: d.Bool(), SkipHeld: d.Bool()}
	for n := d.Uint(); n > 0 && d.Err == nil; n-- {
		x.Groups = append(x.Groups, d.Uint())
	}
	x.Offsets = d.rising()
	return x
}

// Obstacle returns why the message that had an offset in a term cannot be removed or moved, or 0.
func (v *View) Obstacle(offset, term uint64) Reason { return v.s.obstacle(offset, term) }

func (s *State) obstacle(offset, term uint64) Reason {
	b := &s.backlog
	_, moving := s.moves.find(offset)
	switch {
	case !b.holds(offset):
		return Gone
	case s.losses.reused(offset, term):
		return Reused
	case moving:
		return InMove
	case b.isReady(offset) || b.delays.due.has(offset) || b.dead.has(offset) || s.groups.isReady(offset) ||
		s.groups.next.has(offset) || b.schedule.waits(offset):
		return 0
	}
	return UnderDelivery
}

// selectMessages returns the offsets of a selection that can be taken. refusal is the zero Effect unless there are
// none because of one.
//
// An operator's removal or move is an entry of the queue's own log, like a pause. It therefore outlasts a change of
// leader, needs no control group, and never takes a message that a worker has just got.
func (s *State) selectMessages(x *Selection) (offsets []uint64, refusal Effect) {
	for _, offset := range x.Offsets {
		if obstacle := s.obstacle(offset, x.Term); obstacle == 0 {
			offsets = append(offsets, offset)
		} else if !x.Skips(obstacle) {
			return nil, Effect{Kind: Refused, Reason: obstacle, Offset: offset}
		}
	}
	return offsets, Effect{}
}

// place says where a selected message was, so that an aborted move can put it back.
type place struct {
	due     uint64     // when its delay ends, or 0
	dead    DeadReason // 0 unless it was dead
	blocked bool       // it belongs to a group that had not admitted it
}

// takeSelected takes messages without an obstacle from their places. Those of a group count as admitted afterwards, so
// no later message of the group overtakes them. It leaves out a blocked message whose group is not among groups.
func (s *State) takeSelected(offsets, groups []uint64) (list []moved) {
	dues := s.groups.admitSelected(offsets, groups)
	for _, offset := range offsets {
		x := moved{offset: offset}
		if due, wasBlocked := dues[offset]; wasBlocked {
			x.from = place{due: due, blocked: true}
		} else if packed, dead := s.backlog.dead.take(offset); dead {
			x.attempts, x.from.dead = unpackDead(packed)
		} else if s.groups.next.has(offset) {
			continue
		} else {
			x.from.due, _ = s.backlog.delays.due.get(offset)
			x.from.due = max(x.from.due, s.backlog.schedule.beginMove(offset, &s.clock))
			x.from.blocked = s.groups.admitLater(offset)
			x.attempts = s.takeWaiting(offset)
			s.expiries.pause(offset)
		}
		list = append(list, x)
	}
	return list
}

// putBack undoes takeSelected for some messages.
func (s *State) putBack(list []moved) {
	var hashes []uint64
	for _, x := range list {
		if s.backlog.schedule.moving.has(x.offset) {
			s.putBackScheduled(x.offset)
			if hash, grouped := s.groups.later.get(x.offset); grouped {
				hashes = append(hashes, hash)
			}
			continue
		}
		switch hash, _ := s.groups.owner.get(x.offset); {
		case x.from.dead != 0:
			s.backlog.dead.put(x.offset, packDead(x.attempts, x.from.dead))
		case x.from.blocked:
			hashes = append(hashes, hash)
			s.revokeAdmission(hash, x.offset, x.from.due)
		case x.from.due != 0:
			s.backlog.delays.add(x.offset, x.attempts, x.from.due)
			s.expiries.resume(x.offset)
		case hash != 0:
			s.enterLine(x.offset, x.attempts)
			s.expiries.resume(x.offset)
		default:
			s.backlog.requeue(x.offset, x.attempts)
			s.expiries.resume(x.offset)
		}
	}
	for _, hash := range hashes { // last, so that each group admits its messages in order
		s.admit(hash, s.groups.edit(hash))
	}
}

// removeSelected applies a Remove. The messages count as purged.
func (s *State) removeSelected(x *Selection, out []Effect) []Effect {
	offsets, refusal := s.selectMessages(x)
	if refusal.Kind != 0 {
		return append(out, refusal)
	}
	list := s.takeSelected(offsets, x.Groups)
	out = append(out, Effect{Kind: Purged, Count: uint64(len(list))})
	at := len(out)
	for _, m := range list {
		out = joinFreed(s.remove(m.offset, &s.counts.Purged, out), at)
	}
	return out
}

// beginSelected applies a BeginMove with a Selection.
func (s *State) beginSelected(c *Command) Effect {
	e, m := Effect{Kind: MoveBegun, Session: c.Session}, &s.moves
	m.parked.drop(func(p parkedMove) bool { return !p.hasMessages(&s.backlog) })
	if _, parked := m.parked.find(c.Move.Target); parked || len(m.holds) > 0 || len(m.messages) > 0 {
		return e
	}
	offsets, refusal := s.selectMessages(c.Selection)
	if refusal.Kind != 0 {
		return refusal
	}
	if list := s.takeSelected(offsets, c.Selection.Groups); len(list) > 0 {
		m.start(c.Move, c.Seq, list)
		m.selected = true
		e.Seq, e.Count = list[0].seq, uint64(len(list))
	}
	return e
}

// abortSelected applies an AbortMove to a move of selected messages.
func (s *State) abortSelected(c *Command) Effect {
	e := Effect{Kind: MoveEnded, Session: c.Session}
	if list := s.moves.messages; c.Seq == s.Moving() {
		s.moves.keep(nil)
		s.putBack(list)
		e.Count = uint64(len(list))
	}
	return e
}

// writePlaces adds one value with the place of each message, in the order of their offsets, if they were selected.
func (m *move) writePlaces(add addValue) {
	if !m.selected {
		return
	}
	var value []byte
	for _, x := range m.inOffsetOrder() {
		value = varint.AppendBool(varint.Append(value, x.from.due, uint64(x.from.dead)), x.from.blocked)
	}
	add(value)
}

func (r *Restorer) places(d *decoder) string {
	m := &r.s.moves.move
	if m.selected || len(m.messages) == 0 || m.messages[0].reason != 0 {
		return "they are repeated, or no such move is under way"
	}
	m.selected = true
	for i := range m.messages {
		x := &m.messages[i]
		due, dead, blocked := d.Uint(), d.Uint(), d.Bool()
		x.from = place{due, DeadReason(dead), blocked}
		grouped := r.s.groups.owner.has(x.offset)
		switch {
		case dead > uint64(DeadMaxLength) || due > timeMax+durationMax:
			return "one is out of range"
		case dead != 0 && (due != 0 || grouped || !x.from.dead.possibleAfter(x.attempts) || r.s.expiries.of(x.offset) != 0):
			return "a message cannot have been dead"
		case blocked && (!grouped || x.attempts > 0):
			return "a message cannot have been blocked"
		}
	}
	return ""
}
