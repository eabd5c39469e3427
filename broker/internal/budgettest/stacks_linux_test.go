package budgettest

import (
	"runtime"
	"testing"
	"time"

	"weida/internal/testbed/virtual"
)

// stackBudget is for the goroutines of an idle AMQP consumer, in the node and in the client library, in bytes. The
// runtime halves a stack only while less than a quarter of it is used, so a few more bytes in a frame can cost 8 KiB.
const stackBudget = 18 << 10

// consumerGoroutines are those of an idle AMQP consumer on its queue's leader. Each end of its stream has one.
const consumerGoroutines = 2

func TestIdleConsumerStaysWithinItsStackBudget(t *testing.T) {
	skipWithRaceDetector(t)
	const consumers = 300
	virtual.Test(t, func(t *testing.T) {
		c, leader := start(t)
		ch := openChannel(c, leader)
		before := idleStacks()
		goroutinesBefore := runtime.NumGoroutine()
		for range consumers {
			_, err := ch.Consume(queue, "", false, false, false, false, nil)
			c.Check(err)
		}
		got := (idleStacks() - before) / consumers
		t.Logf("%d bytes of stacks", got)
		const ofLibrary = 1
		if n := (runtime.NumGoroutine()-goroutinesBefore)/consumers - ofLibrary; n > consumerGoroutines {
			t.Errorf("a consumer has %d goroutines, and its budget is %d", n, consumerGoroutines)
		}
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
