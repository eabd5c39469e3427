package session

import (
	"context"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/liveness"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A dead node cannot end the streams that it has forwarded, and its consumers would get messages until the idle
// timeout. So the streams that take messages end once the link to their node is down and a probe gets no answer. The
// connection and its other streams stay: if the node was only paused, its publishes still get their answers.
//
// The probe is a body stream that is reset at once. A consumer with a token then has 15 s to resume.

// probesMax limits the probes of one connection. Each holds one of the other node's slots for bodies, until that node
// drops it as an orphan.
const probesMax = endpoint.StreamsMax

// forwarder tells the streams of a connection from another node when that node is silent. The zero value is ready.
type forwarder struct {
	mu      sync.Mutex
	answers context.Context    // guarded by mu; ends at the next silence, and is then replaced
	cancel  context.CancelFunc // guarded by mu
}

// afterSilence calls do at the next silence, like context.AfterFunc. f is nil for a connection that is not a node's.
func (f *forwarder) afterSilence(do func()) (stop func() bool) {
	if f == nil {
		return func() bool { return true }
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.answers == nil {
		f.answers, f.cancel = context.WithCancel(context.Background())
	}
	return context.AfterFunc(f.answers, do)
}

// reportSilence starts the functions that afterSilence has got so far.
func (f *forwarder) reportSilence() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.answers != nil {
		f.cancel()
		f.answers = nil
	}
}

// watchForwarder probes the connection's node while the link to it is down, with growing pauses. Each member has a key
// of its own, so the connection's key names the link.
func (s *session) watchForwarder() {
	conn, isQUIC := s.conn.(liveness.Conn)
	links, ctx := s.server.o.Links, s.conn.Context()
	if !isQUIC || links == nil {
		return
	}
	pause := upstreamCheck
	for range probesMax {
		down := links.Down(s.key)
		if !wait.Closed(down) {
			pause = upstreamCheck
		}
		if !wait.For(ctx, down) {
			return
		}
		if liveness.Silent(ctx, s.probeForwarder, conn) {
			s.server.silences.Do(func() {
				s.server.o.Log.Info("a node that forwards does not answer; its consumers get no more messages",
					"key", s.key.String())
			})
			s.forwarder.reportSilence()
		}
		wait.Sleep(ctx, pause)
		pause *= 2
	}
}

// probeForwarder sends a body stream that is reset at once. The other node accepts no other kind of stream.
func (s *session) probeForwarder() bool {
	stream, err := s.conn.OpenUniStream()
	if err == nil {
		stream.CancelWrite(0)
	}
	return err == nil
}

// leaveForwarder ends a consumer's stream as a lost connection does. A consumer that cannot resume would lose its open
// deliveries, so it stays if it has any.
func (c *consumer) leaveForwarder(stream channel.Stream) {
	c.mu.Lock()
	stays := !c.resumable && c.open > 0
	c.mu.Unlock()
	if stays {
		return
	}
	c.forwarderSilent.Store(true)
	stream.CancelWrite(quic.StreamErrorCode(wire.ConnectionLost))
	stream.CancelRead(quic.StreamErrorCode(wire.ConnectionLost))
}
