package wal

import (
	"iter"

	"weida/segment"
)

// Reclaimable says what a snapshot of the present state, followed by Trim, would free.
type Reclaimable struct {
	Bytes int64 // an estimate, from the mean size of the bodies in each segment
	Live  int64 // bodies that stay
	// Active says that Bytes includes the segment that is appended to, which has to be left first: see Roll.
	Active bool
}

// rollBytesMin is the least that leaving the active segment early has to free. Its successor takes as much.
const rollBytesMin = firstBytes

// Reclaimable estimates what can be freed once the bodies in settled, which are still retained, are released. It
// follows the rule of compaction. Owner only.
func (l *Log) Reclaimable(settled iter.Seq[segment.BodyRef]) Reclaimable {
	var r Reclaimable
	gone := map[*seg]int64{}
	l.mu.Lock()
	for _, b := range l.large {
		if b.live > 0 {
			r.Live++
		}
	}
	for ref := range settled {
		if b := l.large[ref]; b != nil {
			r.Bytes += b.size
			r.Live--
		} else if s, err := l.holderLocked(ref); err == nil && s != nil {
			gone[s]++
		}
	}
	l.mu.Unlock()
	var total, live int64
	blocked := false
	for _, s := range l.segs {
		stay := max(s.live-gone[s], 0)
		r.Live += stay
		if blocked = blocked || s.pinned || s.flawed || l.stuck(s); blocked || s.end == segment.FirstBatch {
			continue
		}
		total += s.end
		if s.bodies > 0 {
			live += s.payload / s.bodies * min(stay+l.pendingCount(s), s.bodies)
		}
		if live*compactShare > total || s == l.cur && total-live < rollBytesMin {
			continue
		}
		r.Bytes += total - live
		r.Active = s == l.cur
		total, live = 0, 0
	}
	return r
}

// Roll makes the log go on in a new segment although the active one is not full, so that the active one can be sealed
// and dropped. Jobs do it, and Rolling tells when they are done. Appends do not wait for it. Owner only.
func (l *Log) Roll() {
	if l.cur == nil || l.cur.end == segment.FirstBatch {
		return
	}
	l.earlyRoll = earlyRoll{from: l.cur.file.Segment, create: true}
	l.stalled = false
	l.rollEarly()
}

// Rolling reports whether the segment that Roll was called for is not sealed yet. Owner only.
func (l *Log) Rolling() bool {
	n := l.earlyRoll.from
	return l.HasSegment(n, false) && !l.HasSegment(n, true)
}

// earlyRoll is a call of Roll.
type earlyRoll struct {
	from segment.Number // the segment to leave
	// create says that the next segment is still to be asked for. It is asked for once: on a full disk the attempts
	// would stand in the way of the trim that frees space.
	create bool
}

// rollEarly leaves the segment that Roll was called for as soon as the next one is ready.
func (l *Log) rollEarly() {
	if l.cur == nil || l.cur.file.Segment != l.earlyRoll.from {
		l.earlyRoll.create = false
		return
	}
	if len(l.ready) == 0 || l.closed || l.failure() != nil {
		return
	}
	l.earlyRoll.create = false
	if l.allocate(l.ready[0], l.reserved) != nil { // what Reserve promised has to hold in the next segment too
		l.earlyRoll = earlyRoll{}
		return
	}
	l.roll()
}

// VoidReplaced appends the truncation that voids the entries which a snapshot from a leader has replaced, if there are
// any. No segment is dropped before that record is flushed. The next append with entries writes it too, but an idle
// log has none. Errors as Append. Owner only.
func (l *Log) VoidReplaced() error {
	if !l.voidAll {
		return nil
	}
	return l.Append(&Append{voidAll: true})
}
