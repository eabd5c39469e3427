package queue

import (
	"cmp"
	"slices"

	"weida/internal/varint"
)

// HistoryOrigin says that a history has messages of an earlier queue, through one restore or several.
type HistoryOrigin struct {
	UID        uint64   // of that queue; above 0
	End        uint64   // both queues have the same messages below this offset
	Generation uint64   // the number of restores that had led to that queue
	Epochs     []uint64 // the latest of that queue; they tell it from a queue of another cluster with the same uid
}

const (
	originsMax      = 256 // a history forgets the oldest origins beyond this number
	originEpochsMax = 64
)

// These epochs mark a position that was reached in an earlier queue. No message has them, because terms begin at 1.
const (
	epochOfOther  = 1 // a queue that shares no message with this one
	epochOfOrigin = 2 // plus the generation of a HistoryOrigin, which later restores do not change
)

// Valid reports whether a command can carry the origin.
func (o *HistoryOrigin) Valid() bool {
	return o.UID != 0 && o.Generation < EpochsPerTerm-epochOfOrigin && len(o.Epochs) <= originEpochsMax
}

// origins are the origins of a history, in order of generation. Views share the list, so a change copies it.
type origins []HistoryOrigin

func (list origins) find(generation uint64) (int, bool) {
	return slices.BinarySearchFunc(list, generation, func(o HistoryOrigin, generation uint64) int {
		return cmp.Compare(o.Generation, generation)
	})
}

// with returns a list that has an origin in place of any other of its generation.
func (list origins) with(o HistoryOrigin) origins {
	i, found := list.find(o.Generation)
	after := list[i:]
	if found {
		after = after[1:]
	}
	changed := slices.Concat(list[:i], origins{o}, after)
	return changed[max(len(changed)-originsMax, 0):]
}

// endOf returns the offset below which a position with a marking epoch is valid.
func (list origins) endOf(epoch uint64) uint64 {
	i, found := list.find(epoch - epochOfOrigin)
	if epoch == epochOfOther || !found {
		return 0
	}
	return list[i].End
}

// ofCursor returns the origin that has given out a cursor, or nil. If the epoch does not tell origins with the same uid
// apart, it returns the oldest. That one shares the fewest messages, so the reader skips none.
func (list origins) ofCursor(uid, epoch uint64) (oldest *HistoryOrigin) {
	for i := range list {
		switch o := &list[i]; {
		case o.UID != uid:
		case slices.Contains(o.Epochs, epoch):
			return o
		case oldest == nil:
			oldest = o
		}
	}
	return oldest
}

func marksEarlierQueue(epoch uint64) bool { return epoch != 0 && epoch < EpochsPerTerm }

// HistoryOrigin returns the queue from whose backup the history is restored, or the zero value.
func (s *State) HistoryOrigin() HistoryOrigin {
	if !s.history.hasOrigin() {
		return HistoryOrigin{}
	}
	return s.history.origins[len(s.history.origins)-1]
}

// OriginsOfBackup returns the origins of a history that is restored from a backup of this one, oldest first. The last
// is this queue, which has the uid. The list is empty if the queue keeps no history.
func (s *State) OriginsOfBackup(uid uint64) []HistoryOrigin {
	h := s.history
	if h == nil {
		return nil
	}
	own := HistoryOrigin{UID: uid, End: s.backlog.next}
	if h.hasOrigin() {
		own.Generation = s.HistoryOrigin().Generation + 1
	}
	for _, start := range h.epochs[max(len(h.epochs)-originEpochsMax, 0):] {
		own.Epochs = append(own.Epochs, start.Epoch)
	}
	return h.origins.with(own)
}

// PositionFrom converts the position of a reader in the earlier queue with a uid. restored reports whether that queue
// is an origin of this history.
func (s *State) PositionFrom(uid uint64, earlier Position) (_ Position, restored bool) {
	var origin *HistoryOrigin
	if s.history != nil {
		origin = s.history.origins.ofCursor(uid, earlier.Epoch)
	}
	p := earlier
	switch {
	case origin == nil:
		p.Epoch = epochOfOther
	case !marksEarlierQueue(p.Epoch):
		p.Epoch = epochOfOrigin + origin.Generation
	}
	if s.ValidUntil(p) == p.Offset {
		p = s.PositionAt(p.Offset)
	}
	return p, origin != nil
}

// setOrigin also bounds the time of the messages that were cut before the backup, which does not have that time.
func (s *State) setOrigin(origin HistoryOrigin) {
	h := s.history
	origin.End = min(origin.End, s.backlog.next)
	h.origins = h.origins.with(origin)
	if h.first > 0 && h.cutWall == 0 {
		h.cutWall = s.clock.timeOfDay()
		if _, b, ok := h.oldest(); ok {
			h.cutWall = max(b.firstWall-1, 0)
		}
	}
}

func (o *HistoryOrigin) append(dst []byte) []byte {
	return varint.Append(varint.Append(dst, o.UID, o.End, o.Generation, uint64(len(o.Epochs))), o.Epochs...)
}

// decodeOrigin reads at most one epoch more than Valid allows.
func decodeOrigin(d *decoder) HistoryOrigin {
	o := HistoryOrigin{UID: d.Uint(), End: d.Uint(), Generation: d.Uint()}
	for range min(d.Uint(), originEpochsMax+1) {
		o.Epochs = append(o.Epochs, d.Uint())
	}
	return o
}

func (h *history) hasOrigin() bool { return h != nil && len(h.origins) > 0 }

func (h *history) writeOrigins(add addValue) {
	if h == nil {
		return
	}
	for i := range h.origins {
		more := add(h.origins[i].append(nil))
		if !more {
			return
		}
	}
}

func (r *Restorer) historyOrigin(d *decoder) string {
	h, origin := r.s.history, decodeOrigin(d)
	if h == nil || !origin.Valid() || origin.End > r.s.backlog.next {
		return "it is out of range"
	}
	i, _ := h.origins.find(origin.Generation)
	if i < len(h.origins) || i == originsMax {
		return "they are out of order or too many"
	}
	h.origins = append(h.origins, origin)
	return ""
}
