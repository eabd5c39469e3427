package control

// pooled works on a queue of a pool that this node leads. The other replicas follow the pool's log.
func (r *NodeReconciler) pooled(t *task, record *Queue, s *State) outcome {
	pools, of := r.o.Pools, s.pool(record.Spec.Pool)
	pool := of.Metadata.UID
	leads := pools != nil && pools.Leads(pool)
	if pools != nil && !leads {
		pools.Follow(record)
	}
	if !leads || (!record.changing() && pools.IsClosed(pool, t.uid)) {
		t.succeeded()
		return outcome{settled: !record.changing()}
	}
	if of.Status.ObservedGeneration == 0 {
		return outcome{wait: r.o.Poll} // the control leader may still replace the pool's replicas by empty ones
	}
	q := record.clone()
	deleting, wasReady := q.Metadata.DeletionTimestamp != 0, q.Status.ObservedGeneration > 0
	if q.Status.Destroying {
		if done, err := pools.Leave(pool, q); !done {
			return r.unfinished(t, err)
		}
		return outcome{command: &Command{Remove: &Remove{Kind: KindQueue, UID: t.uid}}}
	}
	if !deleting || wasReady {
		if done, err := pools.Join(pool, q, s.version); !done {
			return r.unfinished(t, err)
		}
	}
	if deleting {
		return r.drain(t, q, &Replica{Lead: true})
	}
	if done, err := r.rt.Ensure(q); !done {
		return r.unfinished(t, err)
	}
	t.succeeded()
	ready := q.Status.with(Ready)
	ready.ObservedGeneration = q.Metadata.Generation
	return outcome{status: ready, settled: !q.changing()}
}

// recoverPooled completes the recovery of a pool, whose log may lack leaves and joins. It removes the members that were
// deleted, and then schedules the pool's queues.
func (r *NodeReconciler) recoverPooled(pool *Queue, s *State) (done bool, err error) {
	if !pool.Spec.IsPool {
		return true, nil
	}
	done, err = r.o.Pools.LeaveAll(pool.Metadata.UID, s.wasDeleted, s.version)
	if !done {
		return false, err
	}
	for _, uid := range s.index.pooled.members[pool.PoolName()].sorted() {
		r.restart(uid)
	}
	return true, nil
}

// unfinished returns the wait for work on a pooled queue. An error is one of the pool's group, whose record reports it.
func (r *NodeReconciler) unfinished(t *task, err error) outcome {
	if err != nil {
		return outcome{wait: r.failedWith(t, err)}
	}
	return outcome{wait: r.o.Poll}
}

// pooled finishes the deletion of a queue whose pool has never been ready, or has lost its disks. Otherwise the pool's
// leader does that.
func (r *LeaderReconciler) pooled(q *Queue, s *State) outcome {
	switch pool := &s.pool(q.Spec.Pool).Status; {
	case q.Metadata.DeletionTimestamp == 0:
		return outcome{settled: true}
	case pool.ObservedGeneration == 0 || s.nodes.dataLoss(pool) != nil:
		return outcome{command: &Command{Remove: &Remove{Kind: KindQueue, UID: q.Metadata.UID}}}
	}
	return outcome{}
}
