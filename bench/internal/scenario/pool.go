package scenario

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/workload/load"
	"weida/workload/load/weidaload"
)

// The neighbours of a quiet queue.
const (
	neighbourFlood = "flood"
	neighbourFull  = "full"
	neighbourLarge = "large"
)

var neighbours = []string{neighbourFlood, neighbourFull, neighbourLarge}

func measureNeighbours(ctx context.Context, r *run) error {
	const alone, full = "alone", "full"
	return r.withTrial(ctx, cluster.Spec{Queues: 2, Replicas: runner.Nodes, Pooled: true}, func(t trial) {
		for name, spec := range map[string]control.QueueSpec{
			alone: {Replicas: runner.Nodes}, full: {Pool: cluster.PoolName, Limits: control.QueueLimits{Messages: 100}},
		} {
			t.Do(func() error {
				_, err := t.Cluster.Admins[0].ApplyQueue(ctx, name, spec)
				return err
			})
		}
		t.Do(func() error { return t.Cluster.AwaitHealthy(ctx) })
		quiet, loud := t.Dial(0), t.Dial(0)
		for _, neighbour := range r.parts {
			queue, body := cluster.QueueName(1), smallBody()
			if neighbour == neighbourFull {
				queue = full
			} else if neighbour == neighbourLarge {
				body = bytes.Repeat(new(load.Bodies).Next(1e6), max(int(100*r.scale), 1))
			}
			var pooledP99, aloneP99 float64
			t.Do(func() error {
				measuring, stop := context.WithTimeout(ctx, r.duration)
				defer stop()
				var all errgroup.Group
				all.Go(func() error { return t.flood(measuring, loud, queue, body) })
				all.Go(func() error { return t.quietP99(measuring, quiet, cluster.QueueName(0), &pooledP99) })
				all.Go(func() error { return t.quietP99(measuring, quiet, alone, &aloneP99) })
				return all.Wait()
			})
			t.figure(neighbour+": p99 in the pool", pooledP99, "ms")
			t.figure(neighbour+": p99 in a group of its own", aloneP99, "ms")
		}
	})
}

// flood publishes as fast as a queue answers, until ctx ends. A refusal is an answer too.
func (t trial) flood(ctx context.Context, c *client.Client, queue string, body []byte) error {
	o := client.ProducerOptions{Want: t.Cluster.Want()}
	if len(body) > smallSize {
		o.Window = 1
	}
	p, err := c.Producer(t.Ctx, queue, o)
	if err != nil {
		return err
	}
	for err == nil && ctx.Err() == nil {
		m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
		err = p.Send(t.Ctx, m, func(client.Result) {})
	}
	return errors.Join(err, p.Close(t.Ctx))
}

// quietP99 publishes on a schedule until ctx ends, and sets the 99th percentile of the latencies in milliseconds.
func (t trial) quietP99(ctx context.Context, c *client.Client, queue string, p99 *float64) error {
	const every = 10 * time.Millisecond
	want := t.Cluster.Want()
	p, err := c.Producer(t.Ctx, queue, client.ProducerOptions{Want: want})
	if err != nil {
		return err
	}
	var latencies []time.Duration // the producer reports one result at a time
	var failure error
	for more := true; more && err == nil; more = load.Pause(ctx, every) == nil {
		err = p.Send(t.Ctx, client.Message{Bytes: smallBody()}, func(r client.Result) {
			latencies = append(latencies, r.Latency)
			failure = errors.Join(failure, testbed.CheckResult(r, want))
		})
	}
	err = errors.Join(err, p.Close(t.Ctx))
	if err != nil || failure != nil {
		return errors.Join(err, failure)
	}
	slices.Sort(latencies)
	*p99 = float64(latencies[len(latencies)*99/100].Microseconds()) / 1000
	return nil
}

func measureResting(ctx context.Context, r *run) error {
	const size, passers = 32 << 10, 16
	resting := max(int(r.scale*(1<<30)/size), 1)
	return r.withTrial(ctx, cluster.Spec{Queues: 1 + passers, Replicas: runner.Nodes, Pooled: true}, func(t trial) {
		t.Fill(testbed.Repeated(resting, new(load.Bodies).Next(size)))
		before := cluster.Get(t.Trial, t.Cluster.AsNodes().Read)
		var largest uint64
		passing, passed := context.WithCancel(ctx)
		var watch errgroup.Group
		watch.Go(func() error {
			for more := true; more; more = load.Pause(passing, time.Second/2) == nil {
				s, err := t.Cluster.Leader(ctx)
				if err != nil {
					return err
				}
				largest = max(largest, s.Live.DiskBytes)
			}
			return nil
		})
		messages := t.load(1, 1+passers, load.Spec{
			Bytes: size, InFlight: load.InFlightFor(size), Consume: true, MessagesMax: int64(10 * resting),
		})
		passed()
		t.Err = errors.Join(t.Err, watch.Wait())
		after := cluster.Get(t.Trial, t.Cluster.AsNodes().Read)
		t.figure("largest size of the log", report.MiB(int64(largest)), "MiB")
		t.figure("a node writes", after.CostSince(before, messages).KiB*1024/size, "times what passes")
	})
}

func measureBacklog(ctx context.Context, r *run) error {
	return r.withTrial(ctx, cluster.Spec{Queues: r.queues, Replicas: runner.Nodes, Pooled: true}, func(t trial) {
		t.load(0, r.queues, load.Spec{Bytes: smallSize, InFlight: 4096, MessagesMax: int64(r.count)})
		t.memory("filled")
		t.Pause(r.rest)
		t.memory("at rest")
		t.event("start", t.Cluster.Nodes, t.Cluster.Nodes)
		t.memory("restarted")
		pool := t.Leader()
		t.Do(func() error {
			return runner.FailIf(pool.Live.Ready < uint64(r.count), "the pool has only %d messages", pool.Live.Ready)
		})
	})
}

// load sends spec.MessagesMax messages to the queues from one number up to another, in turn. It returns their number.
func (t trial) load(from, to int, spec load.Spec) float64 {
	driver := &weidaload.Driver{Client: t.Dial(0), Want: t.Cluster.Want(), ID: "bench", Pooled: true}
	for i := from; i < to; i++ {
		driver.Queues = append(driver.Queues, cluster.QueueName(i))
	}
	t.Do(func() error {
		ctx, fail := context.WithCancelCause(t.Ctx)
		defer fail(nil)
		open := semaphore.NewWeighted(int64(spec.InFlight)) // messages that are unanswered, or with consumers unsettled
		s, err := driver.Open(ctx, spec, load.Events{Settled: func() { open.Release(1) }, Failed: fail})
		if err != nil {
			return err
		}
		answered := func(err error) {
			if err != nil {
				fail(err)
			} else if !spec.Consume {
				open.Release(1)
			}
		}
		var bodies load.Bodies
		for i := 0; err == nil && i < int(spec.MessagesMax) && open.Acquire(ctx, 1) == nil; i++ {
			err = s.Send(ctx, i%len(driver.Queues), bodies.Next(spec.Bytes), answered)
		}
		if err == nil && open.Acquire(ctx, int64(spec.InFlight)) != nil {
			err = context.Cause(ctx)
		}
		return errors.Join(err, s.Close())
	})
	return float64(spec.MessagesMax)
}
