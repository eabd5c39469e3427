package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"weida/bench/internal/load"
)

// lostReplica is a follower of the stream whose node is down and has lost its files.
type lostReplica struct {
	leader, node int
	id           uint64
}

// loseReplica destroys the stream's replica on a node that leads neither queue.
func (n *cluster) loseReplica(ctx context.Context) (lost lostReplica, err error) {
	stream, err := n.leader(ctx, queueName(0))
	other, unled := n.leader(ctx, queueName(1))
	if err := errors.Join(err, unled); err != nil {
		return lost, err
	}
	for lost.leader = stream.node; lost.node == stream.node || lost.node == other.node; {
		lost.node++
	}
	lost.id, err = n.destroyReplica(ctx, lost.node)
	return lost, err
}

// withLostReplica calls f on a new cluster, because a node replaces a replica only once in ten minutes.
func (o *historyBench) withLostReplica(ctx context.Context, r *run, messages int, f func(*cluster, lostReplica) error,
) error {
	return r.withCluster(ctx, o.streamSpec(0), func(ctx context.Context, _ *run, n *cluster) error {
		if err := n.fillStream(ctx, messages); err != nil {
			return err
		}
		lost, err := n.loseReplica(ctx)
		if err != nil {
			return err
		}
		return f(n, lost)
	})
}

func (o *historyBench) replica(ctx context.Context, r *run) error {
	messages := o.scaled(10 << 30 / load.StreamBody)
	if err := needSpace(r.dir, int64(messages)*load.StreamBody*7/4*load.Nodes); err != nil {
		return err
	}
	var seconds float64
	err := o.withLostReplica(ctx, r, messages, func(n *cluster, lost lostReplica) (err error) {
		seconds, err = n.timeCatchUp(ctx, lost.leader, lost.node, lost.id, 0)
		return err
	})
	if err != nil {
		return err
	}
	r.figure("seconds for a new replica of "+plural(messages, "message"), seconds)
	err = o.withLostReplica(ctx, r, messages, func(n *cluster, lost lostReplica) error {
		return n.interruptInstall(ctx, r, lost, uint64(messages))
	})
	if err != nil || o.nats.program == "" {
		return err
	}
	rival, err := o.onJetStream(r, "nats-replica", messages)
	if err == nil {
		r.figure("seconds for a new replica on JetStream", rival[0])
		r.atMost("time for a new replica, times JetStream", seconds/rival[0], 1.5)
	}
	return err
}

// interruptInstall kills a node that has fetched half of a stream, and compares how many bodies it lacks before and
// after.
func (n *cluster) interruptInstall(ctx context.Context, r *run, lost lostReplica, messages uint64) error {
	before, err := n.startUntilLeft(ctx, lost, messages/2)
	if err != nil {
		return err
	}
	if before == 0 {
		r.announce("the install has ended before it could be interrupted; raise --scale")
		return nil
	}
	n.admins[lost.node].Close()
	if err := n.Nodes[lost.node].Kill(); err != nil {
		return err
	}
	after, err := n.startUntilLeft(ctx, lost, math.MaxUint64)
	if err != nil {
		return err
	}
	r.below("percent fetched again after a kill", 100*float64(after-min(before, after))/float64(messages), 5)
	return n.awaitFollowers(ctx, lost.leader, lost.id)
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
