package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/latency"
)

// placementBench is `bench placement`.
type placementBench struct {
	what    []string
	queues  int
	rest    time.Duration // for which the latency is measured without a fault
	loadFor time.Duration
}

// repairAfter is long enough for the leaders of all queues to have missed a node.
const repairAfter = 45 * time.Second

// Declare implements runner.Benchmark.
func (o *placementBench) Declare(f *flags) {
	f.describe("placement", "Repairs, rebalances and slow nodes")
	f.cmd.Long = `Measures how a cluster heals and balances itself. Each scenario has a cluster of its own.

  repair   one of five nodes is killed, and the others take over its replicas
  grow     three nodes get three more, and are rebalanced
  pauses   a leader's process is stopped for 570 ms of every 600
  loss     a leader's node loses 20 % of its packets
  load     all nodes are under full load, which must move no leader`
	f.someOf(&o.what, "what", []string{"repair", "grow", "pauses", "loss", "load"}, "the scenarios")
	f.count(&o.queues, "queues", 1000, 10, "number of queues in repair and grow")
	f.period(&o.rest, "rest", 10*time.Second, "length of a steady phase in which latency is measured")
	f.period(&o.loadFor, "load-for", 10*time.Minute, "length of load")
	f.gate("")
}

// Measure implements runner.Benchmark.
func (o *placementBench) Measure(ctx context.Context, r *run) error {
	on := func(spec clusterSpec, steps func(*run, *trial)) func(context.Context, *run) error {
		return func(ctx context.Context, r *run) error { return r.withTrial(ctx, spec, func(t *trial) { steps(r, t) }) }
	}
	return r.each(ctx, o.what, scenarios{
		"repair": on(clusterSpec{nodes: 5, queues: o.queues, replicas: 3}, o.repair),
		"grow":   on(clusterSpec{nodes: 6, replicas: 3}, o.grow),
		"pauses": on(clusterSpec{queues: 1, replicas: 3}, o.pauses),
		"loss":   on(clusterSpec{queues: 1, replicas: 3, relayed: true}, o.loss),
		"load":   on(clusterSpec{queues: 30, replicas: 3, balanced: true}, o.load),
	})
}

func (o *placementBench) repair(r *run, t *trial) {
	_, t.err = t.n.admins[0].SetRepairAfter(t.ctx, repairAfter.String())
	const lost = 4
	seconds := o.timeMoves(r, t, "repair", func() {
		t.kill(lost)
		t.pause(repairAfter)
	}, func() error {
		waiting, cancel := context.WithTimeout(t.ctx, recoveryTimeout)
		defer cancel()
		for {
			counts, moving, err := t.n.replicaCounts(waiting)
			if err != nil || counts[lost]+moving == 0 {
				return err
			}
			_ = load.Pause(waiting, time.Second) // the next request reports the end of the context
		}
	})
	r.atMost("seconds from repairAfter until all replicas are back", seconds, 60)
	t.do(t.n.Nodes[lost].Launch) // the end of a cluster checks that all nodes run
}

func (o *placementBench) grow(r *run, t *trial) {
	ctx, api := t.ctx, t.n.admins[0]
	changeNewNodes := func(verb control.Verb) {
		for _, x := range t.n.Nodes[3:] {
			t.await(time.Minute, func() error {
				_, err := api.ChangeNode(ctx, verb, x.Name, adminclient.ChangeOptions{})
				return err
			})
		}
	}
	changeNewNodes(control.NodeDrain)
	t.do(func() error { return t.n.createQueues(ctx, o.queues) })
	changeNewNodes(control.NodeUndrain)
	t.awaitLeaders()
	var planned float64
	rebalance := func() error {
		plan, err := api.Rebalance(ctx, false)
		if err != nil {
			return err
		}
		planned = float64(len(plan.Moves))
		return api.AwaitRebalance(ctx)
	}
	o.timeMoves(r, t, "rebalance", func() {}, rebalance)
	counts, _, err := t.n.replicaCounts(ctx)
	t.err = errors.Join(t.err, err)
	r.atMost("most replicas of a node against the fewest", float64(slices.Max(counts))/float64(slices.Min(counts)), 1.1)
	r.atMost("planned moves against the fewest possible", planned/(1.5*float64(o.queues+1)), 1.1)
	t.do(rebalance)
	r.atMost("moves of a second rebalance", planned, 0)
}

// timeMoves puts a message into each queue, and measures the latency of a queue that is pinned to the first three nodes
// before and during the moves. cause makes them begin. It returns the seconds that moves has taken.
func (o *placementBench) timeMoves(r *run, t *trial, what string, cause func(), moves func() error) float64 {
	pinned := control.QueueSpec{Replicas: 3}
	pinned.Placement.Nodes = []string{t.n.Nodes[0].Name, t.n.Nodes[1].Name, t.n.Nodes[2].Name}
	t.apply("pinned", pinned)
	c := t.dial(0)
	t.do(func() error {
		return forEach(o.queues, 16, func(i int) error { return publishOnce(t.ctx, c, queueName(i)) })
	})
	options := latency.Options{
		Queue: "pinned", Rate: 200, Bytes: smallBody, Producer: client.ProducerOptions{ID: "probe", Want: wantOf(3)},
	}
	var before, during latency.Window
	probe := t.probe(c, options, func() {
		before = t.pause(o.rest)
		cause()
		during = t.window(moves)
	})
	if t.err != nil {
		return 0
	}
	calm, busy := latency.Summarize(probe.Within(before).Confirmed), latency.Summarize(probe.Within(during).Confirmed)
	seconds := during.To.Sub(during.From).Seconds()
	r.figure("seconds of the "+what, seconds)
	r.figure("ms of another queue's p99 before it", calm.P99.Seconds()*1000)
	r.atMost("p99 of another queue during the "+what+" against before", busy.Ratio(calm), 2)
	return seconds
}

func publishOnce(ctx context.Context, c *client.Client, queue string) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{ID: "fill", Want: wantOf(3)})
	if err != nil {
		return err
	}
	return errors.Join(publishChecked(ctx, p, client.Message{Bytes: make([]byte, smallBody)}), p.Close(ctx))
}

// replicaCounts returns the replicas of each node, and how many queues are being changed.
func (n *cluster) replicaCounts(ctx context.Context) (counts []int, moving int, _ error) {
	queues, err := n.admins[0].Queues(ctx, adminclient.ListOptions{Local: true})
	counts = make([]int, len(n.Nodes))
	for _, q := range queues {
		if q.Status.Step != control.Steady {
			moving++
		}
		for i, x := range n.Nodes {
			if slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Node == x.Key.String() }) {
				counts[i]++
			}
		}
	}
	return counts, moving, err
}
