package status

import "fmt"

// Memory describes a node's memory budget, and the two pools of it that hold the messages of clients.
type Memory struct {
	Budget   int64      `json:"budget"`   // bytes
	Incoming MemoryPool `json:"incoming"` // messages on their way to a queue
	Outgoing MemoryPool `json:"outgoing"` // messages on their way to a consumer
	// Consumers are those of all protocols that the node serves or forwards. No pool counts their memory.
	Consumers int64 `json:"consumers,omitempty"`
}

// consumerBytes is about what an idle consumer takes on a node.
const consumerBytes = 24 << 10

// MemoryPool is the state of one pool.
type MemoryPool struct {
	Limit   int64  `json:"limit"`   // bytes
	Used    int64  `json:"used"`    // bytes
	Waiting int    `json:"waiting"` // connections, consumers, streams and requests that wait for memory now
	Waits   uint64 `json:"waits"`   // such waits since the node started
	Full    bool   `json:"full"`    // the pool slows clients down, or has done so within the last seconds
}

// ReasonMemory is the reason of the notice about a node that slows clients down to stay within its memory budget, or
// whose consumers endanger it. Nothing is lost, so the notice does not make the cluster unhealthy.
const ReasonMemory = "Memory"

// memoryNotices lists the full pools of all nodes, and the nodes whose consumers take over half of their budget.
func (c *Cluster) memoryNotices() (list []Notice) {
	for i := range c.Facts {
		f := &c.Facts[i]
		note := func(p MemoryPool, who, remedy string) {
			if p.Full {
				list = append(list, Notice{
					Object: "node/" + c.nameOf(f), State: "running", Reason: ReasonMemory,
					Message: fmt.Sprintf("it is at its memory budget of %d MiB: %s hold %d of %d MiB, and the largest "+
						"wait first (%d wait now); %s, or give the node more memory",
						f.Memory.Budget>>20, who, p.Used>>20, p.Limit>>20, p.Waiting, remedy),
				})
			}
		}
		note(f.Memory.Incoming, "publishers", "publish less at a time")
		note(f.Memory.Outgoing, "consumers", "give consumers that read slowly a prefetch count")
		if m := &f.Memory; m.Budget > 0 && m.Consumers*consumerBytes > m.Budget/2 {
			list = append(list, Notice{
				Object: "node/" + c.nameOf(f), State: "running", Reason: ReasonMemory,
				Message: fmt.Sprintf("its %d consumers take about %d MiB of its memory budget of %d MiB; use fewer "+
					"consumers, or give the node more memory", m.Consumers, m.Consumers*consumerBytes>>20, m.Budget>>20),
			})
		}
	}
	return list
}
