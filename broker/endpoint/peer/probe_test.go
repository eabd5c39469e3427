package peer

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weida/broker/endpoint/liveness"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// withoutIdleTimeout leaves only the probe to end a link. The test must not be parallel.
func withoutIdleTimeout(t *testing.T) {
	liveness.PeerIdle.Set(time.Hour)
	t.Cleanup(func() { liveness.PeerIdle.Set(0) })
}

// relayedPair returns two nodes that are linked through a relay, and the table of their public addresses.
func relayedPair(t *testing.T) (*rig, *relay.Network, []Node) {
	r := newRig(t, 2, nil)
	network, err := relay.New([]string{r.nodes[0].addr(), r.nodes[1].addr()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = network.Close() }) // its sockets have nothing to flush
	table := []Node{r.nodes[0].as(), r.nodes[1].as()}
	for i := range table {
		table[i].Addresses = []string{network.Addr(i)}
	}
	r.nodes[1].set(table...)
	r.nodes[0].set(table...)
	r.nodes[0].got.await(t, "up 2 in 1")
	r.nodes[1].got.await(t, "up 1 in 1")
	return r, network, table
}

// The death of a node ends an idle link, whichever side dials.
func TestClosedPortEndsLink(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		withoutIdleTimeout(t)
		for victim := range 2 {
			r, network, _ := relayedPair(t)
			if err := network.Kill(victim); err != nil {
				t.Fatal(err)
			}
			got := r.nodes[1-victim].got
			got.await(t, fmt.Sprint("down ", victim+1))
			got.until(t, "the reason", func() bool {
				return slices.ContainsFunc(got.events, func(e Event) bool { return errors.Is(e.Err, errPortClosed) })
			})
		}
	})
}

// A paused node draws no ICMP error, and the error of another address does not count against it.
func TestSilenceAloneKeepsLink(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		withoutIdleTimeout(t)
		r, network, _ := relayedPair(t)
		a := r.nodes[0]
		network.Set(relay.Faults{Cut: relay.Isolate(1, false)})
		a.links.unreachable(netip.MustParseAddrPort(network.Addr(0)))
		time.Sleep(time.Second)
		if !a.links.Reachable(2) {
			t.Fatal("the link is down")
		}
		a.links.unreachable(netip.MustParseAddrPort(network.Addr(1)))
		a.got.await(t, "down 2")
	})
}

// A node that restarts at once draws no ICMP error. The probe draws its stateless reset, which ends the old link.
func TestProbeDrawsStatelessReset(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		withoutIdleTimeout(t)
		for victim := range 2 {
			r, network, table := relayedPair(t)
			other := r.nodes[1-victim]
			old := other.links.pairTo(table[victim].ID, 0)
			network.Set(relay.Faults{Cut: relay.Isolate(victim, false)})
			n := r.again(victim, nil) // it knows no peer yet, and so dials none
			network.Set(relay.Faults{})
			old.sendProbe()
			other.got.await(t, fmt.Sprint("down ", victim+1))
			n.set(table...)
			other.got.await(t, fmt.Sprintf("up %d in 2", victim+1))
		}
	})
}
