package declare

import (
	"context"
	"sync"

	"weida/broker/control"
	"weida/internal/cluster/feature"
	"weida/internal/protocol/routing"
)

// deletesOnCancel reports whether a new auto-delete queue gets DeleteOnCancel.
func (d *Declarer) deletesOnCancel() (ok bool) {
	d.Read(func(state *control.State) {
		ok = state.ClusterVersion() >= feature.DeleteOnCancel &&
			(d.AutoDelete == "immediate" || d.AutoDelete == "" && !state.UpgradedToVersion9())
	})
	return ok
}

// ConsumersLeft is called when a client has ended consumers in order, with the uids of their queues. It returns once
// those that end with their last consumer are deleted, or when ctx ends.
func (d *Declarer) ConsumersLeft(ctx context.Context, uids []uint64) {
	if !d.MayChange { // the client could not declare the queues again
		return
	}
	var deleting sync.WaitGroup
	for _, uid := range uids {
		var ends bool
		if d.Read(func(state *control.State) { ends = endsOnCancel(state, uid) }); ends {
			deleting.Go(func() { d.DeleteAbandoned(ctx, uid) })
		}
	}
	deleting.Wait()
}

// endsOnCancel reports whether a queue is deleted at once after its last consumer. One that expires too and has no
// binding is not. Celery collects results in such a queue, and cancels its consumer after each. The deletion would lose
// the other results.
func endsOnCancel(state *control.State, uid uint64) bool {
	q, exists := state.QueueOf(uid)
	if !exists || IsDeleting(&q) || !q.Spec.DeleteOnCancel || !q.Spec.Lifetime.AutoDelete {
		return false
	}
	return q.Spec.Lifetime.Expires == 0 || hasBinding(control.RoutesOf(state), uid)
}

func hasBinding(routes *routing.Table, queue uint64) bool {
	for range routes.To(queue, "", "") {
		return true
	}
	return false
}
