package broker

import (
	"time"

	"weida/broker/queue"
	"weida/raftstore"
)

// This file is the pace of assignments and deliveries, for consumers that have credit for more than they take.

const (
	// crammedFrom is how many deliveries may wait to be written to a consumer before further assignments wait for
	// crammedWait each time. They do not stop: another consumer of the queue may want them.
	crammedFrom = 2 * queue.AssignMax
	crammedWait = 20 * time.Millisecond
	// aheadFree is how many deliveries of a stream are free before it has settled any.
	aheadFree = 8
)

// goOn asks for the next assignments where one command did not make all of them. One is asked for at a time, and the
// next when it is durable: a subscription that takes all there is, and gives it back, must leave the shard to other
// queues, and whoever settles what it gets has more assigned by that.
func (q *nodeQueue) goOn(durable raftstore.Index) {
	if q.going.Load() && q.goingAt > 0 && q.goingAt <= durable {
		q.going.Store(false)
		q.goingAt = 0
	}
	// Before it serves, whoever is attached is of an earlier life and gone.
	if q.going.Load() || q.halted != nil || !q.reigns || !q.serves.Load() || !q.state.Behind() {
		return
	}
	q.going.Store(true)
	ask := func() {
		if err := q.insist([]queue.Command{queue.Continue()}); err != nil {
			q.going.Store(false) // nothing is assigned on a queue that takes no entries
		}
	}
	if q.crammed {
		q.crammed = false
		time.AfterFunc(crammedWait, ask)
		return
	}
	ask()
}

// chargeAhead makes a delivery cost what a look at its message does, on a stream that takes far more than it settles,
// and returns how long it has to wait. One that settles earns two for each, and is soon free whatever its credit.
func (c *consumer) chargeAhead(e *queue.Effect) time.Duration {
	if e.Kind != queue.Assigned {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ahead < aheadFree {
		c.ahead++
		return 0
	}
	return c.session.brake.charge(costOf([]queue.Message{{Length: e.Length, Large: e.Large}}))
}
