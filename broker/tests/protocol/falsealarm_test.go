//go:build full

package protocol_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint/liveness"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// A forger tells a node that its datagram to an address met an ICMP error.
type forger func(r *inprocess.Relayed, node int, about netip.AddrPort)

func injectError(r *inprocess.Relayed, node int, about netip.AddrPort) {
	rig.PartsOf(r.Nodes[node]).Cluster.Peers.Links().Peers().Unreachable(about)
}

// startForging tells every node about every other, again and again, until the test ends.
func startForging(r *inprocess.Relayed, forge forger) {
	ctx, stop := context.WithCancel(r.Ctx)
	var forging sync.WaitGroup
	r.T.Cleanup(func() { stop(); forging.Wait() })
	forging.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			for node := range r.Nodes {
				forge(r, node, netip.MustParseAddrPort(r.Network.Addr((node+1)%3)))
				forge(r, node, netip.MustParseAddrPort(r.Network.Addr((node+2)%3)))
			}
		}
	})
}

// terms describes every replica's term, and how often each link was dialled.
func terms(r *inprocess.Relayed) (list []string) {
	for i, n := range r.Nodes {
		for _, g := range n.Local().Groups {
			list = append(list, fmt.Sprintf("node %d, group %d: term %d", i, g.ID, g.Term))
		}
		for _, link := range rig.LinksOf(n) {
			list = append(list, fmt.Sprintf("node %d, link %d: up %v, %d dials", i, link.Node, link.Up, link.Dials))
		}
	}
	slices.Sort(list)
	return list
}

// expectNoElection publishes under the faults for longer than any timeout. forge may be nil.
func expectNoElection(t *testing.T, faults relay.Faults, forge forger) *inprocess.Relayed {
	r := inprocess.Relay(inprocess.New(t, 3))
	r.StartAll()
	r.MakeQueue("q", control.QueueSpec{Replicas: 3})
	c := r.Dial(r.OptionsFrom(r.Leader("q")))
	p := r.Producer(c, "q", client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed)})
	m := client.Message{Bytes: []byte("m"), Within: time.Minute}
	r.Publish(p, m)
	r.Until("all links are up", func() bool { return !slices.ContainsFunc(r.Nodes, rig.HasLinkDown) })
	before := terms(r)
	r.Network.Set(faults)
	if forge != nil {
		startForging(r, forge)
	}
	for began := time.Now(); time.Since(began) < 4*time.Second || faults.Loss > 0 && r.Network.Lost() < 10; {
		r.Publish(p, m) // the producer has no id, so it would end with its stream
		time.Sleep(10 * time.Millisecond)
	}
	if after := terms(r); !slices.Equal(before, after) {
		t.Errorf("before: %q\nafter: %q", before, after)
	}
	return r
}

func TestFalseAlarmsCauseNoElection(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	for name, c := range map[string]struct {
		faults relay.Faults
		forge  forger
	}{
		"loss":          {relay.Faults{Loss: 0.01}, nil},
		"round trip":    {relay.Faults{Delay: 10 * time.Millisecond}, nil},
		"forged errors": {relay.Faults{}, injectError},
		"all together":  {relay.Faults{Loss: 0.01, Delay: 10 * time.Millisecond}, injectError},
	} {
		if tier.Sampled(t) && name != "all together" {
			continue
		}
		virtual.Run(t, name, func(t *testing.T) {
			expectNoElection(t, c.faults, c.forge)
		})
	}
}

// Real ICMP errors of every kind also fail the nodes' sends and receives. They stay in the test's own network
// namespace.
func TestForgedICMPCausesNoElection(t *testing.T) {
	tier.System(t, tier.Root)
	if !inOwnNamespace(t) {
		return
	}
	rig.Must(t, exec.CommandContext(t.Context(), "ip", "link", "set", "lo", "up").Run())
	raw, err := icmp.ListenPacket("ip4:icmp", "127.0.0.1")
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, raw.Close()) })
	liveness.PeerIdle.Set(time.Hour) // the process runs only this test
	r := expectNoElection(t, relay.Faults{}, func(r *inprocess.Relayed, node int, about netip.AddrPort) {
		from := netip.MustParseAddrPort(r.Configs[node].Listen)
		for _, code := range []int{0, 1, 2, 3, 5, 7, 8, 13} { // one for each number that the kernel reports
			message := unreachableMessage(t, code, from, about)
			if _, err := raw.WriteTo(message, &net.IPAddr{IP: from.Addr().AsSlice()}); err != nil {
				t.Error(err)
			}
		}
	})
	// The errors do arrive: they end the link to a silent node.
	r.Network.Set(relay.Faults{Cut: relay.Isolate(0, false)})
	r.Until("the link is down", func() bool { return rig.HasLinkDown(r.Nodes[1]) })
}

// unreachableMessage encodes the ICMP error "destination unreachable" for a datagram between two addresses.
func unreachableMessage(t *testing.T, code int, from, to netip.AddrPort) []byte {
	const udpProtocol, udpHeader = 17, 8
	quoted, err := (&ipv4.Header{
		Version: ipv4.Version, Len: ipv4.HeaderLen, TotalLen: ipv4.HeaderLen + udpHeader, TTL: 64, Protocol: udpProtocol,
		Src: from.Addr().AsSlice(), Dst: to.Addr().AsSlice(),
	}).Marshal()
	rig.Must(t, err)
	for _, field := range []uint16{from.Port(), to.Port(), udpHeader, 0} {
		quoted = binary.BigEndian.AppendUint16(quoted, field)
	}
	m := icmp.Message{Type: ipv4.ICMPTypeDestinationUnreachable, Code: code, Body: &icmp.DstUnreach{Data: quoted}}
	b, err := m.Marshal(nil)
	rig.Must(t, err)
	return b
}
