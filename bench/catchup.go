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

func (o *catchUpBench) declare(f *flags) {
	f.describe("catchup", "A follower that has missed many messages, and a new replica")
	f.count(&o.messages, "messages", 2_000_000, 1, "number of messages of 100 to 900 bytes that the follower misses")
	f.delay(&o.roundTrip, "round-trip", 0, "between the nodes while they catch up")
	f.Float64Var(&o.load, "load", 0, "share of its full speed at which the producer goes on meanwhile")
	f.runs(3, "runs, each on a new cluster")
	f.gate("; not with --load")
	f.want("load", "0 to 1", func() bool { return o.load >= 0 && o.load <= 1 })
}

func (o *catchUpBench) measure(ctx context.Context, r *run) error {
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
	r.CatchUps = append(r.CatchUps, m)
}

// lostReplica is a follower of the first queue whose node is down.
type lostReplica struct {
	leader, node int
	id           uint64 // 0 while it has its files
}

// destroy kills the node of a replica, and removes the replica's files.
func (t *trial) destroy(lost *lostReplica) {
	g := get(t, func() (status.Group, error) { return t.n.queueOn(t.ctx, lost.node) })
	t.kill(lost.node)
	t.do(func() error {
		lost.id = g.Replication.Self
		return os.RemoveAll(filepath.Join(t.n.Nodes[lost.node].Dir, "groups", fmt.Sprint(g.ID)))
	})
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
func (t *trial) timeCatchUp(lost lostReplica, rate float64) float64 {
	loading, stop := context.WithCancel(t.ctx)
	produced := make(chan error, 1)
	go func() { produced <- t.n.fill(t.ctx, pacedMessages(loading, rate)) }()
	seconds := t.elapsed(t.n.Nodes[lost.node].Start)
	seconds += t.elapsed(func() error { return t.n.awaitFollowers(t.ctx, lost) })
	stop()
	t.err = errors.Join(t.err, <-produced)
	return seconds
}

// awaitFollowers waits until three replicas other than lost hold what was committed at the poll before.
func (n *cluster) awaitFollowers(ctx context.Context, lost lostReplica) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for committed := uint64(math.MaxUint64); ; {
		g, err := n.queueOn(ctx, lost.leader)
		if err != nil {
			return err
		}
		lags := func(f status.Follower) bool { return f.Match < committed || f.Replica.Replica == lost.id }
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
	line := func(what string, seconds func(catchUp) float64) {
		s := summarizeBy(r.CatchUps, seconds)
		fmt.Fprintf(w, "  %-22s %.1f s (%.1f to %.1f)\n", what+":", s.Median, s.Min, s.Max)
	}
	fmt.Fprintf(w, "\n%s of %d to %d B\n", plural(r.CatchUps[0].Messages, "message"), catchUpBodyMin, catchUpBodyMax)
	line("publishing", func(c catchUp) float64 { return c.Publishing })
	line("a follower catches up", func(c catchUp) float64 { return c.Follower })
	line("a new replica does", func(c catchUp) float64 { return c.NewReplica })
}
