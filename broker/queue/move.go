package queue

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// MoveMax limits the messages of one move.
const MoveMax = 256

// The starts of the producer ids of all moves, and of those with MoveStamp.Overflow.
const (
	moverPrefix    = "weida-mover/"
	overflowPrefix = moverPrefix + "overflow/"
)

// MoverID returns the producer id with which the messages of the queue with a uid are moved.
func MoverID(source uint64) string { return moverPrefix + strconv.FormatUint(source, 10) }

// IsMover reports whether a producer id is reserved for moves. Such a producer is never ended for being idle.
func IsMover(id string) bool { return strings.HasPrefix(id, moverPrefix) }

// OverflowMoverID is MoverID for a move that may exceed the limits of its target while that has dead messages. Full
// queues that wait for each other's room could not go on otherwise. The mover bounds the excess.
func OverflowMoverID(source uint64) string { return overflowPrefix + strconv.FormatUint(source, 10) }

// IsOverflowMover reports whether a producer id is one of OverflowMoverID.
func IsOverflowMover(id string) bool { return strings.HasPrefix(id, overflowPrefix) }

// MoveRequest says what BeginMove moves.
type MoveRequest struct {
	Target uint64 // the uid of the queue that gets the messages
	// Offsets are the messages to redrive. Those that are not ready are left out. Without offsets, the move takes the
	// dead messages. Either way it takes the first MoveMax, by offset or in the order of their deaths.
	Offsets []uint64
	// Dead says that Offsets are the dead messages to move. Those that are not dead are left out.
	Dead  bool
	Stamp MoveStamp
}

// Move is the move under way. A command changes it only by ending its first messages, or all.
type Move struct {
	Target   uint64
	Seq      uint64 // the first sequence; it names the move in EndMove and AbortMove
	Redrive  bool
	Messages []MovedMessage // in order of sequence
	Stamp    MoveStamp
}

// MovedMessage is a message of a move.
type MovedMessage struct {
	Message
	// TargetSeq is the sequence with which it is published to the target. Only Discard leaves gaps between them.
	TargetSeq uint64
}

// move is the state of moves.
type move struct {
	lastSeq  uint64 // the highest sequence given out
	target   uint64
	stamp    MoveStamp
	messages []moved // none if no move is under way; the elements are never changed, because views share them
	shuffled bool    // their offsets do not rise; see deathorder.go
}

// moved is a message of the move under way.
type moved struct {
	offset, seq, attempts uint64
	reason                DeadReason // 0 in a redrive
}

func (m *move) find(offset uint64) (int, bool) {
	if m.shuffled {
		i := slices.IndexFunc(m.messages, func(x moved) bool { return x.offset == offset })
		return i, i >= 0
	}
	return slices.BinarySearchFunc(m.messages, moved{offset: offset}, compareOffsets)
}

func compareOffsets(a, b moved) int { return cmp.Compare(a.offset, b.offset) }

func (m *move) inOffsetOrder() []moved {
	if !m.shuffled {
		return m.messages
	}
	return slices.SortedFunc(slices.Values(m.messages), compareOffsets)
}

// begin starts a move of messages. Their sequences are at least seq.
func (m *move) begin(req *MoveRequest, seq uint64, messages []moved) {
	seq = min(max(m.lastSeq+1, seq), seqMax+1)
	for i := range messages {
		messages[i].seq = seq + uint64(i)
	}
	*m = move{lastSeq: messages[len(messages)-1].seq, target: req.Target, stamp: req.Stamp}
	m.keep(messages)
}

// keep replaces the messages of the move. Without any, the move is over.
func (m *move) keep(messages []moved) {
	m.messages, m.shuffled = messages, !slices.IsSortedFunc(messages, compareOffsets)
	if len(messages) == 0 {
		*m = move{lastSeq: m.lastSeq}
	}
}

// Moving returns the first sequence of the move under way, or 0.
func (s *State) Moving() uint64 {
	if len(s.move.messages) == 0 {
		return 0
	}
	return s.move.messages[0].seq
}

// CanMove reports whether a BeginMove without offsets would start a move.
func (s *State) CanMove() bool {
	return s.Moving() == 0 && s.backlog.dead.len > 0 && s.policy.DeadLetter
}

// LacksDeadLetterQueue reports whether dead messages wait although the policy no longer has a dead-letter queue.
func (s *State) LacksDeadLetterQueue() bool { return s.backlog.dead.len > 0 && !s.policy.DeadLetter }

// Move returns the move under way.
func (s *State) Move() (m Move, ok bool) {
	list := s.move.messages
	if len(list) == 0 {
		return Move{}, false
	}
	m = Move{s.move.target, list[0].seq, list[0].reason == 0, make([]MovedMessage, len(list)), s.move.stamp}
	for i, x := range list {
		stored, _ := s.backlog.present.get(x.offset)
		m.Messages[i] = MovedMessage{s.describe(x.offset, stored), x.seq}
	}
	return m, true
}

// firstDead returns the offsets of the first MoveMax dead messages.
func (s *State) firstDead() (offsets []uint64) {
	s.eachDead(func(offset, _ uint64) bool {
		offsets = append(offsets, offset)
		return len(offsets) < MoveMax
	})
	return offsets
}

func (s *State) beginMove(c *Command, out []Effect) []Effect {
	e := Effect{Kind: MoveBegun, Session: c.Session}
	var list []moved
	s.forgetEmptyParked()
	switch {
	case s.MovesHeld():
	case s.Parked(c.Move.Target): // new sequences would make the target forget those of the parked move
		if c.Move.Dead && s.CanMove() {
			s.resumeMove(c.Move.Target)
			e.Seq, e.Count = s.Moving(), uint64(len(s.move.messages))
		}
	case c.Move.Dead:
		if s.CanMove() {
			list = s.backlog.takeDead(s.deaths.sorted(c.Move.Offsets))
		}
	case len(c.Move.Offsets) > 0 && s.Moving() == 0:
		list = s.backlog.takeForRedrive(c.Move.Offsets)
		for _, x := range list {
			s.expiries.pause(x.offset)
		}
	case s.CanMove():
		list = s.backlog.takeDead(s.firstDead())
	}
	if len(list) > 0 {
		s.move.begin(c.Move, c.Seq, list)
		e.Seq, e.Count = list[0].seq, uint64(len(list))
	}
	return append(out, e)
}

// endMove takes the first messages out of the move, or all. The target has confirmed them.
func (s *State) endMove(c *Command, out []Effect) []Effect {
	e := Effect{Kind: MoveEnded, Session: c.Session}
	if c.Seq != s.Moving() || s.MovesHeld() {
		return append(out, e)
	}
	list := s.move.messages
	if e.Count = uint64(len(list)); c.Limit != 0 {
		e.Count = min(e.Count, c.Limit)
	}
	out = append(out, e)
	for _, x := range list[:e.Count] {
		switch {
		case x.reason == 0:
			s.counts.Redriven++
		case s.move.stamp.Keep:
			s.backlog.dead.put(x.offset, packDead(x.attempts, x.reason))
			s.backlog.copies.add(s.move.target, x.offset)
			continue
		default:
			s.counts.DeadLettered++
		}
		out = append(out, freed(s.remove(x.offset)))
	}
	s.move.keep(list[e.Count:])
	return out
}

// abortMove puts the messages of the move back. Their sequences are not used again.
func (s *State) abortMove(c *Command, out []Effect) []Effect {
	e := Effect{Kind: MoveEnded, Session: c.Session}
	if c.Seq != s.Moving() {
		return append(out, e)
	}
	for _, x := range s.move.messages {
		if x.reason == 0 {
			s.expiries.resume(x.offset)
			s.backlog.requeue(x.offset, x.attempts)
		} else {
			s.backlog.dead.put(x.offset, packDead(x.attempts, x.reason))
		}
		e.Count++
	}
	s.move.keep(nil)
	return append(out, e)
}

func (w *pieces) move(m *move) {
	w.numbers(uint64(len(m.messages)))
	last := uint64(0)
	for i, x := range m.inOffsetOrder() {
		w.numbers(x.offset-last, m.messages[i].seq, packDead(x.attempts, x.reason))
		last = x.offset
	}
}

func (r *Restorer) moved(d *decoder) string {
	gap, seq, v := d.Uint(), d.Uint(), d.Uint()
	if d.Err != nil {
		return ""
	}
	offset, ok := r.nextKey(gap)
	attempts, reason := unpackDead(v)
	switch m := &r.s.move; {
	case !ok || seq <= r.value:
		return outOfOrder
	case seq > m.lastSeq:
		return "the sequence was never given"
	case len(m.messages) > 0 && (m.messages[0].reason == 0) != (reason == 0):
		return "some are dead and some are redriven"
	}
	cause := r.refusePlace(offset)
	r.value, r.s.move.messages = seq, append(r.s.move.messages, moved{offset, seq, attempts, reason})
	return cause
}
