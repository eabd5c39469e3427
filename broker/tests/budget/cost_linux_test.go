//go:build full

package budgettest

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// cost is what three nodes and their client spend together. Its elements are in the order of costNames.
type cost [4]float64

var costNames = [...]string{"allocations", "log entries", "packets between nodes", "write calls"}

// budgets are for a message of 256 bytes that travels alone, through the leader of a queue with three flushed replicas.
// Lower a budget when a change saves something. `go test -v` prints the costs.
var budgets = []struct {
	name                 string
	connect              func(c *inprocess.Cluster, node int, consumes bool) (passOne func())
	publish, withConsume cost
}{
	{"native", connectNative, cost{298, 1, 7.8, 3.3}, cost{595, 2, 12, 6.2}},
	{"AMQP", connectAMQP, cost{345, 1, 7.8, 3.3}, cost{575, 1.6, 10, 4.8}},
	{"HTTP", connectHTTP, cost{460, 1, 7.8, 3.3}, cost{1895, 4, 21, 12.2}},
}

const (
	queue = "q"
	// The cost is the least of several batches. That leaves out the start, and periodic work such as a collection.
	batches, batchMessages = 10, 25
	// pause lets the work of one message end before the next begins.
	pause = 4 * virtual.Latency
)

func TestMessageStaysWithinItsBudget(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	// With one CPU, goroutines run in nearly the same order on every machine.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, path := range budgets {
		for i, budget := range []cost{path.publish, path.withConsume} {
			consumes := i == 1
			t.Run(fmt.Sprint(path.name, ",consumer=", consumes), func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					c, leader := start(t)
					for k, got := range measure(c, leader, path.connect(c, leader, consumes)) {
						t.Logf("%.2f %s", got, costNames[k])
						if got == 0 || got > budget[k] {
							t.Errorf("a message costs %.2f %s, and its budget is %v", got, costNames[k], budget[k])
						}
					}
				})
			})
		}
	}
}

func start(t *testing.T) (c *inprocess.Cluster, leader int) {
	c = inprocess.Start(t, 3, inprocess.AdminPort, func(o *broker.Config) {
		o.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true, Declare: "admin"}
		o.AdminMessages = true
	})
	c.MakeQueue(queue, control.QueueSpec{Replicas: 3})
	time.Sleep(10 * time.Second) // the cluster raises its version, and the queue gets its planned leader
	return c, slices.IndexFunc(c.Nodes, func(n *broker.Node) bool {
		_, leads := replicaOn(n)
		return leads
	})
}

func replicaOn(n *broker.Node) (committed uint64, leads bool) {
	for _, g := range n.Local().Groups {
		if g.Queue == queue {
			return g.Committed, g.Role == "leader"
		}
	}
	return 0, false
}

// measure returns the cost of one call of passOne.
func measure(c *inprocess.Cluster, leader int, passOne func()) cost {
	least := cost{math.Inf(1), math.Inf(1), math.Inf(1), math.Inf(1)}
	for range batches {
		before := spent(c, leader)
		for range batchMessages {
			passOne()
			time.Sleep(pause)
		}
		for k, after := range spent(c, leader) {
			least[k] = min(least[k], (after-before[k])/batchMessages)
		}
	}
	return least
}

// spent returns the totals so far.
func spent(c *inprocess.Cluster, leader int) cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	entries, _ := replicaOn(c.Nodes[leader])
	packets := 0
	for _, from := range c.Configs {
		for _, to := range c.Configs {
			packets += virtual.Datagrams(c.T, from.Listen, to.Listen)
		}
	}
	return cost{float64(memory.Mallocs), float64(entries), float64(packets), float64(writeCalls(c))}
}

// writeCalls counts only writes to files, because the network is in memory.
func writeCalls(c *inprocess.Cluster) (calls int) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		c.T.Skip("the kernel does not count write calls: ", err)
	}
	var other int
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", &other, &other, &other, &calls)
	c.Check(err)
	return calls
}
