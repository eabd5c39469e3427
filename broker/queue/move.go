package queue

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// MoveMax limits the messages of one move.
const MoveMax = 256

// The starts of the producer ids of all moves, and of those with MoveStamp.Overflow or MoveStamp.Due.
const (
	moverPrefix    = "weida-mover/"
	overflowPrefix = moverPrefix + "overflow/"
	duePrefix      = moverPrefix + "due/"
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

// These parts come before the uid in the producer id of a move with MoveStamp.Restored or MoveStamp.Routed.
const restoredPart, routedPart = "restored/", "routed/"

// IsRoutedMover reports whether a producer id is that of a move with MoveStamp.Routed.
func IsRoutedMover(id string) bool { return IsMover(id) && strings.Contains(id, routedPart) }

// IsRestoredMover reports whether a producer id is that of a move with MoveStamp.Restored.
func IsRestoredMover(id string) bool { return IsMover(id) && strings.Contains(id, restoredPart) }

func isDueMover(id string) bool { return strings.HasPrefix(id, duePrefix) }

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
	Selected bool // an operator has selected the messages; Redrive is set too
}

// MovedMessage is a message of a move.
type MovedMessage struct {
	Message
	// TargetSeq is the sequence with which it is published to the target. Only Discard leaves gaps between them.
	TargetSeq uint64
}

// moves has the move under way, and what decides the next one.
type moves struct {
	move
	parked parkedMoves
	deaths deathOrder
	holds  holds
}

// move is the move under way.
type move struct {
	lastSeq  uint64 // the highest sequence given out
	target   uint64
	stamp    MoveStamp
	messages []moved // none if no move is under way; the elements are never changed, because views share them
	shuffled bool    // their offsets do not rise; see deathorder.go and sortByPlace
	selected bool    // see selection.go
}

// moved is a message of the move under way.
type moved struct {
	offset, seq, attempts uint64
	reason                DeadReason // 0 in a redrive
	from                  place      // of a selected message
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

// start starts a move of messages. Their sequences are at least seq.
func (m *move) start(req *MoveRequest, seq uint64, messages []moved) {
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
func (s *State) Moving() uint64 { return s.moves.firstSeq() }

func (m *move) firstSeq() uint64 {
	if len(m.messages) == 0 {
		return 0
	}
	return m.messages[0].seq
}

// CanMove reports whether a BeginMove without offsets would start a move.
func (s *State) CanMove() bool {
	return s.Moving() == 0 && s.backlog.dead.len > 0 && s.policy.DeadLetter
}

// LacksDeadLetterQueue reports whether dead messages wait although the policy no longer has a dead-letter queue.
func (s *State) LacksDeadLetterQueue() bool { return s.backlog.dead.len > 0 && !s.policy.DeadLetter }

// Move returns the move under way.
func (s *State) Move() (m Move, ok bool) {
	list := s.moves.messages
	if len(list) == 0 {
		return Move{}, false
	}
	m = Move{
		s.moves.target, list[0].seq, list[0].reason == 0, make([]MovedMessage, len(list)), s.moves.stamp,
		s.moves.selected,
	}
	for i, x := range list {
		stored, _ := s.backlog.present.get(x.offset)
		m.Messages[i] = MovedMessage{s.describe(x.offset, stored), x.seq}
		m.Messages[i].Due = x.from.due
		if s.backlog.schedule.moving.has(x.offset) { // the estimate for a time of day varies
			m.Messages[i].Scheduled = new(int64(x.from.due))
		}
	}
	return m, true
}

// firstDead returns the offsets of the first MoveMax dead messages.
func (m *moves) firstDead(dead *column) (offsets []uint64) {
	m.eachDead(dead, func(offset, _ uint64) bool {
		offsets = append(offsets, offset)
		return len(offsets) < MoveMax
	})
	return offsets
}

func (s *State) beginMove(c *Command) (e Effect) {
	if c.Selection != nil {
		e = s.beginSelected(c)
	} else {
		e = s.moves.begin(c, s.CanMove(), &s.backlog, &s.expiries)
	}
	if e.Kind == MoveBegun && e.Count > 0 {
		s.sortByPlace()
	}
	return e
}

func (s *State) abortMove(c *Command) Effect {
	if s.moves.selected {
		return s.abortSelected(c)
	}
	return s.moves.abort(c, &s.backlog, &s.expiries)
}

// begin applies a BeginMove without a Selection. canMove is State.CanMove.
func (m *moves) begin(c *Command, canMove bool, b *backlog, expiries *expiries) Effect {
	e := Effect{Kind: MoveBegun, Session: c.Session}
	var list []moved
	m.parked.drop(func(p parkedMove) bool { return !p.hasMessages(b) })
	switch parked, isParked := m.parked.find(c.Move.Target); {
	case len(m.holds) > 0:
	case isParked: // new sequences would make the target forget those of the parked move
		if c.Move.Dead && canMove {
			m.resume(m.parked[parked], &b.dead)
			e.Seq, e.Count = m.firstSeq(), uint64(len(m.messages))
		}
	case c.Move.Dead:
		if canMove {
			list = b.takeDead(m.deaths.sorted(c.Move.Offsets))
		}
	case len(c.Move.Offsets) > 0 && len(m.messages) == 0:
		list = b.takeForRedrive(c.Move.Offsets)
		for _, x := range list {
			expiries.pause(x.offset)
		}
	case canMove:
		list = b.takeDead(m.firstDead(&b.dead))
	}
	if len(list) > 0 {
		m.start(c.Move, c.Seq, list)
		e.Seq, e.Count = list[0].seq, uint64(len(list))
	}
	return e
}

// endMove takes the first messages out of the move, or all. The target has confirmed them.
func (s *State) endMove(c *Command, out []Effect) []Effect {
	e := Effect{Kind: MoveEnded, Session: c.Session}
	if c.Seq != s.Moving() || s.MovesHeld() {
		return append(out, e)
	}
	list := s.moves.messages
	if e.Count = uint64(len(list)); c.Limit != 0 {
		e.Count = min(e.Count, c.Limit)
	}
	out = append(out, e)
	for _, x := range list[:e.Count] {
		switch {
		case x.reason == 0:
			out = s.remove(x.offset, &s.counts.Redriven, out)
		case s.moves.stamp.Keep:
			s.backlog.dead.put(x.offset, packDead(x.attempts, x.reason))
			s.backlog.copies.add(s.moves.target, x.offset)
		default:
			out = s.remove(x.offset, &s.counts.DeadLettered, out)
		}
	}
	s.moves.keep(list[e.Count:])
	return out
}

// abort puts the messages of the move back. Their sequences are not used again.
func (m *move) abort(c *Command, b *backlog, expiries *expiries) Effect {
	e := Effect{Kind: MoveEnded, Session: c.Session}
	if c.Seq != m.firstSeq() {
		return e
	}
	for _, x := range m.messages {
		if x.reason == 0 {
			expiries.resume(x.offset)
			b.requeue(x.offset, x.attempts)
		} else {
			b.dead.put(x.offset, packDead(x.attempts, x.reason))
		}
		e.Count++
	}
	m.keep(nil)
	return e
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
	switch m := &r.s.moves.move; {
	case !ok || seq <= r.value:
		return outOfOrder
	case seq > m.lastSeq:
		return "the sequence was never given"
	case len(m.messages) > 0 && (m.messages[0].reason == 0) != (reason == 0):
		return "some are dead and some are redriven"
	}
	cause := r.refusePlace(offset)
	r.value, r.s.moves.messages = seq, append(r.s.moves.messages, moved{offset, seq, attempts, reason, place{}})
	return cause
}
