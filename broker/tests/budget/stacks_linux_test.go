//go:build full

package budgettest

import (
	"runtime"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// consumerBudget is for the stacks and the heap of an idle AMQP consumer on its queue's leader, in bytes. It includes
// the client library and the subscription on all three replicas.
const consumerBudget = 18 << 10

func TestIdleConsumerStaysWithinItsBudget(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	const consumers = 300
	virtual.Test(t, func(t *testing.T) {
		c, leader := start(t)
		ch := openChannel(c, leader)
		before := idleMemory()
		goroutinesBefore := runtime.NumGoroutine()
		for range consumers {
			_, err := ch.Consume(queue, "", false, false, false, false, nil)
			c.Check(err)
		}
		got := (idleMemory() - before) / consumers
		t.Logf("%d bytes", got)
		const ofLibrary = 1
		if n := (runtime.NumGoroutine()-goroutinesBefore)/consumers - ofLibrary; n > 0 {
			t.Errorf("a consumer has %d goroutines, and needs none", n)
		}
		if got <= 0 || got > consumerBudget {
			t.Errorf("a consumer has %d bytes, and its budget is %d", got, consumerBudget)
		}
	})
}

// idleMemory returns the bytes of the heap and of all stacks, once those have shrunk.
func idleMemory() int {
	time.Sleep(2 * time.Second)
	for range 4 { // each collection halves a stack at most once
		runtime.GC()
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return int(memory.StackInuse + memory.HeapAlloc)
}
