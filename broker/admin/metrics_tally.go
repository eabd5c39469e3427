package admin

import (
	"maps"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/lists"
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
// A queue is counted from the first scrape at which the node serves it. Its earlier flows may be from before a restart,
// or another node may have counted them. The same holds when it returns to the node in another term. A queue that was
// created since the previous scrape is counted from zero, unless another node is its planned leader.
type tally struct {
	node   string // the name of this node
	mu     sync.Mutex
	scrape uint64 // the number of the latest scrape
	since  uint64 // the registry's version at the previous scrape
	last   map[uint64]*reading
	pruned uint64 // the registry's version when the deleted queues were removed from last
	sum    flows
}

// reading is what the latest scrape that found a queue on this node has read.
type reading struct {
	flows
	term, scrape uint64
}

// add reads the queues that the node serves, and returns the current sums. It calls visit for each.
func (t *tally) add(n Node, reg *status.Registry, visit func(uid uint64, l status.Live)) (status.Sums, flows) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.scrape == 0 {
		t.since = reg.Version
		t.last = make(map[uint64]*reading)
	}
	t.beginNewQueues(reg)
	t.scrape++
	s := status.SumQueues(reg.Queues, func(yield func(uint64, status.Live) bool) {
		n.Served()(func(uid uint64, l status.Live) bool {
			visit(uid, l)
			t.count(uid, reading{flowsOf(l), l.Term, t.scrape})
			return yield(uid, l)
		})
	})
	if t.pruned != reg.Version {
		n.ReadState(func(state *control.State) {
			maps.DeleteFunc(t.last, func(uid uint64, _ *reading) bool { return state.QueueName(uid) == "" })
		})
		t.pruned = reg.Version
	}
	return s, t.sum
}

// beginNewQueues gives the queues that are counted from zero an empty reading at the previous scrape.
func (t *tally) beginNewQueues(reg *status.Registry) {
	self := lists.First(reg.Nodes, func(n control.Node) bool { return n.Metadata.Name == t.node })
	leadsElsewhere := func(r control.Replica) bool { return (r.Lead || r.Owner) && r.Number != self.Number() }
	for i := range reg.Queues {
		q := &reg.Queues[i]
		uid := q.Metadata.UID
		if uid > t.since && t.last[uid] == nil && !slices.ContainsFunc(q.Status.Placement, leadsElsewhere) {
			t.last[uid] = &reading{scrape: t.scrape}
		}
	}
	t.since = max(t.since, reg.Version)
}

func (t *tally) count(uid uint64, now reading) {
	before := t.last[uid]
	if before == nil {
		t.last[uid] = new(now)
		return
	}
	if before.scrape+1 == now.scrape || before.term == now.term {
		t.sum.add(before.flows, now.flows)
	}
	*before = now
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
