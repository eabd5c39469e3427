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
	// restarted says that the queue was paused during the drain, so Metadata.DrainUntil no longer applies.
	restarted bool
}

// The consumers of a paused queue cannot drain it. Its drain lasts for its whole length again from the end of the
// pause. The queue's leader tells the other nodes with these conditions.
var (
	drainPaused = Condition{
		CondRemoval, "Paused", "it takes no new messages, and its drain deadline has stopped because it is paused; " +
			"`weida resume` lets consumers drain it, and a deletion with a drain deadline of 0s deletes its messages",
	}
	drainResumed = Condition{
		CondRemoval, "Resumed", "it takes no new messages; its drain deadline began again at the end of its pause",
	}
)

// drainCondition returns the condition that says how a queue is being drained.
func drainCondition(st *Status) Condition {
	for _, c := range []Condition{drainPaused, drainResumed} {
		if len(st.Conditions) > 0 && st.Conditions[0].Reason == c.Reason {
			return c
		}
	}
	return draining
}

// restart makes a drain that this node works on last for its whole length again.
func (d drainEnds) restart(uid uint64) {
	end := d[uid]
	end.at, end.restarted = math.MaxInt64, true
	d[uid] = end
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
func (r *loop) drainLeft(q *Queue) int64 {
	m, how := &q.Metadata, drainCondition(&q.Status)
	end := r.drains.limited(m.UID, m.DrainUntil-m.DeletionTimestamp)
	if how == drainPaused || how == drainResumed && !end.restarted {
		end.at = math.MaxInt64
	}
	end.at, end.restarted = min(end.at, r.now+end.length), end.restarted || how != draining
	switch {
	case end.restarted:
	case r.o.AgreedTime == nil && !end.applied:
		end.at = min(end.at, m.DrainUntil)
	case r.o.AgreedTime != nil:
		if now, peers := r.o.AgreedTime(); peers > end.peers || peers > 0 && end.until != m.DrainUntil {
			end.at, end.until, end.peers = min(end.at, r.now+m.DrainUntil-now), m.DrainUntil, peers
		}
	}
	r.drains[m.UID] = end
	return end.at - r.now
}

// drainMillis rounds up, so that no consumer is cut short.
func drainMillis(d Duration) int64 { return (int64(d) + 999_999) / 1_000_000 }
