//go:build full

package admin_test

import (
	"fmt"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

func awaitUnsettled(r *rig.HTTP, queue string, n uint64) (leader int) {
	r.T.Helper()
	return r.AwaitLive(queue, fmt.Sprint(n, " unsettled"), func(l status.Live) bool { return l.Unsettled == n })
}

// takeLease publishes a message to q, and leases it with a token for longer than any test takes.
func takeLease(r *rig.HTTP, node int, token string) (receipt string) {
	r.T.Helper()
	_, err := r.Keyless(node).Insist(rig.OnQ, "x")
	r.Check(err)
	a, err := r.Bearer(node, rig.TokenOf(token)).Insist(rig.OnQ+"/receive?ackTimeout=12h&wait=1m", "")
	if r.Check(err); len(a.Messages) != 1 {
		r.T.Fatal(a.Text)
	}
	return a.Messages[0].Receipt
}

// The leases of a client return to the queue when it may no longer consume there, and use no attempt. Those of other
// clients stay, and so do its own after a change that leaves the permission.
func TestLeasesEndWithThePermission(t *testing.T) {
	t.Parallel()
	all := []string{"*"}
	for name, spec := range map[string]*control.ClientSpec{
		"revoked": nil, "narrowed": {Publish: all, Consume: []string{"other"}, Admin: all},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := rig.NewHTTP(t, 1)
			r.ApplyQueue("q", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}})
			r.AddClient("loser", control.ClientSpec{Consume: all}, "a")
			r.AddClient("keeper", control.ClientSpec{Consume: all}, "b")
			takeLease(r, 0, "a")
			kept := takeLease(r, 0, "b")

			r.AddClient("keeper", control.ClientSpec{Consume: []string{"q"}}, "c")
			r.SetClient("loser", "loser", spec)

			r.AwaitLive("q", "a message is ready", func(l status.Live) bool { return l.Ready == 1 && l.Unsettled == 1 })
			r.Bearer(0, rig.TokenOf("c")).Post(rig.OnQ+"/settle", rig.Settlement(kept, "accept", ""))
		})
	}
}

// The queue has no leader when the client is revoked. Its next leader ends the leases.
func TestLeasesEndAfterARevocationWithoutALeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.MakeQueue("q", rig.On("n3"))
		r.AddClient("loser", control.ClientSpec{Consume: []string{"q"}}, "a")
		takeLease(r, 2, "a")
		r.Stop(2)
		r.SetClient("loser", "loser", nil)
		r.Start(2)
		r.AwaitLive("q", "the message is ready", func(l status.Live) bool { return l.Ready == 1 })
	})
}

// A restart ends no lease of a client that keeps its permission, although the node loads its clients after its queues.
func TestLeasesOutlastARestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AddClient("keeper", control.ClientSpec{Consume: []string{"q"}}, "a")
		r.AddClient("loser", control.ClientSpec{Consume: []string{"q"}}, "b")
		kept := takeLease(r, 0, "a")
		takeLease(r, 0, "b")
		r.Restart(0)
		r.SetClient("loser", "loser", nil)
		awaitUnsettled(r, "q", 1)
		r.Bearer(0, rig.TokenOf("a")).Post(rig.OnQ+"/settle", rig.Settlement(kept, "accept", ""))
	})
}
