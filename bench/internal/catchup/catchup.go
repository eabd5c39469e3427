// Package catchup is `bench catchup`, which times a follower that has missed messages, and a new replica.
//
// bench catchup kills a follower's node, publishes messages, and starts the node again. It then kills that node,
// removes its replica and starts it once more, so that the cluster makes a new replica from a snapshot. Each time
// counts from the node's start until the replica holds what the leader had committed 100 ms before. A relay in the
// benchmark's process adds the --round-trip.
package catchup

import (
	"context"
	"fmt"
	"io"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/fuzz/testbed/relay"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	messages  int
	roundTrip time.Duration
	load      float64

	CatchUps []catchUp `json:"catch_ups,omitempty"`
}

// catchUp has the seconds of one run.
type catchUp struct {
	Messages   int     `json:"messages"`
	Publishing float64 `json:"publishing_seconds"`
	Follower   float64 `json:"follower_seconds"`    // from the start of its node
	NewReplica float64 `json:"new_replica_seconds"` // likewise, after the node has lost its replica
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("catchup", "A follower that has missed many messages, and a new replica")
	f.Number(&o.messages, "messages", 2_000_000, 1, "number of messages of 100 to 900 bytes that the follower misses")
	f.Delay(&o.roundTrip, "round-trip", 0, "between the nodes while they catch up")
	f.Float64Var(&o.load, "load", 0, "share of its full speed at which the producer goes on meanwhile")
	f.Runs(3, "runs, each on a new cluster")
	f.Gate("; not with --load")
	f.Want("load", "0 to 1", func() bool { return o.load >= 0 && o.load <= 1 })
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	for range r.Samples {
		spec := cluster.Spec{Queues: 1, Replicas: 3, Relayed: o.roundTrip > 0}
		if err := cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) { o.measureOnce(r, t) }); err != nil {
			return err
		}
	}
	slowest := func(c catchUp) float64 { return max(c.Follower, c.NewReplica) }
	switch {
	case o.load > 0:
	case o.roundTrip > 0:
		r.AtLeast("MB a second of the slower replica", o.megabytes()/report.SummarizeBy(o.CatchUps, slowest).Median, 10)
	default:
		share := report.SummarizeBy(o.CatchUps, func(c catchUp) float64 { return slowest(c) / c.Publishing })
		r.AtMost("time of the slower replica against publishing", share.Median, 0.5)
	}
	return nil
}

func (o *Bench) megabytes() float64 {
	return float64(o.messages) * (cluster.MixedBodyMin + cluster.MixedBodyMax) / 2 / 1e6
}

func (o *Bench) measureOnce(r *runner.Run, t *cluster.Trial) {
	absent := cluster.LostReplica{Leader: t.Leader(cluster.QueueName(0)).Node}
	absent.Node = (absent.Leader + 1) % len(t.Cluster.Nodes)
	t.Kill(absent.Node)
	m := catchUp{Messages: o.messages}
	messages := cluster.MixedMessages(o.messages, cluster.MixedBodyMin, cluster.MixedBodyMax)
	m.Publishing = t.Elapsed(func() error { return t.Cluster.FillFirst(t.Ctx, messages) })
	r.Announce(fmt.Sprintf("published in %.1f s", m.Publishing))
	if o.roundTrip > 0 {
		t.Cluster.Seeds.Network.Set(relay.Faults{Delay: o.roundTrip / 2})
	}
	rate := o.load * float64(o.messages) / m.Publishing
	m.Follower = t.TimeCatchUp(absent, rate)
	r.Announce(fmt.Sprintf("the follower caught up in %.1f s", m.Follower))
	t.Destroy(&absent)
	m.NewReplica = t.TimeCatchUp(absent, rate)
	r.Announce(fmt.Sprintf("the new replica caught up in %.1f s", m.NewReplica))
	o.CatchUps = append(o.CatchUps, m)
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	line := func(what string, seconds func(catchUp) float64) {
		s := report.SummarizeBy(o.CatchUps, seconds)
		fmt.Fprintf(w, "  %-22s %.1f s (%.1f to %.1f)\n", what+":", s.Median, s.Min, s.Max)
	}
	fmt.Fprintf(w, "\n%s of %d to %d B\n", report.Plural(o.CatchUps[0].Messages, "message"), cluster.MixedBodyMin,
		cluster.MixedBodyMax)
	line("publishing", func(c catchUp) float64 { return c.Publishing })
	line("a follower catches up", func(c catchUp) float64 { return c.Follower })
	line("a new replica does", func(c catchUp) float64 { return c.NewReplica })
}
