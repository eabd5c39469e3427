package main

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/testbed"
	"weida/internal/testbed/latency"
)

// groupsBench is `bench groups`.
type groupsBench struct {
	what  []string
	scale float64
	nats  bool
}

// orderedQueue has a group concurrency of 1. The first queue of a cluster has no groups.
const orderedQueue = "ordered"

// Declare implements runner.Benchmark.
func (o *groupsBench) Declare(f *flags) {
	f.describe("groups", "Message groups against a queue without them")
	f.cmd.Long = `Measures queues with a group concurrency of 1. Each scenario has a cluster of its own.

  many    300,000 messages of 10,000 groups pass through three replicas
  one     3,000 messages of one group are drained from three replicas
  stuck   the time from a publish to its delivery, beside a million messages behind a stuck one
  deep    ten million messages of 100,000 groups are drained from one replica`
	f.someOf(&o.what, "what", []string{"many", "one", "stuck", "deep"}, "the scenarios")
	f.factor(&o.scale, "scale", 1, "factor for the numbers of messages")
	f.BoolVar(&o.nats, "nats", false, "also run the scenario one on JetStream, with MaxAckPending 1 and a flush always")
	f.runs(3, "runs of each scenario but deep")
	f.gate("")
}

// Measure implements runner.Benchmark.
func (o *groupsBench) Measure(ctx context.Context, r *run) error {
	return r.each(ctx, o.what, scenarios{"many": o.many, "one": o.one, "stuck": o.stuck, "deep": o.deep})
}

func (o *groupsBench) scaled(n int) int { return max(int(float64(n)*o.scale), 1) }

// withGroups runs steps on a cluster with a plain queue and with orderedQueue.
func withGroups(ctx context.Context, r *run, replicas int, steps func(*trial, *client.Client)) error {
	spec := unscrubbed()
	spec.replicas = replicas
	return r.withTrial(ctx, spec, func(t *trial) {
		t.createOrdered(orderedQueue)
		steps(t, t.dial(0))
	})
}

func (t *trial) createOrdered(name string) {
	t.apply(name, control.QueueSpec{Replicas: t.n.spec.replicas, Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
	t.await(time.Minute, func() error { return testbed.QueueReady(t.ctx, t.n.admins[0], name) })
	t.awaitLeaders()
}

// inGroups yields messages of 256 bytes on average, each of a random one of some groups. With 0 they have none.
func inGroups(count, groups int) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		random := rand.New(rand.NewPCG(2, 2))
		for m := range mixedMessages(count, 62, 450) {
			if groups > 0 {
				m.Group = strconv.Itoa(random.IntN(groups))
			}
			if !yield(m) {
				return
			}
		}
	}
}

// drainRate accepts count messages, and returns how many that were in a second.
func (t *trial) drainRate(c *client.Client, queue string, count int) float64 {
	return float64(count) / t.elapsed(func() error { return drainOf(queue, count).run(t.ctx, t.ctx, c) })
}

func (o *groupsBench) many(ctx context.Context, r *run) error {
	return withGroups(ctx, r, 3, func(t *trial, c *client.Client) {
		var rates [2][]float64
		count := o.scaled(300_000)
		for i := range 2 * r.Samples {
			queue, groups := [...]string{queueName(0), orderedQueue}[i%2], 10_000*(i%2)
			both, ctx := errgroup.WithContext(ctx)
			seconds := t.elapsed(func() error {
				both.Go(func() error { return t.n.Fill(ctx, queue, wantOf(3), inGroups(count, groups)) })
				return drainOf(queue, count).run(ctx, ctx, c)
			})
			t.err = errors.Join(t.err, both.Wait())
			rates[i%2] = append(rates[i%2], float64(count)/seconds)
		}
		plain := summarize(rates[0]).Median
		r.figure("messages a second without groups", plain)
		r.atLeast("rate with 10,000 groups against none", summarize(rates[1]).Median/plain, 0.8)
	})
}

func (o *groupsBench) one(ctx context.Context, r *run) error {
	if o.nats {
		if err := r.buildNATS(ctx); err != nil {
			return err
		}
	}
	return withGroups(ctx, r, 3, func(t *trial, c *client.Client) {
		var own, rival []float64
		count := o.scaled(3000)
		for range r.Samples {
			t.fill(orderedQueue, inGroups(count, 1))
			own = append(own, t.drainRate(c, orderedQueue, count))
			if o.nats {
				rival = append(rival, get(t, func() (float64, error) { return onJetStream[float64](r, "nats-ordered", count) }))
			}
		}
		r.figure("messages a second of one group", summarize(own).Median)
		if o.nats {
			r.atLeast("rate of one group against JetStream", summarize(own).Median/summarize(rival).Median, 1)
		}
	})
}

func (o *groupsBench) stuck(ctx context.Context, r *run) error {
	return withGroups(ctx, r, 3, func(t *trial, c *client.Client) {
		const empty = "empty"
		t.createOrdered(empty)
		t.fill(orderedQueue, inGroups(o.scaled(1e6), 1))
		t.do(func() error { // the consumer ends with the cluster
			hung, err := c.Consumer(ctx, orderedQueue, client.ConsumerOptions{Manual: true})
			if err != nil {
				return err
			}
			d, _, err := hung.Pull(ctx)
			return cmp.Or(err, failIf(d == nil, "the queue is empty"))
		})
		var times [2][]time.Duration
		for i := range 2 * r.Samples {
			queue := [...]string{empty, orderedQueue}[i%2]
			list := get(t, func() ([]time.Duration, error) { return timeDeliveries(ctx, c, queue, o.scaled(1000)) })
			times[i%2] = append(times[i%2], list...)
		}
		calm := latency.Summarize(times[0])
		r.figure("ms of the p99 from a publish to its delivery", calm.P99.Seconds()*1000)
		r.atMost("p99 beside a stuck group against an empty queue", latency.Summarize(times[1]).Ratio(calm), 2)
	})
}

// timeDeliveries publishes one message of a group after the other, and returns the time until each delivery.
func timeDeliveries(ctx context.Context, c *client.Client, queue string, count int) (times []time.Duration, _ error) {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{Want: wantOf(3)})
	if err != nil {
		return nil, err
	}
	k, err := c.Consumer(ctx, queue, client.ConsumerOptions{})
	if err != nil {
		return nil, errors.Join(err, p.Close(ctx))
	}
	defer k.Close()
	next, stop := iter.Pull2(k.Deliveries(ctx))
	defer stop()
	for i := 0; i < count && err == nil; i++ {
		var d *client.Delivery
		began := time.Now()
		if _, err = p.Publish(ctx, client.Message{Bytes: make([]byte, smallBody), Group: "probe"}); err == nil {
			d, err, _ = next()
			err = cmp.Or(err, ctx.Err())
		}
		if times = append(times, time.Since(began)); err == nil {
			err = errors.Join(d.Accept(ctx), confirmSettles(ctx, k))
		}
	}
	return times, errors.Join(err, p.Close(ctx))
}

func (o *groupsBench) deep(ctx context.Context, r *run) error {
	var rates, rss [2]float64
	count := o.scaled(10e6)
	for i, queue := range [...]string{queueName(0), orderedQueue} {
		err := withGroups(ctx, r, 1, func(t *trial, c *client.Client) {
			t.fill(queue, inGroups(count, i*o.scaled(100_000)))
			rates[i] = t.drainRate(c, queue, count)
			rss[i] = float64(t.memory().PeakRSS) / (1 << 20)
		})
		if err != nil {
			return err
		}
	}
	r.figure("MiB of peak RSS with a deep queue without groups", rss[0])
	r.figure("MiB of peak RSS with groups", rss[1])
	r.figure("messages a second that drain without groups", rates[0])
	r.atLeast("drain of a deep queue with groups against none", rates[1]/rates[0], 0.5)
	return nil
}
