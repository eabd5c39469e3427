package main

import (
	"cmp"
	"errors"
	"os"
	"time"

	"weida/bench/internal/load"
	"weida/internal/testbed/usage"
)

// cost is the resource use of a number of messages.
type cost struct {
	messages  int64
	nodes     [load.Nodes]time.Duration // CPU time
	client    time.Duration
	busy, all time.Duration // CPU time of the machine: used, and available
	rounds    int64         // flush rounds of the nodes; 0 if they are not counted
	device    deviceCounts  // zero if they are not counted
	rss       int64         // of the largest node at the end, in bytes; add leaves it alone
}

// add adds the other cost the given number of times, which may be negative.
func (c *cost) add(other cost, times int64) {
	for i, d := range other.nodes {
		c.nodes[i] += time.Duration(times) * d
	}
	c.client += time.Duration(times) * other.client
	c.busy += time.Duration(times) * other.busy
	c.all += time.Duration(times) * other.all
	c.messages += times * other.messages
	c.rounds += times * other.rounds
	c.device.add(other.device, times)
}

// broker returns the CPU time of all nodes.
func (c cost) broker() (sum time.Duration) {
	for _, d := range c.nodes {
		sum += d
	}
	return sum
}

// perMessage returns a CPU time in microseconds per message.
func (c cost) perMessage(d time.Duration) float64 { return micros(d) / max(1, float64(c.messages)) }

// perFlush returns the messages per flush, or nil if no flush was counted.
func (c cost) perFlush(flushes int64) *float64 {
	if flushes <= 0 {
		return nil
	}
	return new(float64(c.messages) / float64(flushes))
}

// busyShare returns the share of the machine's CPU time that was used.
func (c cost) busyShare() float64 { return float64(c.busy) / max(1, float64(c.all)) }

// others returns the share of the machine's CPU time that other programs used.
func (c cost) others() float64 {
	return max(0, float64(c.busy-c.broker()-c.client)/max(1, float64(c.all)))
}

// meter measures the resource use of the nodes and of their client.
type meter struct {
	pids   []int
	client int                   // process id of the client; 0 is this process
	device func() deviceCounts   // optional
	rounds func() (int64, error) // returns the flush rounds of the nodes; optional

	last cost // the counters at the last reading
	used cost // between the last two readings
}

// read records the current counters.
func (m *meter) read() (err error) {
	of := func(pid int) usage.Process {
		p, failure := usage.Of(pid)
		err = errors.Join(err, failure)
		return p
	}
	var now cost
	now.busy, now.all, err = usage.Machine()
	for i, pid := range m.pids {
		p := of(pid)
		now.nodes[i], now.rss = p.CPU, max(now.rss, p.RSS)
	}
	now.client = of(cmp.Or(m.client, os.Getpid())).CPU
	if m.device != nil {
		now.device = m.device()
	}
	if err == nil && m.rounds != nil {
		now.rounds, err = m.rounds()
	}
	m.used = now
	m.used.add(m.last, -1)
	m.last = now
	return err
}

// pass is the result of one pass of load, and the cost of its measured part.
type pass struct {
	load.Result
	cost cost
}

// total returns the rates of the passes, and the sum of their costs.
func total(passes ...pass) (rate sample, sum cost) {
	for _, p := range passes {
		sum.add(p.cost, 1)
		sum.messages += p.Messages
	}
	return summarizeBy(passes, pass.Rate), sum
}
