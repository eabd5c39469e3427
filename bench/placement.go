package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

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

var placementScenarios = map[string]func(*placementBench, context.Context, *run) error{
	"repair": (*placementBench).repair, "grow": (*placementBench).grow, "pauses": (*placementBench).pauses,
	"loss": (*placementBench).loss, "load": (*placementBench).load,
}

func (o *placementBench) command(r *run) *cobra.Command {
	c := &cobra.Command{
		Use: "placement", Short: "Repairs, rebalances and slow nodes",
		Long: `Measures how a cluster heals and balances itself. Each scenario has a cluster of its own.

  repair   one of five nodes is killed, and the others take over its replicas
  grow     three nodes get three more, and are rebalanced
  pauses   a leader's process is stopped for 570 ms of every 600
  loss     a leader's node loses 20 % of its packets
  load     all nodes are under full load, which must move no leader`,
	}
	f := c.Flags()
	f.StringSliceVar(&o.what, "what", []string{"repair", "grow", "pauses", "loss", "load"}, "the scenarios")
	f.IntVar(&o.queues, "queues", 1000, "number of queues in repair and grow")
	f.DurationVar(&o.rest, "rest", 10*time.Second, "length of a steady phase in which latency is measured")
	f.DurationVar(&o.loadFor, "load-for", 10*time.Minute, "length of load")
	f.BoolVar(&r.gate, "gate", false, gateUsage)
	return c
}

func (o *placementBench) prepare(r *run) error {
	for _, what := range o.what {
		if placementScenarios[what] == nil {
			return fmt.Errorf("--what %s: want repair, grow, pauses, loss or load", what)
		}
	}
	if r.Samples = 1; o.queues < 10 || min(o.rest, o.loadFor) <= 0 {
		return errors.New("--queues must be at least 10, and --rest and --load-for positive")
	}
	return nil
}

func (o *placementBench) measure(ctx context.Context, r *run) error {
	for _, what := range o.what {
		r.announce(what)
		if err := placementScenarios[what](o, ctx, r); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	return nil
}

func (o *placementBench) repair(ctx context.Context, r *run) error {
	spec := clusterSpec{nodes: 5, queues: o.queues, replicas: 3}
	return r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
		if _, err := n.admins[0].SetRepairAfter(ctx, repairAfter.String()); err != nil {
			return err
		}
		lost := n.Nodes[4]
		seconds, err := o.timeMoves(ctx, r, n, "repair", func() error {
			return errors.Join(lost.Kill(), load.Pause(ctx, repairAfter))
		}, func() error {
			waiting, cancel := context.WithTimeout(ctx, recoveryTimeout)
			defer cancel()
			for {
				counts, moving, err := n.replicaCounts(waiting)
				if err != nil || counts[4]+moving == 0 {
					return err
				}
				_ = load.Pause(waiting, time.Second) // the next request reports the end of the context
			}
		})
		r.atMost("seconds from repairAfter until all replicas are back", seconds, 60)
		return errors.Join(err, lost.Launch()) // the end of a cluster checks that all nodes run
	})
}

func (o *placementBench) grow(ctx context.Context, r *run) error {
	return r.withCluster(ctx, clusterSpec{nodes: 6, replicas: 3}, func(ctx context.Context, r *run, n *cluster) error {
		api := n.admins[0]
		changeNewNodes := func(verb control.Verb) error {
			return forEach(3, 1, func(i int) error {
				return n.await(ctx, time.Minute, func() error {
					_, err := api.ChangeNode(ctx, verb, n.Nodes[3+i].Name, adminclient.ChangeOptions{})
					return err
				})
			})
		}
		err := errors.Join(changeNewNodes(control.NodeDrain), n.createQueues(ctx, o.queues),
			changeNewNodes(control.NodeUndrain), n.awaitLeaders(ctx))
		if err != nil {
			return err
		}
		var planned []int
		rebalance := func() error {
			plan, err := api.Rebalance(ctx, false)
			if err != nil {
				return err
			}
			planned = append(planned, len(plan.Moves))
			return api.AwaitRebalance(ctx)
		}
		if _, err := o.timeMoves(ctx, r, n, "rebalance", func() error { return nil }, rebalance); err != nil {
			return err
		}
		counts, _, err := n.replicaCounts(ctx)
		if err = errors.Join(err, rebalance()); err != nil {
			return err
		}
		r.atMost("most replicas of a node against the fewest", float64(slices.Max(counts))/float64(slices.Min(counts)), 1.1)
		r.atMost("planned moves against the fewest possible", float64(planned[0])/(1.5*float64(o.queues+1)), 1.1)
		r.atMost("moves of a second rebalance", float64(planned[1]), 0)
		return nil
	})
}

// timeMoves puts a message into each queue, and measures the latency of a queue that is pinned to the first three nodes
// before and during the moves. cause makes them begin. It returns the seconds that moves has taken.
func (o *placementBench) timeMoves(ctx context.Context, r *run, n *cluster, what string, cause, moves func() error) (
	float64, error,
) {
	pinned := control.QueueSpec{Replicas: 3}
	pinned.Placement.Nodes = []string{n.Nodes[0].Name, n.Nodes[1].Name, n.Nodes[2].Name}
	if _, err := n.admins[0].ApplyQueue(ctx, "pinned", pinned); err != nil {
		return 0, err
	}
	c, err := n.Dial(ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := forEach(o.queues, 16, func(i int) error { return publishOnce(ctx, c, queueName(i)) }); err != nil {
		return 0, err
	}
	probe, err := latency.Start(ctx, c, latency.Options{
		Queue: "pinned", Rate: 200, Bytes: smallBody, Producer: client.ProducerOptions{ID: "probe", Want: wantOf(3)},
	})
	if err != nil {
		return 0, err
	}
	before := latency.Window{From: time.Now(), To: time.Now().Add(o.rest)}
	err = errors.Join(load.Pause(ctx, o.rest), cause())
	during := latency.Window{From: time.Now()}
	err = errors.Join(err, moves())
	during.To = time.Now()
	if err = errors.Join(err, probe.End(ctx), errors.Join(probe.Errors()...)); err != nil {
		return 0, err
	}
	calm, busy := latency.Summarize(probe.Within(before).Confirmed), latency.Summarize(probe.Within(during).Confirmed)
	seconds := during.To.Sub(during.From).Seconds()
	r.figure("seconds of the "+what, seconds)
	r.figure("ms of another queue's p99 before it", calm.P99.Seconds()*1000)
	r.atMost("p99 of another queue during the "+what+" against before", busy.Ratio(calm), 2)
	return seconds, nil
}

func publishOnce(ctx context.Context, c *client.Client, queue string) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{ID: "fill", Want: wantOf(3)})
	if err != nil {
		return err
	}
	res, err := p.Publish(ctx, client.Message{Bytes: make([]byte, smallBody)})
	if err == nil && res.Outcome != client.OK {
		err = res.Err
	}
	return errors.Join(err, p.Close(ctx))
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
