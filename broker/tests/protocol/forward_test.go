//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/quic-go/quic-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
	"weida/segment"
)

// pair is a node with a queue "far", and one that knows where it is; both trust the client.
type pair struct {
	*rig.Frames                  // the one that does not have the queue
	far         *broker.Node     // the one that has
	here, there switchableRouter // of the one and the other
}

func newPair(t *testing.T, trusted bool) *pair {
	t.Helper()
	p := new(pair)
	p.Frames = rig.NewFrames(t, func(c *broker.Config) { rig.UseRouter(c, &p.here) })
	roles := map[endpoint.Fingerprint]endpoint.Role{p.Nodes[0].Fingerprint(): endpoint.RoleNode}
	if trusted {
		roles[p.Key.Fingerprint()] = endpoint.RoleClient
	}
	far := inprocess.Start(t, 1, inprocess.Seedless, func(c *broker.Config) {
		c.Trust = endpoint.NewTrust(roles)
		rig.UseRouter(c, &p.there)
	})
	far.MakeQueue("far", control.QueueSpec{})
	p.far = far.Nodes[0]
	p.here.set(staticRouter{2: addressOf(p.far)})
	return p
}

func addressOf(n *broker.Node) session.NodeAddress {
	at := n.Addr().(interface{ AddrPort() netip.AddrPort }).AddrPort()
	return session.NodeAddress{Fingerprint: n.Fingerprint(), Host: at.Addr().String(), Port: at.Port()}
}

// single opens a stream of a client that knows this node only.
func (p *pair) single(f wire.Frame) *rig.Line {
	p.T.Helper()
	return p.Ask(&wire.Single{}, f)
}

// A stream for a queue elsewhere is answered with a redirect, whatever it is for.
func TestRedirect(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, true)
		want := addressOf(p.far)
		for _, f := range []wire.Frame{
			&wire.OpenProducer{Queue: "far", Want: storedWritten}, &wire.OpenConsumer{Queue: "far"},
			&wire.OpenPeek{Queue: "far", Count: 1}, &wire.Purge{Queue: "far"},
			&wire.Unsubscribe{Queue: "far", Subscription: "s"}, &wire.Retire{Queue: "far", Producer: "p1"},
		} {
			to := rig.Frame[*wire.Redirect](p.Ask(f))
			if to.Queue != "far" || to.Node != [32]byte(want.Fingerprint) || to.Host != want.Host ||
				to.Port != uint64(want.Port) {
				t.Errorf("%v: %+v, want %+v", f.Type(), to, want)
			}
		}
		p.Ask(&wire.OpenPeek{Queue: "nowhere"}).End(wire.UnknownQueue)
	})
}

// A client that knows one node publishes to, consumes from and manages a queue elsewhere, small bodies and
// large ones, and both nodes agree on who it is.
func TestForwarded(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, true)
		l := p.single(&wire.OpenProducer{Queue: "far", Producer: "p1", Want: rig.Flushed})
		if o := rig.Frame[*wire.Opened](l); o.Offer != rig.Flushed || o.Next != 1 {
			t.Errorf("%+v", o)
		}
		l.Put(1, "small")
		big := rig.Pattern(300_000)
		putLarge(l, 2, big)
		if f := rig.Frame[*wire.EvidenceFrame](l); f.First != 2 || f.Offset != 1 {
			t.Errorf("%+v", f)
		}
		spoiled(fill(large(l, 3, uint64(len(big))), uint64(len(big)), big, segment.DigestOf([]byte("other"))))
		l.Refused(3, wire.BodyMismatch)
		cut := large(l, 4, uint64(len(big)))
		cut.CancelWrite(7)
		l.Refused(4, wire.BodyBroken)
		rig.ReplicaOf(p.far, "far").Read(func(s *queue.State) {
			if n := s.Counts().In; n != 2 {
				t.Errorf("%d messages", n)
			}
		})
		// The id belongs to the client, not to the node that forwards.
		again := p.single(&wire.OpenProducer{Queue: "far", Producer: "p1", Want: rig.Flushed})
		if rig.Frame[*wire.Opened](again).Next != 3 {
			t.Error("its id was not recognized")
		}
		p.single(&wire.Purge{Queue: "far"}).End(wire.NotAllowed)

		c := p.single(&wire.OpenConsumer{Queue: "far", Subscription: "s", Credit: 10}).Admitted()
		small := c.Get(0, 1, "small")
		d := rig.Frame[*wire.Deliver](c)
		if !d.Large || d.Length != uint64(len(big)) {
			t.Fatalf("%+v", d)
		}
		if got := p.body(c.Conn, d.Stream); !bytes.Equal(got[:len(got)-16], big) {
			t.Error("the large body came changed")
		}
		c.Settle(small, wire.Accept, wire.OK)
		c.Settle(d, wire.Accept, wire.OK)
		peek := p.single(&wire.OpenPeek{Queue: "far", Count: 5})
		if end := rig.Frame[*wire.PeekEnd](peek); end.More {
			t.Errorf("%+v", end)
		}
		rig.Frame[*wire.Done](p.single(&wire.Unsubscribe{Queue: "far", Subscription: "s"}))
		c.End(wire.Unsubscribed)
		rig.Frame[*wire.Done](p.single(&wire.Retire{Queue: "far", Producer: "p1"}))
	})
}

// body reads the bytes and the digest that follow the head of a body's stream.
func (p *pair) body(conn *endpoint.Conn, id uint64) []byte {
	p.T.Helper()
	var in *quic.ReceiveStream
	for in == nil || uint64(in.StreamID()) != id {
		var err error
		in, err = conn.AcceptUniStream(p.Ctx)
		p.Check(err)
	}
	r := wire.NewReader(in)
	if _, err := r.Next(); err != nil {
		p.T.Fatal(err)
	}
	b, err := io.ReadAll(r.Rest())
	p.Check(err)
	return b
}

// Ending a stream on one side ends it on the other: what is unsettled goes back, and what was said is answered.
func TestForwardedEnds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, true)
		l := p.single(&wire.OpenProducer{Queue: "far", Want: storedWritten}).Admitted()
		l.Send(&wire.Publish{Seq: 1, Low: 1, Body: []byte("x")}, &wire.Publish{Seq: 2, Low: 1, Body: []byte("y")})
		p.Check(l.Stream.Close())
		for n := uint64(0); n < 2; {
			n += rig.Frame[*wire.EvidenceFrame](l).Count
		}
		if f, err := l.In.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("%+v, %v", f, err)
		}
		c := p.single(&wire.OpenConsumer{Queue: "far", Subscription: "s", Credit: 10}).Admitted()
		c.Get(0, 1, "x")
		c.Stream.CancelRead(0)
		c.Stream.CancelWrite(0)
		q := rig.ReplicaOf(p.far, "far")
		p.Until("the deliveries go back", func() bool {
			return q.Stats().Streams == 0
		})
		again := p.single(&wire.OpenConsumer{Queue: "far", Subscription: "s", Credit: 10}).Admitted()
		again.Get(0, 2, "x")
	})
}

// A client without a redirect learns that it is to open the stream again: the leader moved, the leader died, the node
// that forwards stops.
func TestForwardedStreamIsLost(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, true)
		open := func() *rig.Line {
			l := p.single(&wire.OpenProducer{Queue: "far", Want: storedWritten}).Admitted()
			l.Put(1, "x")
			return l
		}
		l := open()
		q := rig.ReplicaOf(p.far, "far")
		p.there.set(staticRouter{3: second})
		roles := engine.NewMachine(q) // a second machine, because only the shard may call the group's
		roles.Role(raftstore.Follower, 8, raftstore.Leader{Node: 3})
		l.End(wire.LedElsewhere) // and not REDIRECT: it asked for none
		roles.Role(raftstore.Owner, 9, raftstore.Leader{})
		l = open()
		rig.PartsOf(p.far).Clients.Disconnect()
		l.End(wire.ForwardBroken)
		l = open()
		closed := make(chan error)
		go func() { closed <- p.Nodes[0].Close() }()
		l.End(wire.Stopping)
		p.HangUp()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		p.Nodes[0] = nil
	})
}

// Only a node may forward, and only for a client that the leader's node trusts.
func TestForwardedIdentity(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, false)
		p.single(&wire.OpenPeek{Queue: "far"}).End(wire.NotAllowed) // this node trusts the client, the other does not
		open := &wire.OpenPeek{Queue: "demo"}
		client := [32]byte(p.Key.Fingerprint())
		p.Ask(&wire.Forwarded{Client: client}, open).End(wire.NotAllowed) // not a node
		at := addressOf(p.far)
		asNode, err := endpoint.Dial(p.Ctx, p.far.Addr().String(), endpoint.DialOptions{
			Identity: p.Configs[0].Identity,
			Trust:    endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{at.Fingerprint: endpoint.RoleNode}),
		})
		p.Check(err)
		defer asNode.Close()
		p.OpenLine(asNode, &wire.OpenPeek{Queue: "far"}).End(wire.NotAllowed) // a node for itself
		node := [32]byte(p.Nodes[0].Fingerprint())
		p.OpenLine(asNode, &wire.Forwarded{Client: node},
			&wire.OpenPeek{Queue: "far"}).End(wire.NotAllowed) // a node for a node
	})
}

// A forwarding node follows no redirect to a key outside the cluster, and at most two in all.
func TestForwardedRedirects(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		p := newPair(t, true)
		q := rig.ReplicaOf(p.far, "far")
		engine.NewMachine(q).Role(raftstore.Follower, 9, raftstore.Leader{Node: 3})
		p.there.set(staticRouter{3: second}) // whom this node does not know
		why := rig.Frame[*wire.ErrorFrame](p.single(&wire.OpenPeek{Queue: "far"}))
		if why.Code != wire.ForwardBroken || !strings.Contains(why.Detail, "not in the trust list") {
			t.Errorf("%+v", why)
		}
		p.redirects(1)
		p.there.set(staticRouter{3: addressOf(p.far)}) // itself, for ever
		p.single(&wire.OpenPeek{Queue: "far"}).End(wire.LedElsewhere)
		p.redirects(1 + session.HopsMax)
	})
}

// redirects expects the node that has the queue to have sent that many redirects.
func (p *pair) redirects(want int) {
	p.T.Helper()
	p.there.mu.Lock()
	defer p.there.mu.Unlock()
	if p.there.asked != want {
		p.T.Errorf("it told %d times who leads, want %d", p.there.asked, want)
	}
}

var storedWritten = wire.Stored(wire.Written)

func replicated(n uint32) wire.Evidence { return wire.Replicated(n, wire.Flushed) }

// staticRouter is a Router of a few nodes, by number.
type staticRouter map[raftstore.NodeID]session.NodeAddress

func (t staticRouter) Node(id raftstore.NodeID) (session.NodeAddress, bool) {
	a, ok := t[id]
	return a, ok
}

func (t staticRouter) Queue(name string) (session.NodeAddress, bool) {
	if name != "far" {
		return session.NodeAddress{}, false
	}
	return t.Node(2)
}

func (t staticRouter) Member(key endpoint.Fingerprint) bool {
	for _, a := range t {
		if a.Fingerprint == key {
			return true
		}
	}
	return false
}

// switchableRouter is a staticRouter that changes.
type switchableRouter struct {
	mu sync.Mutex
	staticRouter
	asked int // guarded by mu; for a node
}

func (s *switchableRouter) set(t staticRouter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staticRouter = t
}

func (s *switchableRouter) now() staticRouter {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.staticRouter
}

func (s *switchableRouter) Node(id raftstore.NodeID) (session.NodeAddress, bool) {
	s.mu.Lock()
	s.asked++
	s.mu.Unlock()
	return s.now().Node(id)
}

func (s *switchableRouter) Queue(name string) (session.NodeAddress, bool) { return s.now().Queue(name) }

func (s *switchableRouter) Member(key endpoint.Fingerprint) bool { return s.now().Member(key) }

var second = session.NodeAddress{Fingerprint: endpoint.Fingerprint{2}, Host: "n2.example", Port: 7443}
