package cluster

import (
	"context"

	"weida/broker/control"
	"weida/broker/queue/engine"
)

// This file has the part of reconcilerRuntime that implements control.PoolRuntime.

// Leads implements control.PoolRuntime.
func (rt *reconcilerRuntime) Leads(pool uint64) bool {
	p := rt.queues.pool(pool)
	return p != nil && p.Leads()
}

// IsClosed implements control.PoolRuntime.
func (rt *reconcilerRuntime) IsClosed(pool, queue uint64) bool {
	p := rt.queues.pool(pool)
	return p != nil && p.IsClosed(queue)
}

// Follow implements control.PoolRuntime.
func (rt *reconcilerRuntime) Follow(k *control.Queue) {
	if q := rt.queues.Of(k); q != nil {
		follow(q, k)
	}
}

// Join implements control.PoolRuntime.
func (rt *reconcilerRuntime) Join(pool uint64, k control.Queue, version uint64) (bool, error) {
	p := rt.queues.pool(pool)
	if p == nil {
		return false, errNotOpen
	}
	return p.Join(k.Metadata.UID, k.Metadata.Name, version, k.Status.ObservedGeneration > 0)
}

// Leave implements control.PoolRuntime.
func (rt *reconcilerRuntime) Leave(pool uint64, k control.Queue) (bool, error) {
	p := rt.queues.pool(pool)
	if p == nil {
		return false, errNotOpen
	}
	return p.Leave(k.Metadata.UID, k.Metadata.ResourceVersion)
}

// LeaveAll implements control.PoolRuntime.
func (rt *reconcilerRuntime) LeaveAll(pool uint64, deleted func(uint64) bool, version uint64) (bool, error) {
	p := rt.queues.pool(pool)
	if p == nil {
		return false, errNotOpen
	}
	return p.LeaveAll(deleted, version)
}

// ensurePooled is Ensure for a member of a pool that this node leads.
func (rt *reconcilerRuntime) ensurePooled(k *control.Queue) (bool, error) {
	uid := k.Metadata.UID
	p, q := rt.queues.poolNamed(k.Spec.Pool), rt.queues.use(uid)
	switch {
	case p == nil:
		return false, errNotOpen
	case rt.jobs.busy(uid):
		return false, nil
	case q == nil && k.Metadata.Generation == 1 && k.Status.ObservedGeneration == 0 && engine.NeedsNoEntry(&k.Spec):
		return true, nil // it stays closed until its first request
	case q != nil && q.Leadership().Local != nil && (q.Ready() || k.Status.ObservedGeneration == 0):
		return rt.adopt(q, k)
	}
	return false, rt.jobs.start(uid, func(context.Context) error {
		_, err := p.use(uid)
		return err
	})
}
