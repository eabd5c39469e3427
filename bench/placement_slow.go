package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/internal/testbed/latency"
	"weida/internal/testbed/relay"
)

// slowGrace is how long a cluster has to take the leadership from a slow node.
const slowGrace = 30 * time.Second

func (o *placementBench) pauses(ctx context.Context, r *run) error {
	return r.withCluster(ctx, clusterSpec{queues: 1, replicas: 3}, func(ctx context.Context, r *run, n *cluster) error {
		return o.timeSlowLeader(ctx, r, n, "pauses", n.Addrs(), func(ctx context.Context, node int) (err error) {
			for x := n.Nodes[node]; ctx.Err() == nil && err == nil; time.Sleep(30 * time.Millisecond) {
				err = x.Freeze()
				time.Sleep(570 * time.Millisecond)
				err = errors.Join(err, x.Thaw())
			}
			return err
		})
	})
}

func (o *placementBench) loss(ctx context.Context, r *run) error {
	seeds := new(relayedSeeds)
	spec := clusterSpec{queues: 1, replicas: 3, configure: seeds.configure}
	err := r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
		addrs := []string{seeds.network.Addr(0), seeds.network.Addr(1), seeds.network.Addr(2)}
		return o.timeSlowLeader(ctx, r, n, "packet loss", addrs, func(_ context.Context, node int) error {
			seeds.network.Set(relay.Faults{Cut: func(from, to int) bool {
				return (from == node || to == node) && rand.IntN(5) == 0
			}})
			return nil
		})
	})
	return errors.Join(err, seeds.err, seeds.close())
}

// timeSlowLeader compares the latency of publishes before a fault of the leader's node with that from slowGrace on. The
// client dials that node first. The fault lasts until its context ends.
func (o *placementBench) timeSlowLeader(ctx context.Context, r *run, n *cluster, what string, addrs []string,
	fault func(ctx context.Context, node int) error,
) error {
	leader, err := n.leader(ctx, queueName(0))
	if err != nil {
		return err
	}
	options := n.ClientOptions()
	options.Addrs = slices.Concat(addrs[leader.node:], addrs[:leader.node])
	c, err := client.Dial(ctx, options)
	if err != nil {
		return err
	}
	defer c.Close()
	probe, err := latency.Start(ctx, c, latency.Options{
		Queue: queueName(0), Rate: 100, Bytes: smallBody, Redelivery: true,
		Producer: client.ProducerOptions{ID: "probe", Want: wantOf(3)}, Consumer: client.ConsumerOptions{Subscription: "s"},
	})
	if err != nil {
		return err
	}
	before := latency.Window{From: time.Now(), To: time.Now().Add(o.rest)}
	after := latency.Window{From: before.To.Add(slowGrace), To: before.To.Add(slowGrace + o.rest)}
	faulty, cancel := context.WithDeadline(ctx, after.To)
	defer cancel()
	err = errors.Join(load.Pause(ctx, o.rest), fault(faulty, leader.node))
	<-faulty.Done()
	if err = errors.Join(err, probe.End(ctx), errors.Join(probe.Errors()...)); err != nil {
		return err
	}
	calm, slow := latency.Summarize(probe.Within(before).Confirmed), latency.Summarize(probe.Within(after).Confirmed)
	r.figure("ms of the median publish before the "+what, calm.P50.Seconds()*1000)
	r.figure("p99 after 30 s of "+what+" against before", slow.Ratio(calm))
	r.atMost("median after 30 s of "+what+" against before", slow.P50.Seconds()/calm.P50.Seconds(), 3)
	return nil
}

func (o *placementBench) load(ctx context.Context, r *run) error {
	spec := clusterSpec{queues: 30, replicas: 3, balanced: true}
	return r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
		c, err := n.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		before, err := n.sumOfTerms(ctx)
		if err != nil {
			return err
		}
		loading, cancel := context.WithCancel(ctx) // a deadline would fail a dial before the context reports its end
		defer cancel()
		time.AfterFunc(o.loadFor, cancel)
		var all errgroup.Group
		var accepted atomic.Int64
		for i := range spec.queues {
			all.Go(func() error { return untilEnd(loading, publishAtFullSpeed(loading, c, queueName(i))) })
			all.Go(func() error { return untilEnd(loading, acceptAll(loading, c, queueName(i), &accepted)) })
		}
		if err := all.Wait(); err != nil {
			return err
		}
		after, err := n.sumOfTerms(ctx)
		r.figure("messages a second under full load", float64(accepted.Load())/o.loadFor.Seconds())
		r.atMost("changes of leader under full load", float64(after-before)/float64(spec.replicas), 0)
		return err
	})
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

func acceptAll(ctx context.Context, c *client.Client, queue string, count *atomic.Int64) error {
	k, err := c.Consumer(ctx, queue, client.ConsumerOptions{Subscription: "s", Credit: 1024})
	if err != nil {
		return err
	}
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err == nil {
			err = d.Accept(ctx)
		}
		if err != nil {
			return err
		}
		count.Add(1)
	}
	return nil
}

// sumOfTerms adds the terms of all replicas, including those of the control group.
func (n *cluster) sumOfTerms(ctx context.Context) (sum uint64, _ error) {
	list, err := n.replicas(ctx)
	for i := range list {
		sum += list[i].Term
	}
	return sum, err
}
