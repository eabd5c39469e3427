//go:build full

package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// Publish has no producer id. It is refused at no transfer or restart, directly or through a node that forwards, and
// stores nothing twice.
func TestPublishThroughMaintenance(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		publishing, stop := context.WithCancel(m.Ctx)
		var publishers sync.WaitGroup
		var mu sync.Mutex
		outcomes := make(map[client.Outcome]uint64)
		via, pause := m.Follower(), tier.Size(t, 100*time.Millisecond, 0)
		for _, c := range []*client.Client{m.Client(), m.ClientAs("client", via, true)} {
			for _, size := range []int{1, 2 * wire.InlineMax} {
				publishers.Go(func() {
					for body := bytes.Repeat([]byte("x"), size); publishing.Err() == nil; time.Sleep(pause) {
						r, err := c.Publish(m.Ctx, "q", body)
						if r.Outcome == client.Refused {
							t.Errorf("%d bytes: %v", size, err)
							return
						}
						mu.Lock()
						outcomes[r.Outcome]++
						mu.Unlock()
					}
				})
			}
		}
		for range 4 {
			m.Transfer()
		}
		for m.Leader() == via {
			m.Transfer()
		}
		m.Restart(m.Leader())
		stop()
		publishers.Wait()
		fill(m, 1) // the leader has then applied all others
		if n := m.Counts().In - 1; n < outcomes[client.OK] || n > outcomes[client.OK]+outcomes[client.Indeterminate] {
			t.Errorf("the queue has %d messages after the outcomes %v", n, outcomes)
		}
	})
}

// A node is removed while it forwards for a consumer that holds a delivery, and for a receive that waits. The receive
// is refused while the node is still a member. The consumer keeps its delivery, also if the node is cut off unwarned.
func TestRemovalOfAForwardingNode(t *testing.T) {
	t.Parallel()
	for _, verb := range []control.Verb{control.NodeRemove, control.NodeReplace} {
		virtual.Run(t, fmt.Sprint(verb), func(t *testing.T) {
			m := rig.NewMaintained(t, 4)
			m.Spec.Replicas, m.Spec.Placement.Nodes = 3, []string{"n1", "n2", "n3"}
			m.Apply()
			fill(m, 1)
			o := m.ClientOptions(3, 0)
			o.Single = true
			c := m.Dial(o)
			_, next := m.Take(c, client.ConsumerOptions{})
			held := next()
			change := control.Mutation{Verb: verb, Kind: control.KindNode, Name: "n4"}
			if verb == control.NodeReplace {
				change.Node = &control.NodeSpec{Fingerprint: m.Identity("other").Fingerprint().String(), Address: m.FreeAddr()}
				_, _ = m.Mutate(change) // the answer is lost if n4 leads the control group
			} else {
				m.Change(change)
				m.Keyless(3).Want(http.StatusServiceUnavailable, wire.Stopping, "POST", rig.OnQ+"/receive?wait=1m", "")
				if err := m.Nodes[3].DisplacedBy(); err != nil {
					t.Errorf("the receive ended only after: %v", err)
				}
			}
			<-m.Nodes[3].Displaced()
			m.Stop(3)
			m.Check(held.Accept(m.Ctx))
			m.AwaitAccepted(1)
		})
	}
}

// A node without a replica sends no client to a node that stops, although that one is meant to lead.
func TestNoRedirectToAStoppingNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 4)
		first, last := m.Nodes[0], m.Nodes[3]
		m.Spec.Replicas, m.Spec.Placement = 3, control.PlacementSpec{Nodes: []string{"n1", "n2", "n3"}, PreferredLeader: "n1"}
		m.Apply()
		m.Until("redirects name n1", func() bool { return redirectOf(last, "q") == first.Fingerprint() })
		rig.PartsOf(first).HandOver()
		m.Until("redirects name another node", func() bool { return redirectOf(last, "q") != first.Fingerprint() })
	})
}

// redirectOf returns the key of the node to which n sends the clients of a queue of which it has no replica.
func redirectOf(n *broker.Node, queue string) endpoint.Fingerprint {
	at, _ := rig.PartsOf(n).Cluster.Peers.Queue(queue)
	return at.Fingerprint
}
