//go:build full

package amqptest

import (
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// committed returns the highest commit index of a queue.
func (r rig) committed(queue string) (index uint64) {
	for _, n := range r.Nodes {
		for _, g := range n.Local().Groups {
			if g.Queue == queue {
				index = max(index, g.Committed)
			}
		}
	}
	return index
}

// An ack shares the entry of the next get or publish, through every node. An ack that nothing follows is stored too.
func TestAcksShareTheNextEntry(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const n = 50
		r := start(t, 3)
		for node := range r.Nodes {
			queue, ch := r.backlog(control.QueueSpec{Replicas: 3}, n), r.channel(r.connect(node))
			before := r.committed(queue)
			for i := range n {
				d := r.take(ch, queue, false, i)
				r.Check(d.Ack(false))
				time.Sleep(time.Microsecond) // the ack reaches the leader alone
			}
			r.awaitCounts(queue, 0, 0)
			// Goroutines interleave freely, so the shard sometimes takes the ack before the get.
			if entries := r.committed(queue) - before; entries > n*7/4 {
				t.Errorf("node %d: %d gets and acks took %d entries", node, n, entries)
			}
		}
	})
}
