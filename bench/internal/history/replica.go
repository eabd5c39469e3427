package history

import (
	"context"
	"fmt"
	"math"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// loseReplica destroys the stream's replica on a node that leads neither queue.
func loseReplica(t *cluster.Trial) cluster.LostReplica {
	lost, other := cluster.LostReplica{Leader: t.Leader(cluster.QueueName(0)).Node}, t.Leader(cluster.QueueName(1)).Node
	for lost.Node == lost.Leader || lost.Node == other {
		lost.Node++
	}
	t.Destroy(&lost)
	return lost
}

// withFilledStream runs steps on a new cluster whose stream has so many messages.
func withFilledStream(ctx context.Context, r *runner.Run, spec cluster.Spec, messages int,
	steps func(*cluster.Trial),
) error {
	return cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
		t.Err = fillStream(ctx, t.Cluster, messages)
		steps(t)
	})
}

// replica uses two clusters, because a node replaces a replica only once in ten minutes.
func (o *Bench) replica(ctx context.Context, r *runner.Run) error {
	messages := o.scaled(10 << 30 / load.StreamBody)
	if err := runner.NeedSpace(r.Dir, int64(messages)*load.StreamBody*7/4*load.Nodes); err != nil {
		return err
	}
	var seconds float64
	err := withFilledStream(ctx, r, o.streamSpec(0), messages, func(t *cluster.Trial) {
		seconds = t.TimeCatchUp(loseReplica(t), 0)
	})
	if err != nil {
		return err
	}
	r.Figure("seconds for a new replica of "+report.Plural(messages, "message"), seconds)
	err = withFilledStream(ctx, r, o.streamSpec(0), messages,
		func(t *cluster.Trial) { interruptInstall(t, r, uint64(messages)) })
	if err != nil || r.NATS == "" {
		return err
	}
	rival, err := runner.OnJetStream[[]float64](r, "nats-replica", messages)
	if err == nil {
		r.Figure("seconds for a new replica on JetStream", rival[0])
		r.AtMost("time for a new replica, times JetStream", seconds/rival[0], 1.5)
	}
	return err
}

// interruptInstall kills a node that has fetched half of a stream, and compares how many bodies it lacks before and
// after.
func interruptInstall(t *cluster.Trial, r *runner.Run, messages uint64) {
	lost := loseReplica(t)
	before := cluster.Get(t, func() (uint64, error) { return startUntilLeft(t.Ctx, t.Cluster, lost, messages/2) })
	if before == 0 && t.Err == nil {
		r.Announce("the install has ended before it could be interrupted; raise --scale")
		return
	}
	t.Kill(lost.Node)
	after := cluster.Get(t, func() (uint64, error) { return startUntilLeft(t.Ctx, t.Cluster, lost, math.MaxUint64) })
	r.Below("percent fetched again after a kill", 100*float64(after-min(before, after))/float64(messages), 5)
	t.Do(func() error { return t.Cluster.AwaitFollowers(t.Ctx, lost) })
}

// startUntilLeft starts a node, and waits until its install is advancing and lacks at most so many bodies. It returns
// their number, or 0 if the install has ended.
func startUntilLeft(ctx context.Context, n *cluster.Cluster, lost cluster.LostReplica, most uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RecoveryTimeout)
	defer cancel()
	err := n.Nodes[lost.Node].Start()
	for last := uint64(0); err == nil; err = load.Pause(ctx, 10*time.Millisecond) {
		if g, unopened := n.QueueOn(ctx, lost.Node); unopened == nil {
			left := g.Replication.InstallBodiesLeft
			if g.Applied > 0 || left > 0 && left < last && left <= most {
				return left, nil
			}
			last = left
		}
	}
	return 0, fmt.Errorf("wait for the install: %w", err)
}
