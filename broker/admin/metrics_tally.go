package admin

import (
	"maps"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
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
	mu     sync.Mutex
	since  uint64 // the registry's version at the first scrape; 0 before it
	last   map[uint64]flows
	pruned uint64 // the registry's version when the deleted queues were removed from last
	sum    flows
}

// add reads the queues that the node serves, and returns the current sums. It calls visit for each.
func (t *tally) add(n Node, reg *status.Registry, visit func(uid uint64, l status.Live)) (status.Sums, flows) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.since == 0 {
		t.since = reg.Version
		t.last = make(map[uint64]flows)
	}
	s := status.SumQueues(reg.Queues, func(yield func(uint64, status.Live) bool) {
		n.Served()(func(uid uint64, l status.Live) bool {
			visit(uid, l)
			t.count(uid, flowsOf(l))
			return yield(uid, l)
		})
	})
	if t.pruned != reg.Version {
		n.ReadState(func(state *control.State) {
			maps.DeleteFunc(t.last, func(uid uint64, _ flows) bool { return state.QueueName(uid) == "" })
		})
		t.pruned = reg.Version
	}
	return s, t.sum
}

func (t *tally) count(uid uint64, now flows) {
	before, seen := t.last[uid]
	if !seen && uid <= t.since {
		before = now
	}
	if !seen || now != before {
		t.sum.add(before, now)
		t.last[uid] = now
	}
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
