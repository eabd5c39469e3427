package registry

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"weida/broker/control"
	"weida/raftstore"
)

// proposingRuntime is the runtime of a node without queues. It forwards the reconciler's commands.
type proposingRuntime struct {
	control.Runtime
	t *testing.T
	r *Registry
}

// Propose implements control.Runtime.
func (rt proposingRuntime) Propose(c control.Command) error {
	return rt.r.ProposeLocked(c, func(forward func(context.Context)) { go forward(rt.t.Context()) })
}

// A node whose copy of the registry is behind sends a Register that the leader refuses without an entry. The node must
// register again, and not wait for that entry.
func TestRegisterRefusedWithoutAnEntry(t *testing.T) {
	t.Parallel()
	forwarded := make(chan struct{})
	r := New(slog.New(slog.DiscardHandler))
	r.AllowChanges()
	r.Connect(func(ctx context.Context, _ raftstore.NodeID, _ []byte) (control.Result, error) {
		select {
		case forwarded <- struct{}{}:
		case <-ctx.Done():
		}
		return control.Result{Err: &control.Error{Reason: control.Conflict}}, nil
	}, nil)
	r.Attach(idleGroup{})
	r.Role(raftstore.Follower, 2, raftstore.Leader{Replica: 2, Node: 2})
	r.SetReconciler(control.NewReconciler(proposingRuntime{t: t, r: r}, control.Options{
		Node: "key", Disk: "disk", Incarnation: 2, BackoffMin: 1,
	}))
	go r.Reconcile(t.Context())
	for i := range 2 {
		select {
		case <-forwarded:
		case <-time.After(time.Minute):
			t.Fatalf("the node sent %d registrations, want another", i)
		}
	}
}
