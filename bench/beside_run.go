package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"weida/broker/client"
	"weida/internal/testbed/latency"
)

// besideRun is one run of `bench beside`: a cluster, the measured queue, and other queues that have faults.
type besideRun struct {
	o          *besideBench
	run        *run
	disks      emulatedDisks // empty if the nodes have none
	nodes      *cluster
	probe      *latency.Probe   // on the measured queue
	other      *client.Client   // for the queues with faults
	background sync.WaitGroup   // the traffic of those queues
	phases     []latency.Window // healthy phases and fault phases alternate; the first and the last are healthy
}

func (b *besideRun) measure(t *trial) {
	b.nodes, b.other = t.n, t.dial(0)
	measured := t.dial(0)
	ctx, cancel := context.WithCancel(t.ctx)
	defer b.background.Wait()
	defer cancel()
	f := newFault(b)
	t.do(func() error { return f.start(ctx) })
	const id = "measured"
	options := latency.Options{
		Queue: queueName(0), Rate: b.o.rate, Bytes: b.o.bytes, Redelivery: true,
		Producer: client.ProducerOptions{Want: b.o.wanted, ID: id, Patience: time.Minute},
		Consumer: client.ConsumerOptions{Subscription: id, Patience: time.Minute},
	}
	var before, after map[string]uint64
	b.probe = t.probe(measured, options, func() {
		t.pause(b.o.warm)
		before = t.terms()
		b.runPhases(t, f)
		after = t.terms()
	})
	result := get(t, b.summary)
	if t.err != nil {
		return
	}
	if l, ok := f.(*large); ok {
		t.err = l.runAlone(ctx)
		result.Large = l.summary(result.Confirmed.Well)
	}
	result.Elections = int64(after[""] - before[""] + after[options.Queue] - before[options.Queue])
	result.PeakRSS = t.memory().PeakRSS
	b.run.Beside = result
	b.run.checkBeside()
}

func (b *besideRun) runPhases(t *trial, f fault) {
	for pair := 0; pair < b.o.pairs && t.err == nil; pair++ {
		b.run.announce(fmt.Sprintf("pair %d of %d: healthy", pair+1, b.o.pairs))
		b.phases = append(b.phases, t.pause(b.o.phase))
		b.run.announce(fmt.Sprintf("pair %d of %d: %s", pair+1, b.o.pairs, b.o.what))
		b.phases = append(b.phases, t.window(func() error { return within(b.o.what, f.apply(t.ctx, pair)) }))
		t.do(func() error { return within("after "+b.o.what, f.awaitRecovery(t.ctx)) })
	}
	b.phases = append(b.phases, t.pause(b.o.phase))
}
