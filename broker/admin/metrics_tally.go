package admin

import (
	"cmp"
	"sync"

	"weida/broker/api/status"
)

// flows count the messages that passed through a queue.
type flows struct {
	in, accepted, rejected, purged, released, repeats             uint64
	deadLettered, redriven, expired, exhausted, timedOut, dropped uint64
	streamed, missed                                              uint64
}

func flowsOf(l status.Live) flows {
	var missed uint64
	if l.History != nil {
		missed = l.History.Missed
	}
	return flows{
		l.In, l.Accepted, l.Rejected, l.Purged, l.Released, l.Repeats,
		l.DeadLettered, l.Redriven, l.Expired, l.Exhausted, l.TimedOut, l.Dropped, l.Streamed, missed,
	}
}

// tally sums the flows of all queues so that the sums never decrease. A plain sum would drop when a queue is deleted,
// and Prometheus would take that for a counter reset.
//
// A queue that existed before the first scrape is counted from that scrape, because its earlier flows may be from
// before a restart. A later queue is counted from zero.
type tally struct {
	mu    sync.Mutex
	since uint64 // the registry's version at the first scrape; 0 before it
	last  map[uint64]flows
	sum   flows
}

// add reads all queues and returns the current sums. It calls visit for each queue that the node serves.
func (t *tally) add(n Node, reg *status.Registry, visit func(status.Live)) (status.Sums, flows) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.since = cmp.Or(t.since, reg.Version)
	last := make(map[uint64]flows, len(t.last))
	s := status.SumQueues(reg.Queues, func(uid uint64) (status.Live, bool) {
		before, seen := t.last[uid]
		l, ok := n.Live(uid)
		if !ok {
			if seen {
				last[uid] = before
			}
			return l, false
		}
		visit(l)
		now := flowsOf(l)
		if !seen && uid <= t.since {
			before = now
		}
		t.sum.add(before, now)
		last[uid] = now
		return l, true
	})
	t.last = last
	return s, t.sum
}

// add adds the increase from before to now. A count that decreased belongs to a log that lost its tail, and adds
// nothing.
func (f *flows) add(before, now flows) {
	from, to := before.counts(), now.counts()
	for i, sum := range f.counts() {
		*sum += max(*to[i], *from[i]) - *from[i]
	}
}

func (f *flows) counts() [14]*uint64 {
	return [...]*uint64{
		&f.in, &f.accepted, &f.rejected, &f.purged, &f.released, &f.repeats,
		&f.deadLettered, &f.redriven, &f.expired, &f.exhausted, &f.timedOut, &f.dropped, &f.streamed, &f.missed,
	}
}
