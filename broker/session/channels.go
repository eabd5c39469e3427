package session

import (
	"context"
	"sync/atomic"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// channelStream admits the one stream of a connection that may carry channels. The zero value is ready.
type channelStream struct{ opened atomic.Bool }

// ChannelBudget returns how many channels the connections of a node share. Each can hold an unread window.
func ChannelBudget(m memory.Budget) uint64 { return uint64(max(m.Part(wire.ChannelWindowMin), 16<<10)) }

// serveChannels serves a stream that began with OPEN_CHANNELS. Each channel is served like a stream. When the node
// stops, the stream ends after its last channel.
//
// With a stream per queue, each stream costs QUIC a frame, a write and a wake-up for a few messages, and a connection
// holds only 64 streams. Channels put the frames of all queues into one write. ALPN negotiates them, because it costs
// no round trip.
func (s *session) serveChannels(ctx context.Context, stream channel.Stream, r *wire.Reader) {
	if !transport.HasChannels(s.conn.Protocol()) || s.channels.opened.Swap(true) {
		s.refuse(stream, &wire.Error{
			Code: wire.Malformed, Detail: "Only one stream of a " + endpoint.ALPNChannels + " connection carries channels",
		})
		return
	}
	extra := s.server.channels.Take(ChannelsMax - ChannelsMin)
	defer s.server.channels.Return(extra)
	noops := 0
	mux := channel.New(stream, channel.Options{
		Windows: s.server.windows, Channels: ChannelsMin + extra,
		Serve: func(c *channel.Channel) { s.stream(ctx, c, new(cleanup)) },
		Noop: func() {
			// The stream waits for these frames alone. The key's other debt would delay the publishes of all channels.
			if noops++; noops%noopFrames == 0 {
				const cost time.Duration = noopFrames * noopCost
				s.throttle.chargeLater(cost)
				wait.Sleep(ctx, cost*ThrottleShare)
			}
		},
	})
	s.bodies.CountTurns(mux.Turns)
	defer s.bodies.CountTurns(nil)
	defer context.AfterFunc(s.server.work, mux.Drain)()
	s.refuse(stream, readError(mux.Run(r)))
}

// receiveNow is the producer's channel.Receiver. It does what read does, and leaves to read whatever has to wait: a
// large body, one that expands to a large body, a full inbox or outbox, memory, a rate, a quota, the throttle, and
// an error.
func (p *producer) receiveNow(ctx context.Context, r *wire.Reader, data []byte) (n int, idle bool) {
	if p.out.full() {
		return 0, true
	}
	for n < len(data) && p.refusals < noopFrames && p.hasRoom() {
		f, size := r.NextIn(data[n:])
		m, ok := f.(*wire.Publish)
		if !ok || m.Large || m.OriginalLength > wire.InlineMax || p.engine.AwaitsConsumers(m) || p.awaitsRestore() ||
			p.engine.CheckOrder(m.Seq) != nil || p.needsSecondLook(m) {
			break
		}
		if p.batchFull(m) && !p.tryPropose() {
			return n, false
		}
		if !p.session.withinRates(m) {
			break
		}
		p.publish(ctx, m)
		n += size
	}
	return n, p.tryPropose() && p.refusals < noopFrames
}

// receiveNow is the consumer's channel.Receiver. It does what read does, and leaves to read whatever has to wait.
func (c *consumer) receiveNow(r *wire.Reader, data []byte) (n int, idle bool) {
	if c.out.full() {
		return 0, true
	}
	for n < len(data) && !c.requests.due() {
		f, size := r.NextIn(data[n:])
		if !c.take(f, false) {
			break
		}
		n += size
	}
	if len(c.requests.commands) > 0 && c.engine.Propose(c.requests.commands...) == nil {
		c.requests.commands = c.requests.commands[:0]
	}
	c.afterProposal()
	return n, len(c.requests.commands) == 0 && !c.requests.due()
}
