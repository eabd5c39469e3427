package budgettest

import (
	"runtime"
	"testing"
	"time"

	"weida/internal/testbed/virtual"
)

// stackBudget is for the goroutines of an idle AMQP consumer, in the node and in the client library, in bytes. The
// runtime halves a stack only while less than a quarter of it is used, so a few more bytes in a frame can cost 8 KiB.
const stackBudget = 26 << 10

func TestIdleConsumerStaysWithinItsStackBudget(t *testing.T) {
	skipWithRaceDetector(t)
	const consumers = 300
	virtual.Test(t, func(t *testing.T) {
		c, leader := start(t)
		ch := openChannel(c, leader)
		before := idleStacks()
		for range consumers {
			_, err := ch.Consume(queue, "", false, false, false, false, nil)
			c.Check(err)
		}
		got := (idleStacks() - before) / consumers
		t.Logf("%d bytes of stacks", got)
		if got <= 0 || got > stackBudget {
			t.Errorf("a consumer has %d bytes of stacks, and its budget is %d", got, stackBudget)
		}
	})
}

// idleStacks returns the bytes of all stacks, once they have shrunk.
func idleStacks() int {
	time.Sleep(2 * time.Second)
	for range 4 { // each collection halves a stack at most once
		runtime.GC()
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return int(memory.StackInuse)
}
