package main

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/latency"
	"weida/internal/testbed/usage"
)

// trial is a measurement on one cluster. After a step has failed, the further ones do nothing.
type trial struct {
	ctx context.Context
	n   *cluster
	err error
}

// withTrial runs steps on a new cluster, and removes the cluster afterwards. A trial that fails adds no figures and no
// targets to the report.
func (r *run) withTrial(ctx context.Context, spec clusterSpec, steps func(*trial)) error {
	n, err := startCluster(ctx, cmp.Or(spec.parent, r.dir), spec)
	if err != nil {
		return err
	}
	t, figures, gates := &trial{ctx: ctx, n: n}, r.Figures, r.Gates
	steps(t)
	if t.err != nil {
		r.Figures, r.Gates = figures, gates
	}
	return errors.Join(t.err, n.end())
}

// withCluster is withTrial with a single step.
func (r *run) withCluster(ctx context.Context, spec clusterSpec, step func(*cluster) error) error {
	return r.withTrial(ctx, spec, func(t *trial) { t.err = step(t.n) })
}

// get runs a step that has a value. That is zero if an earlier step has failed.
func get[T any](t *trial, step func() (T, error)) (value T) {
	if t.err == nil {
		value, t.err = step()
	}
	return value
}

func (t *trial) do(step func() error) {
	if t.err == nil {
		t.err = step()
	}
}

// fill publishes to a queue on a connection of its own.
func (t *trial) fill(queue string, list iter.Seq[client.Message]) {
	t.do(func() error { return t.n.Fill(t.ctx, queue, wantOf(t.n.spec.replicas), list) })
}

// timed runs a step, and returns the elapsed time and the CPU time of all nodes, in seconds.
func (t *trial) timed(step func() error) (seconds, cpu float64) {
	m := meter{pids: t.n.Pids()}
	t.do(m.read)
	seconds = t.elapsed(step)
	t.do(m.read)
	return seconds, m.used.broker().Seconds()
}

// elapsed runs a step, and returns its seconds. Unlike timed, it allows nodes to be down.
func (t *trial) elapsed(step func() error) float64 {
	w := t.window(step)
	return w.To.Sub(w.From).Seconds()
}

func (t *trial) idleCores(d time.Duration) float64 {
	seconds, cpu := t.timed(func() error { return load.Pause(t.ctx, d) })
	return cpu / seconds
}

// memory returns the largest RSS and the largest peak RSS among the nodes.
func (t *trial) memory() usage.Process { return get(t, t.n.usage) }

func (t *trial) written() int64 {
	return get(t, func() (int64, error) { return usage.Written(t.n.Nodes[0].Pid()) })
}

func (t *trial) kill(node int) {
	t.do(t.n.Nodes[node].Kill)
	t.n.admins[node].Close()
}

// restart kills the first node, starts it again, and returns the seconds until it is ready.
func (t *trial) restart() float64 {
	t.kill(0)
	return t.elapsed(t.n.Nodes[0].Start)
}

func (t *trial) apply(queue string, spec control.QueueSpec) {
	get(t, func() (*adminclient.Resource, error) { return t.n.admins[0].ApplyQueue(t.ctx, queue, spec) })
}

func (t *trial) await(timeout time.Duration, check func() error) {
	t.do(func() error { return t.n.await(t.ctx, timeout, check) })
}

func (t *trial) awaitLeaders() { t.do(func() error { return t.n.awaitLeaders(t.ctx) }) }

func (t *trial) leader(queue string) replica {
	return get(t, func() (replica, error) { return t.n.leader(t.ctx, queue) })
}

// verify checks the leader of the first queue, and returns its commit index.
func (t *trial) verify(check func(replica) error) uint64 {
	q := t.leader(queueName(0))
	t.do(func() error { return check(q) })
	return q.Committed
}

// dial is cluster.dial.
func (t *trial) dial(first int) *client.Client {
	return get(t, func() (*client.Client, error) { return t.n.dial(t.ctx, first) })
}

// probe measures a queue's latency during some steps. The result is valid unless the trial has failed.
func (t *trial) probe(c *client.Client, o latency.Options, steps func()) *latency.Probe {
	p := get(t, func() (*latency.Probe, error) { return latency.Start(t.ctx, c, o) })
	if t.err != nil {
		return nil
	}
	steps()
	ctx, cancel := context.WithTimeout(t.ctx, recoveryTimeout)
	defer cancel()
	if t.err != nil {
		cancel()
	}
	t.err = cmp.Or(t.err, within("the measured queue", errors.Join(p.End(ctx), errors.Join(p.Errors()...))))
	return p
}

// window runs a step, and returns when that was.
func (t *trial) window(step func() error) latency.Window {
	began := time.Now()
	t.do(step)
	return latency.Window{From: began, To: time.Now()}
}

// pause is a window in which the trial only waits.
func (t *trial) pause(d time.Duration) latency.Window {
	return t.window(func() error { return load.Pause(t.ctx, d) })
}

// replicas asks every running node for its groups.
func (t *trial) replicas() []replica {
	return get(t, func() ([]replica, error) { return t.n.replicas(t.ctx) })
}

// terms returns the highest term of each queue. The control group has the name "".
func (t *trial) terms() map[string]uint64 {
	terms := make(map[string]uint64)
	for _, r := range t.replicas() {
		terms[r.Queue] = max(terms[r.Queue], r.Term)
	}
	return terms
}
