package session

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// When the leadership ends, DONE tells a producer without an id that every message that was read has its answer. A
// message that is committed and not applied yet delays it. If the answer stays missing, so does DONE.
func TestDoneFollowsTheLastAnswer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for _, applied := range []bool{true, false} {
			l := listen(t)
			p := openStream(t, l.dial(t, 0), &wire.OpenProducer{Queue: "demo", Want: storedFlushed})
			receive[*wire.Opened](t, p)
			p.send(&wire.Publish{Seq: 1, Low: 1})
			for l.append() == 0 {
				time.Sleep(time.Millisecond)
			}
			l.held(l.last(), l.last())
			l.marks.Committed = l.last()
			l.moved()
			l.follows(6, 0)
			if applied {
				l.commit(l.last())
				receive[*wire.EvidenceFrame](t, p)
			}
			if f := receive[*wire.ErrorFrame](t, p); f.Code != wire.LeaderChanged {
				t.Errorf("%+v", f)
			}
			if applied {
				receive[*wire.Done](t, p)
			}
			if f, err := p.in.Next(); !errors.Is(err, io.EOF) {
				t.Errorf("the stream goes on with %+v, %v", f, err)
			}
		}
	})
}

// A stream that is opened while the node waits for its client to leave is refused, and does not wait for the
// connection's end.
func TestStoppingNodeRefusesNewStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		conn := l.dial(t, 0)
		open := &wire.OpenProducer{Queue: "demo", Want: storedFlushed}
		first := openStream(t, conn, open)
		receive[*wire.Opened](t, first)
		l.server.Stop()
		receive[*wire.ErrorFrame](t, first)
		if f := receive[*wire.ErrorFrame](t, openStream(t, conn, open)); f.Code != wire.Stopping {
			t.Errorf("%+v", f)
		}
	})
}

// The stream of the channels gets no error frame, for which it has no place.
func TestStoppingNodeResetsANewStreamOfChannels(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		conn := l.dialWith(t, endpoint.DialOptions{Identity: l.clients[0], Trust: l.trust, Channels: true})
		first := openStream(t, conn, &wire.OpenProducer{Queue: "demo", Want: storedFlushed})
		receive[*wire.Opened](t, first)
		l.server.Stop()
		receive[*wire.ErrorFrame](t, first)
		if f, err := openStream(t, conn, &wire.OpenChannels{}).in.Next(); f != nil && f.Type() == wire.TypeError {
			t.Errorf("received %+v, %v", f, err)
		}
	})
}

// A connection that the listener still holds when the node stops is closed, so its client does not wait for a timeout.
func TestStoppingNodeClosesQueuedConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listenIdle(t)
		var conns []*endpoint.Conn
		for range 8 {
			conns = append(conns, l.dial(t, 0))
		}
		l.server.Stop()
		l.start()
		for _, conn := range conns {
			<-conn.Context().Done()
			if _, closed := errors.AsType[*quic.ApplicationError](context.Cause(conn.Context())); !closed {
				t.Fatalf("the connection ended with %v", context.Cause(conn.Context()))
			}
		}
	})
}

// A node that forwards gives up dialing a leader that has left, before the handshake's timeout.
func TestForwarderGivesUpALeavingNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		silent := must(socket.ListenUDP(virtual.AnyPort(t)))
		t.Cleanup(func() { _ = silent.Close() }) // nothing was written
		addr, _ := silent.LocalAddr().(*net.UDPAddr)
		r := &relay{session: &session{
			server:    &Server{o: Options{Leaving: func(endpoint.Fingerprint) bool { return true }}},
			upstreams: newUpstreams(&Options{Identity: must(endpoint.NewIdentity("node")), Router: allMembers{}}),
		}}
		defer r.upstreams.close(false)
		_, _, why := r.open(t.Context(), &wire.OpenPeek{}, &wire.Redirect{Host: virtual.Host(t), Port: uint64(addr.Port)})
		if why == nil || why.Code != wire.ForwardBroken || !strings.Contains(why.Detail, errLeaving.Error()) {
			t.Errorf("the stream ends with %v", why)
		}
	})
}

// A forwarded stream wakes up when work ends, and must then find that forwarding has ended too.
func TestForwardingEndsBeforeWork(t *testing.T) {
	t.Parallel()
	s := NewServer(Options{})
	stop := s.stopWork
	s.stopWork = func() {
		if s.forwarding.Err() == nil {
			t.Error("work ends first")
		}
		stop()
	}
	if s.Stop(); s.work.Err() == nil {
		t.Error("work has not ended")
	}
}

// A replica that stops ends its streams before its leader term. A producer with an id gets no refusal for a body that
// is still arriving, so it sends that message again. The next message must not be stored before it.
func TestStoppingReplicaLeavesABodyUnanswered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		p := openStream(t, l.dial(t, 0), &wire.OpenProducer{Queue: "demo", Producer: "p", Want: storedFlushed})
		for l.append() == 0 {
			time.Sleep(time.Millisecond)
		}
		l.commit(l.last())
		receive[*wire.Opened](t, p)
		large := wire.Append(nil, &wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 2, Length: 1 << 20})
		must(p.stream.Write(wire.Append(large, &wire.Publish{Seq: 2, Low: 1})))
		time.Sleep(BodyStall / 2)
		l.q.Disconnect()
		if f := receive[*wire.ErrorFrame](t, p); f.Code != wire.LeaderChanged {
			t.Errorf("%+v", f)
		}
		if list := l.commands(); len(list) > 0 {
			t.Errorf("proposed %+v", list)
		}
	})
}
