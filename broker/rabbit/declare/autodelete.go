package declare

import (
	"context"
	"sync"

	"weida/broker/control"
)

// deletesOnCancel reports whether a new auto-delete queue gets DeleteOnCancel.
func (d *Declarer) deletesOnCancel() (ok bool) {
	d.Read(func(state *control.State) {
		ok = d.AutoDelete == "immediate" || (d.AutoDelete == "" && !state.UpgradedToVersion9())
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

// endsOnCancel reports whether a queue is deleted at once after its last consumer.
func endsOnCancel(state *control.State, uid uint64) bool {
	q, exists := state.QueueOf(uid)
	if !exists || IsDeleting(&q) || !q.Spec.DeleteOnCancel || !q.Spec.Lifetime.AutoDelete {
		return false
	}
	return !state.CollectsResults(&q)
}
