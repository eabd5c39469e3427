package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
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

var groupsScenarios = map[string]func(*groupsBench, context.Context, *run) error{
	"many": (*groupsBench).many, "one": (*groupsBench).one, "stuck": (*groupsBench).stuck, "deep": (*groupsBench).deep,
}

// orderedQueue has a group concurrency of 1. The first queue of a cluster has no groups.
const orderedQueue = "ordered"

func (o *groupsBench) command(r *run) *cobra.Command {
	c := &cobra.Command{
		Use: "groups", Short: "Message groups against a queue without them",
		Long: `Measures queues with a group concurrency of 1. Each scenario has a cluster of its own.

  many    300,000 messages of 10,000 groups pass through three replicas
  one     3,000 messages of one group are drained from three replicas
  stuck   the time from a publish to its delivery, beside a million messages behind a stuck one
  deep    ten million messages of 100,000 groups are drained from one replica`,
	}
	f := c.Flags()
	f.StringSliceVar(&o.what, "what", []string{"many", "one", "stuck", "deep"}, "the scenarios")
	f.Float64Var(&o.scale, "scale", 1, "factor for the numbers of messages")
	f.BoolVar(&o.nats, "nats", false, "also run the scenario one on JetStream, with MaxAckPending 1 and a flush always")
	f.IntVar(&r.Samples, "runs", 3, "runs of each scenario but deep")
	f.BoolVar(&r.gate, "gate", false, gateUsage)
	return c
}

func (o *groupsBench) prepare(r *run) error {
	for _, what := range o.what {
		if groupsScenarios[what] == nil {
			return fmt.Errorf("--what %s: want many, one, stuck or deep", what)
		}
	}
	if o.scale <= 0 || r.Samples < 1 {
		return errors.New("--scale and --runs must be positive")
	}
	return nil
}

func (o *groupsBench) measure(ctx context.Context, r *run) error {
	for _, what := range o.what {
		r.announce(what)
		if err := groupsScenarios[what](o, ctx, r); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	return nil
}

func (o *groupsBench) scaled(n int) int { return max(int(float64(n)*o.scale), 1) }

// withGroups runs f on a cluster with a plain queue and with orderedQueue.
func withGroups(ctx context.Context, r *run, replicas int,
	f func(context.Context, *cluster, *client.Client) error,
) error {
	spec := clusterSpec{queues: 1, replicas: replicas, configure: setting("scrub", scrubSettings{BytesPerSecond: -1})}
	return r.withCluster(ctx, spec, func(ctx context.Context, _ *run, n *cluster) error {
		if err := n.createOrdered(ctx, orderedQueue); err != nil {
			return err
		}
		c, err := n.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		return f(ctx, n, c)
	})
}

func (n *cluster) createOrdered(ctx context.Context, name string) error {
	spec := control.QueueSpec{Replicas: n.spec.replicas, Delivery: control.DeliveryPolicy{GroupConcurrency: 1}}
	if _, err := n.admins[0].ApplyQueue(ctx, name, spec); err != nil {
		return err
	}
	return errors.Join(n.await(ctx, time.Minute, func() error { return testbed.QueueReady(ctx, n.admins[0], name) }),
		n.awaitLeaders(ctx))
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
func drainRate(ctx context.Context, c *client.Client, queue string, count int) (float64, error) {
	began := time.Now()
	err := consumeAll(ctx, ctx, c, queue, client.ConsumerOptions{Limit: uint64(count), Credit: 2048}, anySize, func() {})
	return float64(count) / time.Since(began).Seconds(), err
}

func (o *groupsBench) many(ctx context.Context, r *run) error {
	return withGroups(ctx, r, 3, func(ctx context.Context, n *cluster, c *client.Client) error {
		var rates [2][]float64
		count := o.scaled(300_000)
		for i := range 2 * r.Samples {
			queue, groups := [...]string{queueName(0), orderedQueue}[i%2], 10_000*(i%2)
			both, ctx := errgroup.WithContext(ctx)
			both.Go(func() error { return n.Fill(ctx, queue, wantOf(3), inGroups(count, groups)) })
			rate, err := drainRate(ctx, c, queue, count)
			if err = errors.Join(err, both.Wait()); err != nil {
				return err
			}
			rates[i%2] = append(rates[i%2], rate)
		}
		plain := summarize(rates[0]).Median
		r.figure("messages a second without groups", plain)
		r.atLeast("rate with 10,000 groups against none", summarize(rates[1]).Median/plain, 0.8)
		return nil
	})
}

func (o *groupsBench) one(ctx context.Context, r *run) error {
	jetStream, count := &sweepBroker{kind: natsAlways}, o.scaled(3000)
	if o.nats {
		if err := buildNATS(ctx, r, []*sweepBroker{jetStream}); err != nil {
			return err
		}
	}
	return withGroups(ctx, r, 3, func(ctx context.Context, n *cluster, c *client.Client) error {
		var own, rival []float64
		for range r.Samples {
			if err := n.Fill(ctx, orderedQueue, wantOf(3), inGroups(count, 1)); err != nil {
				return err
			}
			rate, err := drainRate(ctx, c, orderedQueue, count)
			if own = append(own, rate); err == nil && o.nats {
				rate, err = orderedRateOf(jetStream.program, r.dir, count)
				rival = append(rival, rate)
			}
			if err != nil {
				return err
			}
		}
		if r.figure("messages a second of one group", summarize(own).Median); o.nats {
			r.atLeast("rate of one group against JetStream", summarize(own).Median/summarize(rival).Median, 1)
		}
		return nil
	})
}

// orderedRateOf runs JetStream's driver on new servers.
func orderedRateOf(program, parent string, count int) (float64, error) {
	dir, err := os.MkdirTemp(parent, "nats-")
	if err != nil {
		return 0, err
	}
	p, rate, err := startChild[float64](program, dir, "nats-ordered", count)
	if err == nil {
		err = p.stop()
	}
	return rate, errors.Join(err, removeAll(dir))
}

func (o *groupsBench) stuck(ctx context.Context, r *run) error {
	return withGroups(ctx, r, 3, func(ctx context.Context, n *cluster, c *client.Client) error {
		const empty = "empty"
		err := errors.Join(n.createOrdered(ctx, empty), n.Fill(ctx, orderedQueue, wantOf(3), inGroups(o.scaled(1e6), 1)))
		if err != nil {
			return err
		}
		hung, err := c.Consumer(ctx, orderedQueue, client.ConsumerOptions{Manual: true})
		if err != nil {
			return err
		}
		defer hung.Close()
		if d, _, err := hung.Pull(ctx); d == nil {
			return cmp.Or(err, errors.New("the queue is empty"))
		}
		var times [2][]time.Duration
		for i := range 2 * r.Samples {
			list, err := timeDeliveries(ctx, c, [...]string{empty, orderedQueue}[i%2], o.scaled(1000))
			if times[i%2] = append(times[i%2], list...); err != nil {
				return err
			}
		}
		calm := latency.Summarize(times[0])
		r.figure("ms of the p99 from a publish to its delivery", calm.P99.Seconds()*1000)
		r.atMost("p99 beside a stuck group against an empty queue", latency.Summarize(times[1]).Ratio(calm), 2)
		return nil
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
		err := withGroups(ctx, r, 1, func(ctx context.Context, n *cluster, c *client.Client) (err error) {
			if err := n.Fill(ctx, queue, wantOf(1), inGroups(count, i*o.scaled(100_000))); err != nil {
				return err
			}
			rates[i], err = drainRate(ctx, c, queue, count)
			_, peak, failed := n.memory()
			rss[i] = float64(peak) / (1 << 20)
			return errors.Join(err, failed)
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
