package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"weida/internal/testbed/relay"
)

// catchUpBench is `bench catchup`.
type catchUpBench struct {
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
func (o *catchUpBench) Declare(f *flags) {
	f.describe("catchup", "A follower that has missed many messages, and a new replica")
	f.count(&o.messages, "messages", 2_000_000, 1, "number of messages of 100 to 900 bytes that the follower misses")
	f.delay(&o.roundTrip, "round-trip", 0, "between the nodes while they catch up")
	f.Float64Var(&o.load, "load", 0, "share of its full speed at which the producer goes on meanwhile")
	f.runs(3, "runs, each on a new cluster")
	f.gate("; not with --load")
	f.want("load", "0 to 1", func() bool { return o.load >= 0 && o.load <= 1 })
}

// Measure implements runner.Benchmark.
func (o *catchUpBench) Measure(ctx context.Context, r *run) error {
	for range r.Samples {
		spec := clusterSpec{queues: 1, replicas: 3, relayed: o.roundTrip > 0}
		if err := r.withTrial(ctx, spec, func(t *trial) { o.measureOnce(r, t) }); err != nil {
			return err
		}
	}
	slowest := func(c catchUp) float64 { return max(c.Follower, c.NewReplica) }
	switch {
	case o.load > 0:
	case o.roundTrip > 0:
		r.atLeast("MB a second of the slower replica", o.megabytes()/summarizeBy(o.CatchUps, slowest).Median, 10)
	default:
		share := summarizeBy(o.CatchUps, func(c catchUp) float64 { return slowest(c) / c.Publishing })
		r.atMost("time of the slower replica against publishing", share.Median, 0.5)
	}
	return nil
}

func (o *catchUpBench) megabytes() float64 {
	return float64(o.messages) * (catchUpBodyMin + catchUpBodyMax) / 2 / 1e6
}

func (o *catchUpBench) measureOnce(r *run, t *trial) {
	absent := lostReplica{leader: t.leader(queueName(0)).node}
	absent.node = (absent.leader + 1) % len(t.n.Nodes)
	t.kill(absent.node)
	m, messages := catchUp{Messages: o.messages}, mixedMessages(o.messages, catchUpBodyMin, catchUpBodyMax)
	m.Publishing = t.elapsed(func() error { return t.n.fill(t.ctx, messages) })
	r.announce(fmt.Sprintf("published in %.1f s", m.Publishing))
	if o.roundTrip > 0 {
		t.n.seeds.network.Set(relay.Faults{Delay: o.roundTrip / 2})
	}
	rate := o.load * float64(o.messages) / m.Publishing
	m.Follower = t.timeCatchUp(absent, rate)
	r.announce(fmt.Sprintf("the follower caught up in %.1f s", m.Follower))
	t.destroy(&absent)
	m.NewReplica = t.timeCatchUp(absent, rate)
	r.announce(fmt.Sprintf("the new replica caught up in %.1f s", m.NewReplica))
	o.CatchUps = append(o.CatchUps, m)
}

// WriteText implements report.Printer.
func (o *catchUpBench) WriteText(w io.Writer) {
	line := func(what string, seconds func(catchUp) float64) {
		s := summarizeBy(o.CatchUps, seconds)
		fmt.Fprintf(w, "  %-22s %.1f s (%.1f to %.1f)\n", what+":", s.Median, s.Min, s.Max)
	}
	fmt.Fprintf(w, "\n%s of %d to %d B\n", plural(o.CatchUps[0].Messages, "message"), catchUpBodyMin, catchUpBodyMax)
	line("publishing", func(c catchUp) float64 { return c.Publishing })
	line("a follower catches up", func(c catchUp) float64 { return c.Follower })
	line("a new replica does", func(c catchUp) float64 { return c.NewReplica })
}
