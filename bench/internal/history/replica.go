package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"weida/bench/internal/load"
)

// loseReplica destroys the stream's replica on a node that leads neither queue.
func (t *trial) loseReplica() lostReplica {
	lost, other := lostReplica{leader: t.leader(queueName(0)).node}, t.leader(queueName(1)).node
	for lost.node == lost.leader || lost.node == other {
		lost.node++
	}
	t.destroy(&lost)
	return lost
}

// withFilledStream runs steps on a new cluster whose stream has so many messages.
func withFilledStream(ctx context.Context, r *run, spec clusterSpec, messages int, steps func(*trial)) error {
	return r.withTrial(ctx, spec, func(t *trial) {
		t.err = t.n.fillStream(ctx, messages)
		steps(t)
	})
}

// replica uses two clusters, because a node replaces a replica only once in ten minutes.
func (o *historyBench) replica(ctx context.Context, r *run) error {
	messages := o.scaled(10 << 30 / load.StreamBody)
	if err := needSpace(r.dir, int64(messages)*load.StreamBody*7/4*load.Nodes); err != nil {
		return err
	}
	var seconds float64
	err := withFilledStream(ctx, r, o.streamSpec(0), messages, func(t *trial) {
		seconds = t.timeCatchUp(t.loseReplica(), 0)
	})
	if err != nil {
		return err
	}
	r.figure("seconds for a new replica of "+plural(messages, "message"), seconds)
	err = withFilledStream(ctx, r, o.streamSpec(0), messages, func(t *trial) { t.interruptInstall(r, uint64(messages)) })
	if err != nil || r.nats == "" {
		return err
	}
	rival, err := onJetStream[[]float64](r, "nats-replica", messages)
	if err == nil {
		r.figure("seconds for a new replica on JetStream", rival[0])
		r.atMost("time for a new replica, times JetStream", seconds/rival[0], 1.5)
	}
	return err
}

// interruptInstall kills a node that has fetched half of a stream, and compares how many bodies it lacks before and
// after.
func (t *trial) interruptInstall(r *run, messages uint64) {
	lost := t.loseReplica()
	before := get(t, func() (uint64, error) { return t.n.startUntilLeft(t.ctx, lost, messages/2) })
	if before == 0 && t.err == nil {
		r.announce("the install has ended before it could be interrupted; raise --scale")
		return
	}
	t.kill(lost.node)
	after := get(t, func() (uint64, error) { return t.n.startUntilLeft(t.ctx, lost, math.MaxUint64) })
	r.below("percent fetched again after a kill", 100*float64(after-min(before, after))/float64(messages), 5)
	t.do(func() error { return t.n.awaitFollowers(t.ctx, lost) })
}

// startUntilLeft starts a node, and waits until its install is advancing and lacks at most so many bodies. It returns
// their number, or 0 if the install has ended.
func (n *cluster) startUntilLeft(ctx context.Context, lost lostReplica, most uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err := n.Nodes[lost.node].Start()
	for last := uint64(0); err == nil; err = load.Pause(ctx, 10*time.Millisecond) {
		if g, unopened := n.queueOn(ctx, lost.node); unopened == nil {
			left := g.Replication.InstallBodiesLeft
			if g.Applied > 0 || left > 0 && left < last && left <= most {
				return left, nil
			}
			last = left
		}
	}
	return 0, fmt.Errorf("wait for the install: %w", err)
}
