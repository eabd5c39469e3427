package cluster

import (
	"time"

	"weida/bench/internal/runner"
	"weida/fuzz/testbed/usage"
)

// Reading has the counters of a broker's nodes and of the machine at one moment.
type Reading struct {
	nodes     time.Duration // CPU time
	busy, all time.Duration // CPU time of the machine: used, and available
	device    runner.DeviceCounts
	rss       int64 // of the largest node
}

// Read returns the current counters.
func (n Nodes) Read() (r Reading, err error) {
	for _, pid := range n.pids {
		p, err := usage.Of(pid)
		if err != nil {
			return r, err
		}
		r.nodes += p.CPU
		r.rss = max(r.rss, p.RSS)
	}
	r.device = n.site.CountDevices()
	r.busy, r.all, err = usage.Machine()
	return r, err
}

// Cost is the resource use between two readings.
type Cost struct {
	NodesMicros   float64 // CPU time of all nodes for one message
	Requests, KiB float64 // what one node writes to its device for one message
	RSS           int64   // of the largest node at the end
	Busy          float64 // the share of the machine's CPU time that all programs have used
}

// CostSince returns the cost of the messages between an earlier reading and r.
func (r Reading) CostSince(earlier Reading, messages float64) Cost {
	messages = max(1, messages)
	return Cost{
		NodesMicros: float64((r.nodes - earlier.nodes).Microseconds()) / messages,
		Requests:    float64(r.device.Requests-earlier.device.Requests) / runner.Nodes / messages,
		KiB:         float64(r.device.Bytes-earlier.device.Bytes) / 1024 / runner.Nodes / messages,
		RSS:         r.rss,
		Busy:        float64(r.busy-earlier.busy) / max(1, float64(r.all-earlier.all)),
	}
}
