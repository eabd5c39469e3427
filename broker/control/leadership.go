package control

import (
	"maps"
	"slices"
)

// transferBackoff spaces out the leadership transfers that one node starts for a queue. A queue takes no messages
// during a transfer, and the leadership may keep coming back: the transferee's copy of the registry is stale, its
// replica is damaged, or it cannot win the election. Times are in milliseconds.
type transferBackoff struct {
	first, limit int64 // the wait after the first transfer, and the longest wait
	queues       map[uint64]lastTransfer
	sweptAt      int64
}

// lastTransfer is the latest transfer of a queue.
type lastTransfer struct {
	epoch uint64 // of the placement that called for it
	at    int64
	delay int64 // until the next one may start
}

// transferCalm is the time without a transfer after which the backoff resets, in multiples of the first wait.
const transferCalm = 5

// expired reports whether a transfer no longer counts toward the backoff.
func (b *transferBackoff) expired(last lastTransfer, now int64) bool {
	return now < last.at || now > last.at+last.delay+transferCalm*b.first
}

// wait returns how long the next transfer of a queue has to wait. A new placement epoch does not wait.
func (b *transferBackoff) wait(uid, epoch uint64, now int64) int64 {
	last, ok := b.queues[uid]
	if !ok || last.epoch != epoch || b.expired(last, now) {
		return 0
	}
	return max(0, last.at+last.delay-now)
}

// started records a transfer and doubles the wait for the next one.
func (b *transferBackoff) started(uid, epoch uint64, now int64) {
	if b.queues == nil {
		b.queues = make(map[uint64]lastTransfer)
	}
	if now < b.sweptAt || now-b.sweptAt > b.limit {
		maps.DeleteFunc(b.queues, func(_ uint64, last lastTransfer) bool { return b.expired(last, now) })
		b.sweptAt = now
	}
	delay := b.first
	if last, ok := b.queues[uid]; ok && last.epoch == epoch && !b.expired(last, now) {
		delay = min(2*last.delay, b.limit)
	}
	b.queues[uid] = lastTransfer{epoch: epoch, at: now, delay: delay}
}

// transferLeadership moves the leadership to the replica that the placement names. It returns when to look again.
func (r *NodeReconciler) transferLeadership(t *task, q *Queue, to *Replica) (wait int64) {
	if wait = r.transfers.wait(q.Metadata.UID, q.Status.Epoch, r.now); wait > 0 {
		return wait
	}
	if err := r.rt.Transfer(*q, *to); err != nil {
		return r.failed(t)
	}
	r.transfers.started(q.Metadata.UID, q.Status.Epoch, r.now)
	return r.poll()
}

// reportDrainedLeader calls Options.LeaderStays if a replicated queue is to be led by a drained node. It reports each
// node once, until the node takes replicas again.
func (r *LeaderReconciler) reportDrainedLeader(q *Queue, want []Spot, s *State) {
	i := slices.IndexFunc(want, func(w Spot) bool { return w.Lead })
	if i < 0 || len(want) == 1 || r.o.LeaderStays == nil {
		return
	}
	if n := s.nodes.get(want[i].Number); !acceptsReplicas(n) && !r.drainedLeaders[n.Number()] {
		r.drainedLeaders[n.Number()] = true
		r.o.LeaderStays(q.Metadata.Name, n.Metadata.Name)
	}
}
