package cluster

import (
	"context"
	"errors"
	"iter"
	"time"

	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/fuzz/testbed/usage"
	"weida/workload/load"
)

// Trial is a measurement on one cluster. After a step has failed, the further ones do nothing.
type Trial struct {
	Ctx     context.Context
	Cluster *Cluster
	Err     error
}

// WithTrial runs steps on a new cluster, and removes the cluster afterwards.
func WithTrial(ctx context.Context, r *runner.Run, spec Spec, steps func(*Trial)) error {
	n, err := start(ctx, r.Weida, r.Dir, spec)
	if err != nil {
		return err
	}
	t := &Trial{Ctx: ctx, Cluster: n}
	steps(t)
	return errors.Join(t.Err, n.remove())
}

// Get runs a step that has a value. That is zero if an earlier step has failed.
func Get[T any](t *Trial, step func() (T, error)) (value T) {
	if t.Err == nil {
		value, t.Err = step()
	}
	return value
}

func (t *Trial) Do(step func() error) {
	if t.Err == nil {
		t.Err = step()
	}
}

// Fill publishes to the first queue, on a connection of its own.
func (t *Trial) Fill(list iter.Seq[client.Message]) {
	t.Do(func() error { return t.Cluster.Fill(t.Ctx, QueueName(0), t.Cluster.Want(), list) })
}

// Elapsed runs a step, and returns its seconds.
func (t *Trial) Elapsed(step func() error) float64 {
	began := time.Now()
	t.Do(step)
	return time.Since(began).Seconds()
}

func (t *Trial) Pause(d time.Duration) { t.Do(func() error { return load.Pause(t.Ctx, d) }) }

// IdleCores pauses, and returns how many cores all nodes have used meanwhile.
func (t *Trial) IdleCores(d time.Duration) float64 {
	before := t.Usage()
	t.Pause(d)
	return float64(t.Usage().CPU-before.CPU) / float64(d)
}

// Usage is Cluster.Usage.
func (t *Trial) Usage() usage.Process { return Get(t, t.Cluster.Usage) }

func (t *Trial) Kill(node int) {
	t.Do(t.Cluster.Nodes[node].Kill)
	t.Cluster.Admins[node].Close()
}

// Restart kills all nodes, starts them again, and waits for the leaders.
func (t *Trial) Restart() {
	for i := range t.Cluster.Nodes {
		t.Kill(i)
	}
	t.Do(func() error { return t.Cluster.Start(t.Cluster.Nodes...) })
	t.AwaitLeaders()
}

func (t *Trial) AwaitLeaders() { t.Do(func() error { return t.Cluster.AwaitLeaders(t.Ctx) }) }

// Leader is Cluster.Leader.
func (t *Trial) Leader() Replica {
	return Get(t, func() (Replica, error) { return t.Cluster.Leader(t.Ctx) })
}

// Dial is Cluster.connect.
func (t *Trial) Dial(first int) *client.Client {
	return Get(t, func() (*client.Client, error) { return t.Cluster.connect(t.Ctx, first) })
}
