package cluster

import (
	"context"
	"sync"
	"time"

	"weida/broker/access"
	"weida/broker/cluster/registry"
	"weida/broker/queue/engine"
	"weida/internal/host/slowlock"
	"weida/internal/host/wait"
)

// revocationPause precedes each check. Meanwhile the streams of a revoked client end, and changes are gathered.
const revocationPause = 250 * time.Millisecond

// Revocations takes back the deliveries of clients that may no longer consume, in the queues that this node leads.
// Leases and subscriptions outlive their streams, so the end of a stream does not do that.
type Revocations struct {
	queues *Queues
	wake   chan struct{} // capacity 1

	mu  sync.Mutex
	due map[uint64]bool // guarded by mu; the uids of the queues to check
}

func newRevocations(queues *Queues) *Revocations {
	return &Revocations{queues: queues, wake: make(chan struct{}, 1), due: make(map[uint64]bool)}
}

// schedule asks for a check of one queue, whose leader may have changed. It does not block.
func (r *Revocations) schedule(uid uint64) {
	r.mu.Lock()
	r.due[uid] = true
	r.mu.Unlock()
	wait.Notify(r.wake)
}

func (r *Revocations) takeDue() map[uint64]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := r.due
	r.due = make(map[uint64]bool)
	return due
}

// Run checks all queues at its start and after each change of the clients, until ctx ends.
func (r *Revocations) Run(ctx context.Context, table *access.Table) {
	if !table.AwaitClients(ctx) {
		return
	}
	changed := table.Changed()
	for all := true; ; {
		if !wait.Sleep(ctx, revocationPause) {
			return
		}
		r.check(ctx, table, all)
		select {
		case <-changed:
			changed, all = table.Changed(), true
		case <-r.wake:
			all = false
		case <-ctx.Done():
			return
		}
	}
}

// check checks the queues that are due, or all. It schedules a queue again until no revoked client holds anything
// there.
func (r *Revocations) check(ctx context.Context, table *access.Table, all bool) {
	due := r.takeDue()
	if all {
		for _, q := range r.queues.All() {
			due[uint64(q.ID())] = true
		}
	}
	// A client that this node does not know may have been added just now, and have leases from an earlier leader.
	refresh := slowlock.OnceFunc(func() { table.Refresh(ctx) })
	var ending sync.WaitGroup
	defer ending.Wait()
	for uid := range due {
		q := r.queues.byGroup(uid)
		if q == nil || servedTerm(q) == nil || q.Err() != nil {
			continue
		}
		mayConsume := func(identity [32]byte) bool { return table.LookupOwner(identity).May(access.Consume, q.Name()) }
		if _, held := q.EndRevoked(mayConsume); held {
			refresh()
			r.schedule(uid)
			ending.Go(func() { endRevoked(ctx, q, mayConsume) })
		}
	}
}

func endRevoked(ctx context.Context, q *engine.Queue, mayConsume func([32]byte) bool) {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	commands, _ := q.EndRevoked(mayConsume)
	for _, c := range commands {
		if _, err := q.Ask(ctx, c); err != nil {
			return // the next check tries again
		}
		q.Log().Info("took back the deliveries of a client that may no longer consume", "subscription", c.Subscription)
	}
}
