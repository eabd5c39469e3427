package queue

import "weida/internal/varint"

// HistoryOrigin says that a history is restored from the backup of an earlier queue.
type HistoryOrigin struct {
	UID uint64 // of that queue; above 0
	End uint64 // both queues have the same messages below this offset
}

// These epochs mark a position that was reached in an earlier queue. No message has them, because terms begin at 1.
const (
	epochOfOrigin = 1 // the queue of HistoryOrigin
	epochOfOther  = 2 // a queue that shares no message with this one
)

// HistoryOrigin returns the origin of a restored history, or the zero value.
func (s *State) HistoryOrigin() HistoryOrigin {
	if s.history == nil {
		return HistoryOrigin{}
	}
	return s.history.origin
}

// PositionFrom returns the position of a reader that has reached an offset in the earlier queue with a uid. restored
// reports whether this history is restored from that queue.
func (s *State) PositionFrom(uid, offset uint64) (_ Position, restored bool) {
	restored = s.history != nil && s.history.origin.UID == uid
	p := Position{offset, epochOfOther}
	if restored {
		p.Epoch = epochOfOrigin
	}
	if s.ValidUntil(p) == offset {
		return s.PositionAt(offset), restored
	}
	return p, restored
}

// setOrigin also bounds the time of the messages that were cut before the backup, which does not have that time.
func (s *State) setOrigin(origin HistoryOrigin) {
	h := s.history
	h.origin = HistoryOrigin{origin.UID, min(origin.End, s.backlog.next)}
	if h.first > 0 && h.cutWall == 0 {
		h.cutWall = s.clock.timeOfDay()
		if _, b, ok := h.oldest(); ok {
			h.cutWall = max(b.firstWall-1, 0)
		}
	}
}

func (o *HistoryOrigin) append(dst []byte) []byte { return varint.Append(dst, o.UID, o.End) }

func (h *history) hasOrigin() bool { return h != nil && h.origin.UID != 0 }

func (h *history) writeOrigin(add addValue) {
	if h.hasOrigin() {
		add(h.origin.append(nil))
	}
}

func (r *Restorer) historyOrigin(d *decoder) string {
	h, origin := r.s.history, HistoryOrigin{d.Uint(), d.Uint()}
	if h == nil || h.hasOrigin() || origin.UID == 0 || origin.End > r.s.backlog.next {
		return "it is repeated or out of range"
	}
	h.origin = origin
	return ""
}
