//go:build full

package budgettest

import (
	"math"
	"testing"
	"time"

	"weida/fuzz/testbed/virtual"
)

// Only the network takes virtual time, so the duration of a method counts the round trips that it waits for in turn.
func TestTemporaryQueueStaysWithinItsBudgetOfRoundTrips(t *testing.T) {
	// The budgets are for a node that does not lead the control group. They include the client's own round trip.
	const declareBudget, cancelBudget = 5, 5
	roundTrips := func(since time.Time) int { return int(time.Since(since) / (2 * virtual.Latency)) }
	virtual.Test(t, func(t *testing.T) {
		c, _ := start(t)
		for node := range c.Nodes {
			ch := openChannel(c, node)
			declare, cancel := math.MaxInt, math.MaxInt
			for range batches {
				began := time.Now()
				q, err := ch.QueueDeclare("", false, true, true, false, nil)
				c.Check(err)
				declare = min(declare, roundTrips(began))
				_, err = ch.Consume(q.Name, "replies", true, false, false, false, nil)
				c.Check(err)
				began = time.Now()
				c.Check(ch.Cancel("replies", false))
				cancel = min(cancel, roundTrips(began))
				time.Sleep(10 * pause) // the deletion ends
			}
			t.Logf("node %d: %d round trips to declare, and %d to cancel", node, declare, cancel)
			if declare == 0 || declare > declareBudget || cancel > cancelBudget {
				t.Errorf("the budgets are %d and %d", declareBudget, cancelBudget)
			}
		}
	})
}
