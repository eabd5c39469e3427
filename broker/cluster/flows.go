package cluster

import (
	"maps"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// flowCounter sums what has passed through queues while this node led them. It reads a queue's counts when a leadership
// begins or ends, and for each call of read. A message therefore costs nothing. The zero value is ready for use.
type flowCounter struct {
	mu   sync.Mutex
	last map[*engine.Queue]status.Flows // guarded by mu; the last reading of each queue that the node leads
	sum  status.Flows                   // guarded by mu; includes those readings
}

// read returns the flows since the node's start. They never decrease.
func (c *flowCounter) read() status.Flows {
	c.mu.Lock()
	led := slices.Collect(maps.Keys(c.last))
	c.mu.Unlock()
	for _, q := range led {
		c.update(q) // it locks for one queue at a time, because shards wait for the lock
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

// update adds what has passed through a queue since its last reading. It keeps a new reading if the node leads it.
func (c *flowCounter) update(q *engine.Queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, led := c.last[q]
	leads := q.Leadership().Local != nil
	if !led && !leads {
		return
	}
	now := flowsOf(q)
	if led {
		c.sum.Add(before, now)
	}
	if c.last == nil {
		c.last = make(map[*engine.Queue]status.Flows)
	}
	c.last[q] = now
	if !leads {
		delete(c.last, q)
	}
}

func flowsOf(q *engine.Queue) (f status.Flows) {
	q.Read(func(s *queue.State) {
		k := s.Counts()
		f = status.Flows{
			In: k.In, Accepted: k.Accepted, Rejected: k.Rejected, Purged: k.Purged, Released: k.Released,
			DeadLettered: k.DeadLettered, Redriven: k.Redriven, Expired: k.Expired, Exhausted: k.Exhausted,
			TimedOut: k.TimedOut, Dropped: k.Dropped, Streamed: k.Streamed, Repeats: s.Keys(0).Repeats,
		}
	})
	if q.KeepsHistory() {
		history, _, _ := q.History() // it is zero until the spec has reached the log
		f.Missed = history.Missed
	}
	return f
}

// counted returns a machine that counts the flows of its queue.
func (c *flowCounter) counted(m *engine.Machine) *countedMachine {
	return &countedMachine{m, func() { c.update(m.Queue()) }}
}

// countedMachine calls update after each change of its role.
type countedMachine struct {
	*engine.Machine
	update func()
}

// Role implements raftstore.Machine.
func (m *countedMachine) Role(r raftstore.Role, term raftstore.Term, leader raftstore.Leader) {
	m.Machine.Role(r, term, leader)
	m.update()
}
