package rabbitapi

import (
	"maps"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

// deletedMax is how many deleted queues a tally knows by name.
const deletedMax = 10_000

// passed counts the messages that have passed through one or more queues.
type passed struct{ published, delivered, acked uint64 }

// passedOf counts at least the deliveries that have ended. A replica that has started from a snapshot may report fewer.
func passedOf(c *status.QueueCounts) passed {
	return passed{c.In + c.Refused, max(c.Delivered, c.Accepted+c.Failed), c.Accepted}
}

func (p passed) plus(q passed) passed {
	return passed{p.published + q.published, p.delivered + q.delivered, p.acked + q.acked}
}

// since returns the increase of each counter. One that has fallen has none.
func (p passed) since(q passed) passed {
	return passed{
		p.published - min(p.published, q.published), p.delivered - min(p.delivered, q.delivered),
		p.acked - min(p.acked, q.acked),
	}
}

// tally keeps counters from falling when a queue gets a new leader or is deleted. Agents would take that for a reset.
// It knows what this node's polls have seen. The zero value is ready.
type tally struct {
	mu      sync.Mutex
	queues  map[uint64]*tallied // by uid, also of deleted queues; guarded by mu
	unnamed map[string]passed   // of the deleted queues beyond deletedMax, by virtual host; guarded by mu
}

type tallied struct {
	name, declaredIn string
	total            passed

	// Of the latest counts.
	at            time.Time
	term, refused uint64
	passed        passed
}

// add takes the counts of a queue, and returns its totals.
func (t *tally) add(q *control.Queue, c *status.QueueCounts) passed {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues == nil {
		t.queues, t.unnamed = make(map[uint64]*tallied), make(map[string]passed)
	}
	e := t.queues[c.UID]
	if e == nil {
		e = &tallied{name: q.Metadata.Name}
		t.queues[c.UID] = e
	}
	switch now := passedOf(c); {
	case c.Term > e.term:
		e.passed.published -= e.refused // each term counts its own refusals
		e.total, e.passed, e.refused = e.total.plus(now.since(e.passed)), now, c.Refused
	case c.Term == e.term: // concurrent requests can bring their counts out of order
		more := now.since(e.passed)
		e.total, e.passed, e.refused = e.total.plus(more), e.passed.plus(more), max(e.refused, c.Refused)
	}
	e.declaredIn, e.at, e.term = q.Spec.VirtualHost, c.At, max(e.term, c.Term)
	return e.total
}

// prune forgets the names of deleted queues if there are too many.
func (t *tally) prune(existing []control.Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queues) <= len(existing)+deletedMax {
		return
	}
	exists := make(map[uint64]bool, len(existing))
	for i := range existing {
		exists[existing[i].Metadata.UID] = true
	}
	for uid, e := range t.queues {
		if !exists[uid] && time.Since(e.at) > sampleAgeMax {
			host := placeOf(e.name, e.declaredIn).Host
			t.unnamed[host] = t.unnamed[host].plus(e.total)
			delete(t.queues, uid)
		}
	}
}

// byHost adds up the queues to which hostOf gives a virtual host. all adds those whose names are forgotten.
func (t *tally) byHost(all bool, hostOf func(name, declaredIn string) (string, bool)) map[string]passed {
	t.mu.Lock()
	defer t.mu.Unlock()
	sums := make(map[string]passed)
	if all {
		maps.Copy(sums, t.unnamed)
	}
	for _, e := range t.queues {
		if host, counts := hostOf(e.name, e.declaredIn); counts {
			sums[host] = sums[host].plus(e.total)
		}
	}
	return sums
}
