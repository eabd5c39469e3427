package main

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/broker/client"
	"weida/internal/lists"
	"weida/internal/testbed/latency"
	"weida/internal/testbed/relay"
)

// slowGrace is how long a cluster has to take the leadership from a slow node.
const slowGrace = 30 * time.Second

func (o *placementBench) pauses(r *run, t *trial) {
	o.timeSlowLeader(r, t, "pauses", func(node int, until time.Time) {
		for x := t.n.Nodes[node]; time.Now().Before(until) && t.err == nil; t.pause(30 * time.Millisecond) {
			t.do(x.Freeze)
			t.pause(570 * time.Millisecond)
			t.do(x.Thaw)
		}
	})
}

func (o *placementBench) loss(r *run, t *trial) {
	o.timeSlowLeader(r, t, "packet loss", func(node int, until time.Time) {
		lost := func(from, to int) bool { return (from == node || to == node) && rand.IntN(5) == 0 }
		t.n.seeds.network.Set(relay.Faults{Cut: lost})
		t.pause(time.Until(until))
	})
}

// timeSlowLeader compares the latency of publishes before a fault of the leader's node with that from slowGrace on. The
// client dials that node first.
func (o *placementBench) timeSlowLeader(r *run, t *trial, what string, fault func(node int, until time.Time)) {
	leader := t.leader(queueName(0)).node
	options := latency.Options{
		Queue: queueName(0), Rate: 100, Bytes: smallBody, Redelivery: true,
		Producer: client.ProducerOptions{ID: "probe", Want: wantOf(3)}, Consumer: client.ConsumerOptions{Subscription: "s"},
	}
	var before, after latency.Window
	probe := t.probe(t.dial(leader), options, func() {
		before = t.pause(o.rest)
		after = latency.Window{From: before.To.Add(slowGrace), To: before.To.Add(slowGrace + o.rest)}
		fault(leader, after.To)
	})
	if t.err != nil {
		return
	}
	calm, slow := latency.Summarize(probe.Within(before).Confirmed), latency.Summarize(probe.Within(after).Confirmed)
	r.figure("ms of the median publish before the "+what, calm.P50.Seconds()*1000)
	r.figure("p99 after 30 s of "+what+" against before", slow.Ratio(calm))
	r.atMost("median after 30 s of "+what+" against before", slow.P50.Seconds()/calm.P50.Seconds(), 3)
}

func (o *placementBench) load(r *run, t *trial) {
	c, before := t.dial(0), t.sumOfTerms()
	loading, cancel := context.WithCancel(t.ctx) // a deadline would fail a dial before the context reports its end
	defer cancel()
	time.AfterFunc(o.loadFor, cancel)
	var all errgroup.Group
	var accepted atomic.Int64
	for i := 0; i < t.n.spec.queues && t.err == nil; i++ {
		u := consumption{
			queue: queueName(i), options: client.ConsumerOptions{Subscription: "s", Credit: 1024},
			check: func(*client.Delivery) error { return nil }, settled: func() { accepted.Add(1) },
		}
		all.Go(func() error { return untilEnd(loading, publishAtFullSpeed(loading, c, u.queue)) })
		all.Go(func() error { return untilEnd(loading, u.run(loading, loading, c)) })
	}
	t.do(all.Wait)
	r.figure("messages a second under full load", float64(accepted.Load())/o.loadFor.Seconds())
	r.atMost("changes of leader under full load", float64(t.sumOfTerms()-before)/float64(t.n.spec.replicas), 0)
}

// untilEnd drops an error that came after the end of ctx.
func untilEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func publishAtFullSpeed(ctx context.Context, c *client.Client, queue string) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{ID: "load", Want: wantOf(3)})
	for m := range mixedMessages(1<<62, catchUpBodyMin, catchUpBodyMax) {
		if err != nil {
			break
		}
		err = p.Send(ctx, m, func(client.Result) {})
	}
	return err
}

// sumOfTerms adds the terms of all replicas, including those of the control group.
func (t *trial) sumOfTerms() uint64 {
	return lists.Sum(t.replicas(), func(r replica) uint64 { return r.Term })
}
