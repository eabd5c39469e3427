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
	// until is the Metadata.DrainUntil that was compared with the time of day, and peers is what that time rested on. Only
	// a further peer leads to another comparison, so that no step of the clocks ends the drain.
	until int64
	peers int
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
	if r.o.AgreedTime == nil && !end.applied {
		end.at = min(end.at, m.DrainUntil)
	} else if r.o.AgreedTime != nil {
		if now, peers := r.o.AgreedTime(); peers > end.peers || peers > 0 && end.until != m.DrainUntil {
			end.at, end.until, end.peers = min(end.at, r.now+m.DrainUntil-now), m.DrainUntil, peers
		}
	}
	r.drains[m.UID] = end
	return end.at - r.now
}

// drainMillis rounds up, so that no consumer is cut short.
func drainMillis(d Duration) int64 { return (int64(d) + 999_999) / 1_000_000 }
