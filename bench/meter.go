package main

import (
	"cmp"
	"os"
	"slices"
	"time"
)

// spent is the resource use during one pass.
type spent struct {
	broker, client time.Duration
	nodes          []time.Duration // of broker, by node
	busy, all      time.Duration   // CPU time of the machine: used, and available
	rounds         float64         // flush rounds, from the node's metrics
	hasRounds      bool
	device         int64 // flushes of the device, for all programs
	hasDevice      bool
}

// totals is the resource use of several passes.
type totals struct {
	spent
	messages int64
}

// add adds the use between the last two readings to the total.
func (t *totals) add(s spent, messages int64) {
	first := t.messages == 0
	t.broker += s.broker
	t.nodes = append(t.nodes, make([]time.Duration, len(s.nodes)-len(t.nodes))...)
	for i, d := range s.nodes {
		t.nodes[i] += d
	}
	t.client += s.client
	t.busy += s.busy
	t.all += s.all
	t.rounds += s.rounds
	t.device += s.device
	t.hasRounds = s.hasRounds && (first || t.hasRounds)
	t.hasDevice = s.hasDevice && (first || t.hasDevice)
	t.messages += messages
}

// perMessage is the CPU time of broker and client in microseconds.
func (t *totals) perMessage() (broker, client float64) {
	n := max(1, float64(t.messages))
	return micros(t.broker) / n, micros(t.client) / n
}

// byNode returns each node's CPU time per message in microseconds, or nil for a single node.
func (t *totals) byNode() (list []float64) {
	if len(t.nodes) < 2 {
		return nil
	}
	for _, d := range t.nodes {
		list = append(list, micros(d)/max(1, float64(t.messages)))
	}
	return list
}

// others returns the share of the machine's CPU time that other programs used.
func (t *totals) others() float64 {
	return max(0, float64(t.busy-t.broker-t.client)/max(1, float64(t.all)))
}

// perFlush returns the messages per flush round and per device flush. A result is nil if its count is unavailable.
func (t *totals) perFlush() (node, device *float64) {
	ratio := func(flushes float64, counted bool) *float64 {
		if !counted || flushes == 0 {
			return nil
		}
		v := float64(t.messages) / flushes
		return &v
	}
	return ratio(t.rounds, t.hasRounds), ratio(float64(t.device), t.hasDevice)
}

// meter measures the resource use of the nodes and of their client.
type meter struct {
	pids   []int
	client int                     // process id of the client; 0 is this process
	dir    string                  // on the device whose flushes are counted
	rounds func() (float64, error) // flush rounds of the child; nil if it has none

	readings []spent
	total    totals
}

// add counts what was spent between the last two readings.
func (m *meter) add(messages int64) { m.total.add(m.used(), messages) }

// read records the current counters.
func (m *meter) read() (err error) {
	var s spent
	for _, pid := range m.pids {
		t, err := cpuTime(pid)
		if err != nil {
			return err
		}
		s.broker += t
		s.nodes = append(s.nodes, t)
	}
	if s.client, err = cpuTime(cmp.Or(m.client, os.Getpid())); err != nil {
		return err
	}
	if s.busy, s.all, err = machineTime(); err != nil {
		return err
	}
	s.device, s.hasDevice = deviceFlushes(m.dir)
	if m.rounds != nil {
		s.rounds, err = m.rounds()
		s.hasRounds = true
	}
	m.readings = append(m.readings, s)
	return err
}

// used returns the use between the last two readings.
func (m *meter) used() spent {
	a, b := m.readings[len(m.readings)-2], m.readings[len(m.readings)-1]
	nodes := slices.Clone(b.nodes)
	for i := range nodes {
		nodes[i] -= a.nodes[i]
	}
	return spent{
		nodes: nodes, broker: b.broker - a.broker, client: b.client - a.client, rounds: b.rounds - a.rounds,
		busy: b.busy - a.busy, all: b.all - a.all,
		hasRounds: a.hasRounds && b.hasRounds, device: b.device - a.device, hasDevice: a.hasDevice && b.hasDevice,
	}
}
