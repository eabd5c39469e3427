package registry

import (
	"context"
	"math"

	"weida/broker/control"
)

// A node without a link to the control leader gets no entries. It routes messages and dead letters by a copy of another
// node's state. Nothing else uses that copy, and it is never stored.

// Borrow takes a snapshot of another node's state.
func (r *Registry) Borrow(snapshot []byte) error {
	state, err := control.Restore(snapshot)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if state.Version() > r.newestLocked().Version() {
		r.borrowed = state
	}
	return nil
}

// ReadNewest is Read with the borrowed state, while that is ahead of this node's own.
func (r *Registry) ReadNewest(f func(*control.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.newestLocked())
}

func (r *Registry) newestLocked() *control.State {
	if r.borrowed != nil && r.borrowed.Version() > r.state.Version() {
		return r.borrowed
	}
	r.borrowed = nil
	return r.state
}

// OwnUIDs returns the uid above which only the borrowed state has the queues, or math.MaxUint64.
func (r *Registry) OwnUIDs() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ownUIDsLocked()
}

func (r *Registry) ownUIDsLocked() uint64 {
	if r.newestLocked() == r.state {
		return math.MaxUint64
	}
	return r.state.Version()
}

// AwaitQueue waits while only the borrowed state has the queue with a uid, or until ctx ends.
func (r *Registry) AwaitQueue(ctx context.Context, uid uint64) error {
	return r.Await(ctx, func(*control.State) bool { return uid <= r.ownUIDsLocked() })
}
