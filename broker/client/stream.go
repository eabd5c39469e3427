package client

import (
	"context"
	"errors"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// opened is a bidirectional stream or a channel to a node. For a producer or consumer, answer is the broker's OPENED
// frame.
type opened struct {
	link    *link
	stream  channel.Stream
	channel channel.Direct      // stream if it is a channel or in memory, and otherwise nil
	gather  func([]byte) []byte // the argument of channel.TryAppend, which would otherwise be allocated for each call
	frames  *bodystream.FrameStream
	reader  *wire.Reader
	answer  wire.Opened
	codec   wire.Codec // of the COMPRESSION frame before OPENED
	// subscribed joins the SUBSCRIBED frames before OPENED.
	subscribed wire.Subscribed
}

const (
	// openMax is the most open deliveries that a subscription can have.
	openMax = 1 << 20
	// concurrencyMax is the most handlers of a worker.
	concurrencyMax = 1 << 16
)

// begin opens the first stream of a producer or consumer. If it fails, nothing was published or delivered. It takes at
// most timeout, except that a connected node has openMin to answer.
func (c *Client) begin(ctx context.Context, queue string, timeout time.Duration, first wire.Frame) (
	o *opened, err error,
) {
	began, limit := time.Now(), max(timeout, openMin)
	if timeout < 0 {
		limit = defaultTimeout
	}
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	each := leaderTry
	if timeout >= defaultTimeout {
		each = dialFirst // openElsewhere has the time to try the leader again, with longer limits
	}
	asked := make(map[*link]bool)
	err = c.doWithin(within, queue, true, each, func(l *link) error {
		asked[l] = true
		if timeout > 0 {
			o, err = c.negotiateUnlessCutOff(within, queue, l, first)
		} else { // no other node will be asked
			o, err = l.negotiate(within, first)
		}
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) && within.Err() != nil && ctx.Err() == nil {
		return nil, c.timedOut(limit)
	}
	if err == nil || timeout <= 0 || ctx.Err() != nil || !leaderMoving(err) && !unserved(err) {
		return o, err
	}
	return c.openElsewhere(ctx, queue, timeout-time.Since(began), first, asked, err)
}

// encodeFirst encodes a stream's first frame, preceded by FORWARDED if the link acts for another key, or else by
// SINGLE if it asks for forwarding.
func (l *link) encodeFirst(ctx context.Context, first wire.Frame) []byte {
	var b []byte
	if l.onBehalfOf != (endpoint.Fingerprint{}) {
		b = wire.Append(b, &wire.Forwarded{Client: l.onBehalfOf, From: transport.OriginOf(ctx)})
	} else if l.single {
		b = wire.Append(b, &wire.Single{})
	}
	return wire.Append(b, first)
}

// newStream opens a stream that will start with first. The caller holds a reservation on l.
func (l *link) newStream(ctx context.Context, first wire.Frame) (*opened, error) {
	stream, err := l.openStream(ctx)
	if err != nil {
		return nil, l.openError(ctx, err)
	}
	o := &opened{link: l, stream: stream, frames: l.bodies.Frames(stream)}
	o.channel, _ = stream.(channel.Direct)
	o.reader = wire.NewReader(o.frames)
	switch first.(type) {
	case *wire.OpenConsumer, *wire.OpenPeek, *wire.OpenPeekAll, *wire.OpenPeekDetails, *wire.OpenReceive:
		o.frames.Watch()
	}
	return o, nil
}

// open opens the stream of a producer or consumer. The stream keeps a slot on l until its finish is called.
func (l *link) open(ctx context.Context, first wire.Frame) (*opened, error) {
	o, err := l.newStream(ctx, first)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { abandon(o.stream) })
	err = o.handshake(l.encodeFirst(ctx, first))
	if !stop() { // ctx ended and cancelled the stream
		err = ctx.Err()
	}
	if err != nil {
		o.end()
		return nil, l.openError(ctx, err)
	}
	l.begin()
	l.opened.Add(1)
	return o, nil
}

// end ends the stream in both directions.
func (o *opened) end() {
	abandon(o.stream)
	o.frames.End()
}

// finish ends a stream that open returned, and frees its slot.
func (o *opened) finish() {
	o.end()
	o.link.finish()
}

func (o *opened) handshake(first []byte) error {
	if _, err := o.stream.Write(first); err != nil {
		return err
	}
	for {
		f, err := o.reader.Next()
		if err != nil {
			return err
		}
		switch f := f.(type) {
		case *wire.Opened:
			o.answer = *f
			return nil
		case *wire.Compression:
			o.codec = f.Codec
		case *wire.Subscribed:
			o.subscribed.Resumed = f.Resumed
			o.subscribed.Open = append(o.subscribed.Open, f.Open...)
			if len(o.subscribed.Open) > openMax {
				return protocolError("a subscription has more than %d open deliveries", openMax)
			}
		default:
			return frameError(f, "instead of OPENED")
		}
	}
}

// ask sends the only frame of a request. The caller reads the response and ends the stream.
func (l *link) ask(ctx context.Context, request wire.Frame) (*opened, error) {
	within, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	o, err := l.newStream(within, request)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = &endpoint.UnreachableError{Addr: l.addr, Err: noAnswer(defaultTimeout)}
	}
	if err != nil {
		return nil, err
	}
	if _, err := o.stream.Write(l.encodeFirst(ctx, request)); err != nil {
		o.end()
		return nil, l.requestError(ctx, err)
	}
	_ = o.stream.Close() // fails if the broker has read the request and stopped the stream; its response still counts
	return o, nil
}

// next reads a frame of a response. It waits until ctx's deadline, or for defaultTimeout if there is none.
func (o *opened) next(ctx context.Context) (wire.Frame, error) {
	if _, bounded := ctx.Deadline(); !bounded && !o.reader.Buffered() {
		if err := o.stream.SetReadDeadline(time.Now().Add(defaultTimeout)); err != nil {
			return nil, o.link.lost(err)
		}
	}
	f, err := o.reader.Next()
	if err != nil {
		return nil, o.link.requestError(ctx, err)
	}
	return f, nil
}

// abandon cancels a stream in both directions.
func abandon(s channel.Stream) {
	s.CancelRead(0)
	s.CancelWrite(0)
}

// openError classifies an error from opening a stream.
func (l *link) openError(ctx context.Context, err error) error {
	var refused *wire.Error
	var protocol *ProtocolError
	var format *wire.FormatError
	switch {
	case errors.As(err, &refused), errors.As(err, &protocol):
		return err
	case errors.As(err, &format):
		return protocolError("%v", format)
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return &endpoint.UnreachableError{Addr: l.addr, Err: err}
}

// lost classifies an error from a stream that was in use.
func (l *link) lost(err error) error {
	if format, ok := errors.AsType[*wire.FormatError](err); ok {
		return protocolError("%v", format)
	}
	return &LostError{Addr: l.addr, Err: transport.Explain(err)}
}

// requestError classifies an error from sending a request or reading its response.
func (l *link) requestError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return l.lost(err)
}
