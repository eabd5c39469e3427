package broker_test

import (
	"fmt"
	"testing"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/internal/testbed/virtual"
)

func (r *httpRig) awaitUnsettled(queue string, n uint64) (leader int) {
	r.T.Helper()
	return r.awaitLive(queue, fmt.Sprint(n, " unsettled"), func(l admin.Live) bool { return l.Unsettled == n })
}

// lease publishes a message to q, and leases it with a token for longer than any test takes.
func (r *httpRig) lease(node int, token string) (receipt string) {
	r.T.Helper()
	_, err := r.keyless(node).insist(onQ, "x")
	r.Check(err)
	a, err := r.bearer(node, tokenOf(token)).insist(onQ+"/receive?ackTimeout=12h&wait=1m", "")
	if r.Check(err); len(a.Messages) != 1 {
		r.T.Fatal(a.text)
	}
	return a.Messages[0].Receipt
}

// The leases of a client return to the queue when it may no longer consume there. Those of other clients stay, and so
// do its own after a change that leaves the permission.
func TestLeasesEndWithThePermission(t *testing.T) {
	t.Parallel()
	all := []string{"*"}
	for name, spec := range map[string]*control.ClientSpec{
		"revoked": nil, "narrowed": {Publish: all, Consume: []string{"other"}, Admin: all},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newHTTPRig(t, 1)
			r.addClient("loser", control.ClientSpec{Consume: all}, "a")
			r.addClient("keeper", control.ClientSpec{Consume: all}, "b")
			r.lease(0, "a")
			kept := r.lease(0, "b")

			r.addClient("keeper", control.ClientSpec{Consume: []string{"q"}}, "c")
			r.setClient("loser", "loser", spec)

			r.awaitLive("q", "a message is ready", func(l admin.Live) bool { return l.Ready == 1 && l.Unsettled == 1 })
			r.bearer(0, tokenOf("c")).post(onQ+"/settle", settlement(kept, "accept", ""))
		})
	}
}

// The queue has no leader when the client is revoked. Its next leader ends the leases.
func TestLeasesEndAfterARevocationWithoutALeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 3)
		r.MakeQueue("q", on("n3"))
		r.addClient("loser", control.ClientSpec{Consume: []string{"q"}}, "a")
		r.lease(2, "a")
		r.Stop(2)
		r.setClient("loser", "loser", nil)
		r.Start(2)
		r.awaitLive("q", "the message is ready", func(l admin.Live) bool { return l.Ready == 1 })
	})
}

// A restart ends no lease of a client that keeps its permission, although the node loads its clients after its queues.
func TestLeasesOutlastARestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.addClient("keeper", control.ClientSpec{Consume: []string{"q"}}, "a")
		r.addClient("loser", control.ClientSpec{Consume: []string{"q"}}, "b")
		kept := r.lease(0, "a")
		r.lease(0, "b")
		r.Restart(0)
		r.setClient("loser", "loser", nil)
		r.awaitUnsettled("q", 1)
		r.bearer(0, tokenOf("a")).post(onQ+"/settle", settlement(kept, "accept", ""))
	})
}
