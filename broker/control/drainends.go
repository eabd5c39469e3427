package control

import (
	"cmp"
	"maps"
	"math"
)

// drainEnds holds when the drain of each queue that is being deleted ends on this node's clock, by uid.
//
// Metadata.DrainUntil is on the clock of another node. A drain therefore lasts for its whole length from the moment at
// which this node first works on it. Only Options.AgreedTime ends it sooner, as after a restart.
type drainEnds map[uint64]drainEnd

type drainEnd struct {
	length  int64 // the shortest one that was asked for, in milliseconds
	at      int64
	applied bool // this reconciler has seen the request
}

// limited returns the end of a drain that has at most length left.
func (d drainEnds) limited(uid uint64, length int64) drainEnd {
	end, known := d[uid]
	if !known {
		return drainEnd{length: length, at: math.MaxInt64}
	}
	end.length = min(end.length, length)
	return end
}

// noteDeletion keeps the drain ends in line with an applied entry. A repeated request counts from now, even if its time
// leaves DrainUntil as it is.
func (r *loop) noteDeletion(c Command, res Result) {
	if res.Queue == nil || res.Err != nil {
		return
	}
	switch m, uid := c.Mutation, res.Queue.Metadata.UID; {
	case res.Removed:
		delete(r.drains, uid)
	case m != nil && m.Verb == Delete && (m.Drain != nil || res.Changed):
		end := r.drains.limited(uid, drainMillis(*cmp.Or(m.Drain, &res.Queue.Spec.DrainDeadline)))
		end.applied = true
		r.drains[uid] = end
		r.restart(uid)
	}
}

// retain forgets the queues that a state does not have.
func (d drainEnds) retain(s *State) {
	maps.DeleteFunc(d, func(uid uint64, _ drainEnd) bool {
		_, exists := s.names[uid]
		return !exists
	})
}

// drainLeft returns the milliseconds until the drain of a queue ends. The result is negative after that.
func (r *loop) drainLeft(m *Metadata) int64 {
	end := r.drains.limited(m.UID, m.DrainUntil-m.DeletionTimestamp)
	end.at = min(end.at, r.now+end.length)
	r.drains[m.UID] = end
	now, trusted := r.now, !end.applied
	if r.o.AgreedTime != nil {
		now, trusted = r.o.AgreedTime()
	}
	if trusted {
		return min(end.at-r.now, m.DrainUntil-now)
	}
	return end.at - r.now
}

// drainMillis rounds up, so that no consumer is cut short.
func drainMillis(d Duration) int64 { return (int64(d) + 999_999) / 1_000_000 }
