package client

import (
	"context"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// If a node has channels, the client opens one stream to it. Every producer, consumer and request then has a channel of
// that stream, and the rest of this package treats the channel as its stream.

// windowBudget bounds, in bytes, what the windows of a client's channels hold beyond wire.ChannelWindowMin each.
const windowBudget = 64 << 20

// startChannels opens the stream that carries l's channels, if the node has channels. It does not wait for the node.
func (c *Client) startChannels(l *link) {
	// A node forwards each stream on a stream of its own, so channels would gain nothing with Single.
	if !transport.HasChannels(l.conn.Protocol()) || c.o.Single || c.o.OnBehalfOf != (endpoint.Fingerprint{}) {
		return
	}
	stream, err := l.conn.OpenStream()
	if err != nil {
		return // the connection has ended, and its first use reports why
	}
	l.channelStream, l.channels = stream, channel.New(stream, channel.Options{Windows: c.windows})
	l.bodies.CountTurns(l.channels.Turns)
}

// serveChannels reads l's channels until their stream ends. A link whose connection outlives that stream is retired.
func (c *Client) serveChannels(l *link) {
	defer l.bodies.CountTurns(nil)
	if err := l.channels.Run(wire.NewReader(l.channelStream)); !l.endedBy(err) {
		c.leave(l)
	}
}

// openStream opens a channel, or a stream if the link has no channels.
func (l *link) openStream(ctx context.Context) (channel.Stream, error) {
	if l.channels != nil {
		return l.channels.Open(ctx)
	}
	return l.conn.OpenStreamSync(ctx)
}

// capacity returns how many streams or channels the node lets the link have. If the node has not said that when ctx or
// the link ends, opening a channel fails too, and reports why.
func (l *link) capacity(ctx context.Context) int {
	if l.channels == nil {
		return endpoint.StreamsMax
	}
	ctx, cancel := context.WithTimeout(ctx, dialMax)
	defer cancel()
	if n, _ := l.channels.Capacity(ctx); n > 0 {
		return int(min(n, 1<<20))
	}
	return endpoint.StreamsMax
}

// receiveNow is the consumer's channel.Receiver. It leaves a large body, an error and the last frame to readFrames.
func (k *Consumer) receiveNow(a *consumerStream, data []byte) (n int, idle bool) {
	for n < len(data) {
		f, size := a.reader.NextIn(data[n:])
		if d, ok := f.(*wire.Deliver); f == nil || ok && d.Large || k.handle(a, f) != nil {
			break
		}
		n += size
	}
	return n, true
}

// writeNowLocked gives the frames in a.buf to the channel, or else starts the writer.
func (k *Consumer) writeNowLocked(a *consumerStream) {
	if a.channel == nil || a.writing || !a.channel.TryAppend(a.gather) {
		k.startWriterLocked(a)
		return
	}
	a.buf = a.buf[:0]
}

// writeNowLocked gives the small messages at the head of the write queue to the channel. It starts the writer for the
// messages that remain.
func (p *Producer) writeNowLocked() {
	if s := p.stream; s == nil {
		p.changed.Broadcast() // for waitForMessage
	} else if s.channel != nil && !s.writing && !s.over {
		s.channel.TryAppend(s.gather)
	}
	p.startWriterLocked()
}
