package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// withOthers adds the queues of other scripted groups, by name, to a registry.
type withOthers struct {
	Queues
	others map[string]*scriptedGroup
}

func (w withOthers) Local(name string) (*engine.Queue, *wire.Error) {
	if d := w.others[name]; d != nil {
		return d.q, nil
	}
	return w.Queues.Local(name)
}

// dialChannels connects with the protocol that has channels.
func (l *listening) dialChannels(t *testing.T) *endpoint.Conn {
	return l.dialWith(t, endpoint.DialOptions{Identity: l.clients[0], Trust: l.trust, Channels: true})
}

func startMux(t *testing.T, conn *endpoint.Conn) *channel.Mux {
	stream := must(conn.OpenStreamSync(t.Context()))
	mux := channel.New(stream, channel.Options{Windows: channel.NewBudget(0)})
	go func() { _ = mux.Run(wire.NewReader(stream)) }() // the channels report the error
	return mux
}

func openChannel(t *testing.T, mux *channel.Mux, first wire.Frame) clientStream {
	c := must(mux.Open(t.Context()))
	s := clientStream{c, wire.NewReader(c)}
	s.send(first)
	return s
}

func acceptingProducer(t *testing.T, mux *channel.Mux, queue string) clientStream {
	s := openChannel(t, mux, &wire.OpenProducer{Queue: queue, Want: wire.Accepted()})
	receive[*wire.Opened](t, s)
	return s
}

// publishAccepted publishes the sequences from 1 to n, one at a time.
func publishAccepted(t *testing.T, s clientStream, n uint64) {
	t.Helper()
	for seq := uint64(1); seq <= n; seq++ {
		s.send(&wire.Publish{Seq: seq, Low: seq, Body: []byte("x")})
		if f := receive[*wire.EvidenceFrame](t, s); f.First != seq || f.Count != 1 {
			t.Fatalf("sequence %d is answered with %+v", seq, f)
		}
	}
}

func (d *scriptedGroup) setFull(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = err
}

// A queue with a full inbox and one without a leader delay no other queue of the stream. The full one loses nothing.
func TestWaitingQueuesDelayNoOtherChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		full, leaderless := newScriptedGroup(t, 3), newScriptedGroup(t, 3)
		full.leads(5)
		l := listen(t, func(s *Server) {
			s.locator.queues = withOthers{s.locator.queues, map[string]*scriptedGroup{"full": full, "leaderless": leaderless}}
		})
		mux := startMux(t, l.dialChannels(t))
		stalled, good := acceptingProducer(t, mux, "full"), acceptingProducer(t, mux, "demo")
		openChannel(t, mux, &wire.OpenProducer{Queue: "leaderless", Want: wire.Accepted()})
		full.setFull(raftstore.ErrFull)
		const messages = 1000 // several windows
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			for seq := range uint64(messages) {
				stalled.send(&wire.Publish{Seq: seq + 1, Low: 1, Body: make([]byte, 1<<10)})
			}
		}()
		publishAccepted(t, good, 200)
		select {
		case <-sent:
			t.Error("the node took all messages of a queue whose inbox is full")
		default:
		}
		full.setFull(nil)
		full.moved()
		for next := uint64(1); next <= messages; {
			f := receive[*wire.EvidenceFrame](t, stalled)
			if f.First != next {
				t.Fatalf("got %+v, want the evidence from %d on", f, next)
			}
			next += f.Count
		}
		<-sent
	})
}

// A client that reads no answers on a channel is no longer read there. Its other channels go on.
func TestUnreadAnswersStopOneChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		mux := startMux(t, l.dialChannels(t))
		deaf := acceptingProducer(t, mux, "demo")
		var refused []byte
		for seq := range uint64(200_000) {
			refused = wire.Append(refused, &wire.Publish{Seq: seq + 1, Low: 1, Headers: []byte("unsupported")})
		}
		must(0, deaf.stream.SetWriteDeadline(time.Now().Add(500*time.Millisecond)))
		if n, err := deaf.stream.Write(refused); err == nil || n > 1<<20 {
			t.Errorf("the node read %d bytes of %d: %v", n, len(refused), err)
		}
		publishAccepted(t, acceptingProducer(t, mux, "demo"), 10)
	})
}

// An error inside a channel ends that channel alone.
func TestErrorsEndOneChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		mux := startMux(t, l.dialChannels(t))
		good := acceptingProducer(t, mux, "demo")
		ended := func(s clientStream, code wire.Code) {
			t.Helper()
			if f := receive[*wire.ErrorFrame](t, s); f.Code != code {
				t.Errorf("got %+v, want %v", f, code)
			}
			if f, err := s.in.Next(); !errors.Is(err, io.EOF) {
				t.Errorf("after the error: %+v, %v", f, err)
			}
		}
		garbled := acceptingProducer(t, mux, "demo")
		must(garbled.stream.Write([]byte{63, 0}))
		ended(garbled, wire.Malformed)
		backwards := acceptingProducer(t, mux, "demo")
		publishAccepted(t, backwards, 2)
		backwards.send(&wire.Publish{Seq: 1, Low: 1})
		ended(backwards, wire.BadSequence)
		ended(openChannel(t, mux, &wire.OpenChannels{}), wire.Malformed)
		single := openChannel(t, mux, &wire.Single{})
		single.send(&wire.Purge{Queue: "demo"})
		ended(single, wire.Malformed)
		ended(openChannel(t, mux, &wire.OpenPeek{Queue: "nope"}), wire.UnknownQueue)
		publishAccepted(t, good, 10)
	})
}

// Only one stream of a connection carries channels, and only if ALPN chose them. A violation ends it with an error.
func TestStreamOfChannelsIsRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		conn := l.dialChannels(t)
		first := openStream(t, conn, &wire.OpenChannels{})
		if f := receive[*wire.ChannelLimit](t, first); f.Limit != ChannelsMax {
			t.Errorf("the limit is %d", f.Limit)
		}
		first.send(&wire.ChannelOpen{Channel: 2})
		for says, s := range map[string]clientStream{
			"follows channel 0": first, "Only one stream": openStream(t, conn, &wire.OpenChannels{}),
			endpoint.ALPNChannels: openStream(t, l.dial(t, 0), &wire.OpenChannels{}),
		} {
			if f := receive[*wire.ErrorFrame](t, s); f.Code != wire.Malformed || !strings.Contains(f.Detail, says) {
				t.Errorf("got %+v, want an error that says %q", f, says)
			}
		}
	})
}

// When the node's budget of channels is used up, a connection still gets the minimum.
func TestChannelsAreBudgeted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := listen(t, func(s *Server) { s.channels = channel.NewBudget(0) })
		if n := must(startMux(t, l.dialChannels(t)).Capacity(t.Context())); n != ChannelsMin {
			t.Errorf("the connection may have %d channels", n)
		}
	})
}

// Each channel learns from its last frame that the leader has changed, or that the node stops.
func TestChannelsEndLikeStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for code, end := range map[wire.Code]func(*listening){
			wire.LeaderChanged: func(l *listening) { l.follows(6, 0) },
			wire.Stopping:      func(l *listening) { l.server.Stop() },
		} {
			l := listen(t)
			mux := startMux(t, l.dialChannels(t))
			producers := []clientStream{acceptingProducer(t, mux, "demo"), acceptingProducer(t, mux, "demo")}
			publishAccepted(t, producers[0], 3)
			end(l)
			for _, s := range producers {
				if f := receive[*wire.ErrorFrame](t, s); f.Code != code {
					t.Errorf("got %+v, want %v", f, code)
				}
			}
		}
	})
}

// A body is kept while its frame waits behind the data of other channels, although another producer has ended. Orphans
// are dropped all the same, whether the stream is silent afterwards or stays busy.
func TestBodyWaitsForTheTurnOfItsChannel(t *testing.T) {
	t.Parallel()
	for _, busy := range []bool{false, true} {
		virtual.Run(t, fmt.Sprint("busy=", busy), func(t *testing.T) {
			conn := listen(t).dialChannels(t)
			s := openStream(t, conn, &wire.OpenChannels{})
			receive[*wire.ChannelLimit](t, s)
			data := func(channel uint64, f wire.Frame) *wire.ChannelData {
				return &wire.ChannelData{Channel: channel, Data: wire.Append(nil, f)}
			}
			for n := uint64(1); n <= 3; n++ {
				s.send(&wire.ChannelOpen{Channel: n})
				s.send(data(n, &wire.OpenProducer{Queue: "demo", Want: wire.Accepted()}))
				receive[*wire.ChannelData](t, s)
			}
			body := must(conn.OpenUniStream())
			must(body.Write(wire.Append(nil, &wire.BodyHead{Length: 1 << 20})))
			s.send(&wire.ChannelEnd{Channel: 1})
			slow := wire.Append(nil, data(2, &wire.Publish{Seq: 1, Low: 1, Body: make([]byte, 35<<10)}))
			for piece := range slices.Chunk(slow, 1<<10) {
				must(s.stream.Write(piece))
				time.Sleep(100 * time.Millisecond)
			}
			if err := context.Cause(body.Context()); err != nil {
				t.Fatalf("the body was stopped before channel 3 had its turn: %v", err)
			}
			for seq, end := uint64(2), time.Now().Add(time.Minute); body.Context().Err() == nil; seq++ {
				if time.Now().After(end) {
					t.Fatal("a body that no frame names is kept")
				}
				if busy {
					s.send(data(2, &wire.Publish{Seq: seq, Low: seq}))
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
}
