package queue

import (
	"slices"
	"sort"
)

// An epoch identifies the messages of one leader term. It is the term times EpochsPerTerm, plus the last digits of the
// wall time at its first message. The term alone would not do: a restored queue, or one whose directory is put back,
// uses terms again.

// EpochsPerTerm is the number by which an epoch is divided to get its term.
const EpochsPerTerm = 1_000_000

// Position is the place of a reader. Epoch is that of the message before Offset, or 0 if that is unknown.
type Position struct{ Offset, Epoch uint64 }

func (p Position) term() uint64 { return p.Epoch / EpochsPerTerm }

// epochs has the first offset of each epoch. Views and readers share the list, so it only grows at its end.
type epochs []Position

// add notes a new message.
func (e *epochs) add(offset, term uint64, wall int64) {
	if n := len(*e); n == 0 || (*e)[n-1].term() != term {
		*e = append(*e, Position{offset, term*EpochsPerTerm + uint64(wall)%EpochsPerTerm})
	}
}

// before returns the index of the epoch of the message before an offset, or -1.
func (e epochs) before(offset uint64) int {
	return sort.Search(len(e), func(i int) bool { return e[i].Offset >= offset }) - 1
}

func (e epochs) positionAt(offset uint64) Position {
	if i := e.before(offset); i >= 0 {
		return Position{offset, e[i].Epoch}
	}
	return Position{Offset: offset}
}

// PositionAt returns the position of a reader whose next message has an offset.
func (s *State) PositionAt(offset uint64) Position {
	if s.history == nil {
		return Position{Offset: offset}
	}
	return s.history.epochs.positionAt(offset)
}

// ValidUntil returns the offset up to which a reader at a position has seen the messages that the queue has now. It is
// below the position if messages were lost, whose offsets are used again.
func (s *State) ValidUntil(p Position) uint64 {
	until := min(p.Offset, s.backlog.next)
	switch {
	case s.history == nil || p.Epoch == 0:
		return until
	case marksEarlierQueue(p.Epoch):
		return min(until, s.history.origins.endOf(p.Epoch))
	}
	e := s.history.epochs
	i := slices.IndexFunc(e, func(start Position) bool { return start.term() >= p.term() && start.Epoch != p.Epoch })
	if i >= 0 {
		until = min(until, e[i].Offset)
	}
	if i := e.before(p.Offset); until == p.Offset && i >= 0 && e[i].Epoch != p.Epoch {
		return e[i].Offset
	}
	return until
}
