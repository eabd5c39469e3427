//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
)

// change sends a change to the running nodes in turn until one accepts it.
func (r *rig) change(request func(*adminclient.Client) error) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, hang)
	defer cancel()
	turn := 0
	r.must(testbed.Retry(ctx, func() error {
		list := r.Running()
		turn++
		return request(list[turn%len(list)].API)
	}))
}

// create creates a queue with three replicas and returns a recorder for it.
func (r *rig) create(name string) *recorder {
	r.t.Helper()
	r.apply(name, control.QueueSpec{Replicas: 3})
	return r.record(name)
}

// drop deletes queues and waits until they are gone.
func (r *rig) drop(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.change(func(api *adminclient.Client) error { return testbed.DeleteQueue(r.ctx, api, name) })
		r.pools.Delete(name)
		r.within(hang, name+" is gone", func() error {
			if q, err := r.queue(name); !testbed.NotFound(err) {
				return errors.Join(err, fmt.Errorf("it is %+v", q))
			}
			return nil
		})
	}
}

// apply applies a spec and waits until it is in effect.
func (r *rig) apply(name string, spec control.QueueSpec) {
	r.t.Helper()
	r.applyAll(spec, name)
}

// applyAll does so for several, and waits for all.
func (r *rig) applyAll(spec control.QueueSpec, names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.put(name, spec)
	}
	r.observed(names...)
}

// put applies a spec and does not wait.
func (r *rig) put(name string, spec control.QueueSpec) {
	r.t.Helper()
	if spec.Durability == "" {
		spec.Durability = control.Flushed
	}
	spec.Replicas = max(spec.Replicas, 1)
	if pool := r.poolOf(name); pool != "" {
		spec.Pool = pool
		m := adminclient.NewManifest(control.KindPool, pool, poolSpecOf(spec))
		r.change(func(api *adminclient.Client) error {
			return errorOf(api.Apply(adminclient.WithConsent(r.ctx), m, adminclient.ChangeOptions{}))
		})
	}
	r.change(func(api *adminclient.Client) error {
		return errorOf(api.ApplyQueue(adminclient.WithConsent(r.ctx), name, spec))
	})
}

// observed waits until the specs of the queues are in effect.
func (r *rig) observed(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.within(hang, "queue "+name+" is as its spec says", func() error { return testbed.QueueReady(r.ctx, r.api(), name) })
		if pool := r.poolOf(name); pool != "" {
			r.within(hang, "pool "+pool+" is ready", func() error { return testbed.PoolReady(r.ctx, r.api(), pool) })
		}
	}
}

// queue is what the first node that runs knows of a queue.
func (r *rig) queue(name string) (*status.Queue, error) { return r.api().Queue(r.ctx, name) }

// status returns the cluster status as the first running node collects it.
func (r *rig) status() (*adminclient.Cluster, error) { return r.api().Cluster(r.ctx) }

// group returns the state of a group: "control", "queue/NAME" or "pool/NAME".
func (r *rig) group(name string) (status.GroupState, error) {
	s, err := r.status()
	if err != nil {
		return status.GroupState{}, err
	}
	for _, g := range s.Groups {
		if g.Group == name {
			return g, nil
		}
	}
	return status.GroupState{}, fmt.Errorf("nobody knows of group %s", name)
}

// leader waits until a queue's group is led by a node that runs.
func (r *rig) leader(name string) (x *node) {
	r.t.Helper()
	r.within(hang, "queue "+name+" has a leader", func() error {
		g, err := r.group(r.groupOf(name))
		if err != nil {
			return err
		}
		if g.Leader == "" || !r.named(g.Leader).Alive() {
			return fmt.Errorf("leader %q: %s", g.Leader, g.Why)
		}
		x = r.named(g.Leader)
		return nil
	})
	return x
}

// ledAsPlaced waits until the queues have the leaders that their placements name. A new queue may be ready under
// another leader, which then hands over.
func (r *rig) ledAsPlaced(names ...string) {
	r.t.Helper()
	r.within(hang, "the queues have their intended leaders", func() error {
		s, err := r.status()
		if err != nil {
			return err
		}
		groups := make(map[string]status.GroupState)
		for _, g := range s.Groups {
			groups[g.Group] = g
		}
		for _, name := range names {
			q, err := r.queue(name)
			g := groups[status.QueueGroup(name)]
			leads := func(p control.Replica) bool { return p.Lead && p.Number == g.LeaderNode }
			if err != nil || !slices.ContainsFunc(q.Status.Placement, leads) {
				return errors.Join(fmt.Errorf("the leader of %s is %q", name, g.Leader), err)
			}
		}
		return nil
	})
}

// healthy waits until every group is healthy.
func (r *rig) healthy(most time.Duration) {
	r.t.Helper()
	r.within(most, "every group is healthy", r.unhealthy)
}

// unhealthy returns an error that names an unhealthy group, or nil.
func (r *rig) unhealthy() error {
	s, err := r.status()
	if err == nil && !s.Healthy {
		err = fmt.Errorf("%s is %s: %s; counts %v", s.Groups[0].Group, s.Groups[0].Health, s.Groups[0].Why, s.Counts)
		for _, n := range s.Nodes {
			err = fmt.Errorf("%w; %s is reached: %t, with the disk %+v", err, n.Metadata.Name, n.Live.Reached, n.Live.Disk)
		}
	}
	return err
}

// awaitLive waits until the counts of a queue's leader satisfy a condition.
func (r *rig) awaitLive(queue, what string, so func(status.Live) bool) (live status.Live) {
	r.t.Helper()
	r.within(hang, queue+" "+what, func() error {
		q, err := r.queue(queue)
		if err != nil {
			return err
		}
		if q.Live == nil || !so(*q.Live) {
			return fmt.Errorf("its counts are %+v", q.Live)
		}
		live = *q.Live
		return nil
	})
	return live
}

// voters waits until the control group has so many.
func (r *rig) voters(n int) {
	r.t.Helper()
	r.within(hang, fmt.Sprintf("the control group has %d voters", n), func() error {
		g, err := r.group("control")
		if err == nil && len(g.CommittedVoters) != n {
			err = fmt.Errorf("it has %v", g.CommittedVoters)
		}
		return err
	})
}

// terms returns the term of each group.
func (r *rig) terms() map[string]uint64 {
	r.t.Helper()
	terms := make(map[string]uint64)
	r.within(hang, "every group has a leader", func() error {
		s, err := r.status()
		if err != nil {
			return err
		}
		for _, g := range s.Groups {
			terms[g.Group] = g.Term
			if g.Leader == "" {
				return fmt.Errorf("%s has none", g.Group)
			}
		}
		return nil
	})
	return terms
}

func errorOf[T any](_ T, err error) error { return err }
