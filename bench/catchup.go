package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/internal/admin/status"
	"weida/internal/testbed/relay"
)

// catchUpBench is `bench catchup`.
type catchUpBench struct {
	messages  int
	roundTrip time.Duration
	load      float64
}

// The bodies have 500 bytes on average.
const catchUpBodyMin, catchUpBodyMax = 100, 900

// catchUp has the seconds of one run.
type catchUp struct {
	Messages   int     `json:"messages"`
	Publishing float64 `json:"publishing_seconds"`
	Follower   float64 `json:"follower_seconds"`    // from the start of its node
	NewReplica float64 `json:"new_replica_seconds"` // likewise, after the node has lost its replica
}

func (o *catchUpBench) command(r *run) *cobra.Command {
	c := &cobra.Command{Use: "catchup", Short: "A follower that has missed many messages, and a new replica"}
	f := c.Flags()
	f.IntVar(&o.messages, "messages", 2_000_000, "number of messages of 100 to 900 bytes that the follower misses")
	f.DurationVar(&o.roundTrip, "round-trip", 0, "between the nodes while they catch up")
	f.Float64Var(&o.load, "load", 0, "share of its full speed at which the producer goes on meanwhile")
	f.IntVar(&r.Samples, "runs", 3, "runs, each on a new cluster")
	f.BoolVar(&r.gate, "gate", false, gateUsage+"; not with --load")
	return c
}

func (o *catchUpBench) prepare(r *run) error {
	if min(o.messages, r.Samples) < 1 || o.roundTrip < 0 || o.load < 0 || o.load > 1 {
		return errors.New("--messages and --runs must be positive, --round-trip not negative, and --load from 0 to 1")
	}
	return nil
}

func (o *catchUpBench) measure(ctx context.Context, r *run) error {
	for range r.Samples {
		spec, seeds := clusterSpec{queues: 1, replicas: 3}, new(relayedSeeds)
		if o.roundTrip > 0 {
			spec.configure = seeds.configure
		}
		err := r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
			return o.measureCluster(ctx, r, n, seeds.network)
		})
		if err := errors.Join(err, seeds.err, seeds.close()); err != nil {
			return err
		}
	}
	slowest := func(c catchUp) float64 { return max(c.Follower, c.NewReplica) }
	switch {
	case o.load > 0:
	case o.roundTrip > 0:
		r.atLeast("MB a second of the slower replica", o.megabytes()/summarizeBy(r.CatchUps, slowest).Median, 10)
	default:
		share := summarizeBy(r.CatchUps, func(c catchUp) float64 { return slowest(c) / c.Publishing })
		r.atMost("time of the slower replica against publishing", share.Median, 0.5)
	}
	return nil
}

func (o *catchUpBench) megabytes() float64 {
	return float64(o.messages) * (catchUpBodyMin + catchUpBodyMax) / 2 / 1e6
}

// measureCluster is one run. network is nil without a round trip.
func (o *catchUpBench) measureCluster(ctx context.Context, r *run, n *cluster, network *relay.Network) error {
	leader, err := n.leader(ctx, queueName(0))
	if err != nil {
		return err
	}
	absent := (leader.node + 1) % len(n.Nodes)
	if err := n.Nodes[absent].Kill(); err != nil {
		return err
	}
	n.admins[absent].Close()
	m, began := catchUp{Messages: o.messages}, time.Now()
	if err := n.fill(ctx, mixedMessages(o.messages, catchUpBodyMin, catchUpBodyMax)); err != nil {
		return err
	}
	m.Publishing = time.Since(began).Seconds()
	r.announce(fmt.Sprintf("published in %.1f s", m.Publishing))
	if network != nil {
		network.Set(relay.Faults{Delay: o.roundTrip / 2})
	}
	rate := o.load * float64(o.messages) / m.Publishing
	if m.Follower, err = n.timeCatchUp(ctx, leader.node, absent, 0, rate); err != nil {
		return err
	}
	r.announce(fmt.Sprintf("the follower caught up in %.1f s", m.Follower))
	lost, err := n.destroyReplica(ctx, absent)
	if err != nil {
		return err
	}
	m.NewReplica, err = n.timeCatchUp(ctx, leader.node, absent, lost, rate)
	r.announce(fmt.Sprintf("the new replica caught up in %.1f s", m.NewReplica))
	r.CatchUps = append(r.CatchUps, m)
	return err
}

// destroyReplica kills a node and removes its replica of the queue, whose id it returns.
func (n *cluster) destroyReplica(ctx context.Context, node int) (uint64, error) {
	g, err := n.queueOn(ctx, node)
	if err != nil {
		return 0, err
	}
	n.admins[node].Close()
	x := n.Nodes[node]
	return g.Replication.Self, errors.Join(x.Kill(), os.RemoveAll(filepath.Join(x.Dir, "groups", fmt.Sprint(g.ID))))
}

// queueOn returns a node's view of its replica of the first queue.
func (n *cluster) queueOn(ctx context.Context, node int) (status.Group, error) {
	facts, err := n.admins[node].LocalGroups(ctx)
	if err != nil {
		return status.Group{}, err
	}
	for _, g := range facts.Groups {
		if g.Queue == queueName(0) && g.Replication != nil {
			return g, nil
		}
	}
	return status.Group{}, fmt.Errorf("node %s has no replica of the queue", n.Nodes[node].Name)
}

// timeCatchUp starts the absent node, and returns the seconds until awaitFollowers ends. Meanwhile a producer sends
// rate messages a second.
func (n *cluster) timeCatchUp(ctx context.Context, leader, absent int, lost uint64, rate float64) (float64, error) {
	loading, stop := context.WithCancel(ctx)
	defer stop()
	produced := make(chan error, 1)
	go func() { produced <- n.fill(ctx, pacedMessages(loading, rate)) }()
	began := time.Now()
	err := n.Nodes[absent].Start()
	if err == nil {
		err = n.awaitFollowers(ctx, leader, lost)
	}
	seconds := time.Since(began).Seconds()
	stop()
	return seconds, errors.Join(err, <-produced)
}

// awaitFollowers waits until three replicas other than lost hold what was committed at the poll before.
func (n *cluster) awaitFollowers(ctx context.Context, leader int, lost uint64) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for committed := uint64(math.MaxUint64); ; {
		g, err := n.queueOn(ctx, leader)
		if err != nil {
			return err
		}
		lags := func(f status.Follower) bool { return f.Match < committed || f.Replica.Replica == lost }
		if len(slices.DeleteFunc(g.Replication.Followers, lags)) == len(n.Nodes) {
			return nil
		}
		committed = g.Committed
		if err := load.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// pacedMessages yields rate messages a second until ctx ends.
func pacedMessages(ctx context.Context, rate float64) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		sent, began := 0.0, time.Now()
		for m := range mixedMessages(math.MaxInt, catchUpBodyMin, catchUpBodyMax) {
			for sent >= rate*time.Since(began).Seconds() && ctx.Err() == nil {
				time.Sleep(5 * time.Millisecond)
			}
			if sent++; ctx.Err() != nil || !yield(m) {
				return
			}
		}
	}
}

func (r *report) catchUpLines(w io.Writer) {
	if len(r.CatchUps) == 0 {
		return
	}
	line := func(what string, seconds func(catchUp) float64) {
		s := summarizeBy(r.CatchUps, seconds)
		fmt.Fprintf(w, "  %-22s %.1f s (%.1f to %.1f)\n", what+":", s.Median, s.Min, s.Max)
	}
	fmt.Fprintf(w, "\n%s of %d to %d B\n", plural(r.CatchUps[0].Messages, "message"), catchUpBodyMin, catchUpBodyMax)
	line("publishing", func(c catchUp) float64 { return c.Publishing })
	line("a follower catches up", func(c catchUp) float64 { return c.Follower })
	line("a new replica does", func(c catchUp) float64 { return c.NewReplica })
}
