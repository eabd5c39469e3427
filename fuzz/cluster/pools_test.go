//go:build system

package cluster

import (
	"context"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
)

// share creates a pool with the replicas and the durability of spec. From then on, put places some queues in it, and
// gives the pool the replicas and the durability that it is given for any of them.
func (r *rig) share(pool string, spec control.QueueSpec, queues ...string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, hang)
	defer cancel()
	r.must(testbed.MakePool(ctx, r.api(), pool, poolSpecOf(spec)))
	for _, name := range queues {
		r.pools.Store(name, pool)
	}
}

func poolSpecOf(spec control.QueueSpec) control.PoolSpec {
	return control.PoolSpec{Replicas: spec.Replicas, Durability: spec.Durability}
}

// poolOf returns the pool of a queue, or "".
func (r *rig) poolOf(queue string) string {
	pool, _ := r.pools.LoadOrStore(queue, "")
	return pool.(string)
}

// groupOf returns the name of the group that holds a queue.
func (r *rig) groupOf(queue string) string {
	if pool := r.poolOf(queue); pool != "" {
		return status.PoolGroup(pool)
	}
	return status.QueueGroup(queue)
}
