package engine

import (
	"testing"

	"weida/broker/queue"
)

// Subscriptions that wait for their consumer to resume lose their deliveries with the permission, and so do leases. A
// named subscription stays, and so does what another client or an earlier release holds.
func TestEndRevoked(t *testing.T) {
	t.Parallel()
	n := newWorld(t).owner(noPolicy)
	q := n.q
	revoked, allowed := [32]byte{1}, [32]byte{2}
	for i, c := range []queue.Command{
		{Kind: queue.Attach, Subscription: "named", Identity: revoked, Token: 7},
		{Kind: queue.Attach, Subscription: "~resumable", Identity: revoked, Token: 8},
		{Kind: queue.Lease, Subscription: "~poll", Identity: revoked},
		{Kind: queue.Attach, Subscription: "other", Identity: allowed, Token: 9},
		{Kind: queue.Attach, Subscription: "earlier"},
	} {
		c.Session, c.Limit = uint64(i+1), 1
		n.publish(0)
		q.state.Apply(c, nil)
	}
	q.state.Apply(queue.Command{Kind: queue.Suspend, Session: 10}, nil)
	mayConsume := func(identity [32]byte) bool { return identity == allowed }
	commands, held := q.EndRevoked(mayConsume)
	for _, c := range commands {
		q.state.Apply(c, nil)
	}
	_, stillHeld := q.EndRevoked(mayConsume)
	if c := q.Counts(); !held || stillHeld || c.Ready != 3 || c.Unsettled != 2 || q.state.Subscriptions() != 3 {
		t.Errorf("held %v, then %v: %+v, %+v", held, stillHeld, c, q.state.ListSubscriptions())
	}
}
