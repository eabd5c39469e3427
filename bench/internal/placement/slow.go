package placement

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/fuzz/testbed/latency"
	"weida/fuzz/testbed/relay"
	"weida/internal/lists"
)

// slowGrace is how long a cluster has to take the leadership from a slow node.
const slowGrace = 30 * time.Second

func (o *Bench) pauses(r *runner.Run, t *cluster.Trial) {
	o.timeSlowLeader(r, t, "pauses", func(node int, until time.Time) {
		for x := t.Cluster.Nodes[node]; time.Now().Before(until) && t.Err == nil; t.Pause(30 * time.Millisecond) {
			t.Do(x.Freeze)
			t.Pause(570 * time.Millisecond)
			t.Do(x.Thaw)
		}
	})
}

func (o *Bench) loss(r *runner.Run, t *cluster.Trial) {
	o.timeSlowLeader(r, t, "packet loss", func(node int, until time.Time) {
		lost := func(from, to int) bool { return (from == node || to == node) && rand.IntN(5) == 0 }
		t.Cluster.Seeds.Network.Set(relay.Faults{Cut: lost})
		t.Pause(time.Until(until))
	})
}

// timeSlowLeader compares the latency of publishes before a fault of the leader's node with that from slowGrace on. The
// client dials that node first.
func (o *Bench) timeSlowLeader(r *runner.Run, t *cluster.Trial, what string, fault func(node int, until time.Time)) {
	leader := t.Leader(cluster.QueueName(0)).Node
	options := latency.Options{
		Queue: cluster.QueueName(0), Rate: 100, Bytes: cluster.SmallBody, Redelivery: true,
		Producer: client.ProducerOptions{ID: "probe", Want: cluster.WantOf(3)},
		Consumer: client.ConsumerOptions{Subscription: "s"},
	}
	var before, after latency.Window
	probe := t.Probe(t.Dial(leader), options, func() {
		before = t.Pause(o.rest)
		after = latency.Window{From: before.To.Add(slowGrace), To: before.To.Add(slowGrace + o.rest)}
		fault(leader, after.To)
	})
	if t.Err != nil {
		return
	}
	calm, slow := latency.Summarize(probe.Within(before).Confirmed), latency.Summarize(probe.Within(after).Confirmed)
	r.Figure("ms of the median publish before the "+what, calm.P50.Seconds()*1000)
	r.Figure("p99 after 30 s of "+what+" against before", slow.Ratio(calm))
	r.AtMost("median after 30 s of "+what+" against before", slow.P50.Seconds()/calm.P50.Seconds(), 3)
}

func (o *Bench) load(r *runner.Run, t *cluster.Trial) {
	c, before := t.Dial(0), sumOfTerms(t)
	loading, cancel := context.WithCancel(t.Ctx) // a deadline would fail a dial before the context reports its end
	defer cancel()
	time.AfterFunc(o.loadFor, cancel)
	var all errgroup.Group
	var accepted atomic.Int64
	for i := 0; i < t.Cluster.Spec.Queues && t.Err == nil; i++ {
		u := cluster.Consumption{
			Queue: cluster.QueueName(i), Options: client.ConsumerOptions{Subscription: "s", Credit: 1024},
			Check: func(*client.Delivery) error { return nil }, Settled: func() { accepted.Add(1) },
		}
		all.Go(func() error { return untilEnd(loading, publishAtFullSpeed(loading, c, u.Queue)) })
		all.Go(func() error { return untilEnd(loading, u.Run(loading, loading, c)) })
	}
	t.Do(all.Wait)
	r.Figure("messages a second under full load", float64(accepted.Load())/o.loadFor.Seconds())
	r.AtMost("changes of leader under full load", float64(sumOfTerms(t)-before)/float64(t.Cluster.Spec.Replicas), 0)
}

// untilEnd drops an error that came after the end of ctx.
func untilEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func publishAtFullSpeed(ctx context.Context, c *client.Client, queue string) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{ID: "load", Want: cluster.WantOf(3)})
	for m := range cluster.MixedMessages(1<<62, cluster.MixedBodyMin, cluster.MixedBodyMax) {
		if err != nil {
			break
		}
		err = p.Send(ctx, m, func(client.Result) {})
	}
	return err
}

// sumOfTerms adds the terms of all replicas, including those of the control group.
func sumOfTerms(t *cluster.Trial) uint64 {
	return lists.Sum(t.Replicas(), func(r cluster.Replica) uint64 { return r.Term })
}
