package session

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/access"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// listening is a server on a loopback port that leads the queue "demo" and trusts two client keys.
type listening struct {
	*scriptedGroup
	addr    string
	trust   *endpoint.Trust
	clients [2]*endpoint.Identity
	start   func() // makes the server accept connections
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// listen starts a server, after it has applied the changes to it.
func listen(t *testing.T, changes ...func(*Server)) *listening {
	l := listenIdle(t)
	for _, change := range changes {
		change(l.server)
	}
	l.start()
	return l
}

// listenIdle opens the listener of a server that has not started.
func listenIdle(t *testing.T) *listening {
	node := must(endpoint.NewIdentity("node"))
	l := &listening{
		scriptedGroup: newScriptedGroup(t, 3),
		trust:         endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{node.Fingerprint(): endpoint.RoleNode}),
	}
	roles := make(map[endpoint.Fingerprint]endpoint.Role)
	for i := range l.clients {
		l.clients[i] = must(endpoint.NewIdentity("client"))
		roles[l.clients[i].Fingerprint()] = endpoint.RoleClient
	}
	listener := must(endpoint.Listen(endpoint.ListenOptions{
		Addr: virtual.AnyPort(t), Identity: node, Trust: endpoint.NewTrust(roles), Connections: ConnectionsMax,
		Channels: true,
	}))
	l.server.o.Access = access.NewTable(endpoint.NewTrust(roles))
	l.addr = listener.Addr().String()
	l.leads(5)
	l.start = func() { l.server.Start(listener, func(*endpoint.Conn) bool { return false }) }
	t.Cleanup(func() {
		l.follows(6, 0) // ends the streams that wait for a commit
		l.server.Close()
		if err := listener.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

func (l *listening) dial(t *testing.T, client int) *endpoint.Conn {
	return l.dialWith(t, endpoint.DialOptions{Identity: l.clients[client], Trust: l.trust})
}

func (l *listening) dialWith(t *testing.T, o endpoint.DialOptions) *endpoint.Conn {
	conn, err := endpoint.Dial(t.Context(), l.addr, o)
	for tries := 0; err != nil && tries < 20; tries++ { // a handshake can time out on a slow machine
		conn, err = endpoint.Dial(t.Context(), l.addr, o)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

// clientStream is one stream as a client sees it.
type clientStream struct {
	stream channel.Stream
	in     *wire.Reader
}

func openStream(t *testing.T, conn *endpoint.Conn, first wire.Frame) clientStream {
	stream := must(conn.OpenStreamSync(t.Context()))
	s := clientStream{stream, wire.NewReader(stream)}
	s.send(first)
	return s
}

func (s clientStream) send(f wire.Frame) { must(s.stream.Write(wire.Append(nil, f))) }

func receive[T wire.Frame](t *testing.T, s clientStream) T {
	t.Helper()
	f, err := s.in.Next()
	got, ok := f.(T)
	if !ok {
		t.Fatalf("received %+v, %v; want a %T", f, err, got)
	}
	return got
}

// One key cannot take all connections: beyond its limit it is refused, and other keys still connect.
func TestConnectionsOfOneKeyAreBounded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		var conns []transport.Conn // of the zero key, and never connected
		for range KeyConnectionsMax {
			conns = append(conns, transport.QUIC(new(endpoint.Conn)))
			if _, why := l.server.enter(conns[len(conns)-1]); why != nil {
				t.Fatalf("connection %d is refused: %v", len(conns), why)
			}
		}
		if _, why := l.server.enter(transport.QUIC(new(endpoint.Conn))); why == nil || why.Code != wire.Overloaded {
			t.Errorf("one more: %v", why)
		}
		receive[*wire.Opened](t, openStream(t, l.dial(t, 0), &wire.OpenProducer{Queue: "demo", Want: storedWritten}))

		l.server.mu.Lock()
		l.server.keyLocked(l.clients[1].Fingerprint()).conns = KeyConnectionsMax
		l.server.mu.Unlock()
		conn := l.dial(t, 1)
		<-conn.Context().Done()
		var closed *quic.ApplicationError
		if err := context.Cause(conn.Context()); !errors.As(err, &closed) || closed.ErrorCode != 2003 ||
			!strings.Contains(closed.ErrorMessage, "256") {
			t.Errorf("the connection ended with %v", err)
		}
		for _, c := range conns {
			l.server.leave(c)
		}
		if n := l.server.keys[endpoint.Fingerprint{}].conns; n != 0 {
			t.Errorf("%d connections are counted for a key that has none", n)
		}
	})
}

// While a key is in debt, its new streams and its frames without effect wait. Its publishes, deliveries and
// successful settles do not.
func TestKeyInDebtWaits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		commitNext := func() {
			for l.append() == 0 {
				time.Sleep(time.Millisecond)
			}
			l.commit(l.last())
		}
		conn := l.dial(t, 0)
		p := openStream(t, conn, &wire.OpenProducer{Queue: "demo", Want: wire.Accepted()})
		receive[*wire.Opened](t, p)
		c := openStream(t, conn, &wire.OpenConsumer{Queue: "demo", Subscription: "s", Credit: 1})
		commitNext()
		receive[*wire.Opened](t, c)

		key := l.server.throttle(l.clients[0].Fingerprint())
		const debt = 300 * time.Millisecond
		requests := map[string]func(){
			"a stream": func() {
				f := receive[*wire.ErrorFrame](t, openStream(t, conn, &wire.OpenPeek{Queue: "nope"}))
				if f.Code != wire.UnknownQueue {
					t.Errorf("%+v", f)
				}
			},
			"frames without effect": func() {
				const settles = noopFrames + 3 // the last ones are answered after the wait
				for k := range uint64(settles) {
					c.send(&wire.Settle{Offset: 1 << 40, Attempt: k + 1, Term: 1, Verb: wire.Accept})
				}
				for range settles {
					if f := receive[*wire.Settled](t, c); f.Code != wire.StaleSettle {
						t.Fatalf("%+v", f)
					}
				}
			},
		}
		for name, request := range requests {
			from := time.Now()
			key.charge(debt / ThrottleShare)
			if request(); time.Since(from) < debt-throttleBurst*ThrottleShare {
				t.Errorf("%s did not wait", name)
			}
		}

		key.charge(time.Minute)
		p.send(&wire.Publish{Seq: 1, Low: 1, Body: []byte("x")})
		if receive[*wire.EvidenceFrame](t, p); key.debt() == 0 {
			t.Fatal("a publish waited until the key's debt was paid")
		}
		commitNext()
		d := receive[*wire.Deliver](t, c)
		if key.debt() == 0 {
			t.Fatal("a delivery waited until the key's debt was paid")
		}
		c.send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept})
		commitNext()
		if f := receive[*wire.Settled](t, c); f.Code != wire.OK {
			t.Errorf("the settle was answered with %+v", f)
		}
		if key.debt() == 0 {
			t.Error("a successful settle waited until the key's debt was paid")
		}
	})
}

// A client in the node's process waits for Start, has the shared identity or the one that it names, and is counted.
func TestDialInProcess(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listenIdle(t)
		l.server.o.Identity, l.server.o.Shared = must(endpoint.NewIdentity("node")), l.clients[0].Fingerprint()
		early, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := l.server.Dial(early); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("before Start: %v", err)
		}
		l.start()
		conn := must(l.server.Dial(t.Context()))
		defer conn.Close()
		open := func(first wire.Frame) clientStream {
			stream := must(conn.OpenStreamSync(t.Context()))
			s := clientStream{stream, wire.NewReader(stream)}
			s.send(first)
			s.send(&wire.OpenProducer{Queue: "demo", Want: storedWritten})
			return s
		}
		shared := open(&wire.Single{})
		receive[*wire.Opened](t, shared)
		receive[*wire.Opened](t, open(&wire.Forwarded{Client: l.clients[1].Fingerprint()}))
		stranger := must(conn.OpenStreamSync(t.Context()))
		s := clientStream{stranger, wire.NewReader(stranger)}
		s.send(&wire.Forwarded{Client: [32]byte{1}})
		if f := receive[*wire.ErrorFrame](t, s); f.Code != wire.NotAllowed {
			t.Errorf("an unknown client: %+v", f)
		}
		if c := l.server.Counters(); c.Connections != 1 || c.ConnectionsTotal != 1 {
			t.Errorf("%+v", c)
		}
		l.server.Stop()
		if f := receive[*wire.ErrorFrame](t, shared); f.Code != wire.Stopping {
			t.Errorf("after Stop: %+v", f)
		}
		conn.Close()
		l.server.Close()
		if _, err := l.server.Dial(t.Context()); !errors.Is(err, errStopped) {
			t.Errorf("after Close: %v", err)
		}
	})
}
