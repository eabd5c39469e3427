package client

import (
	"context"
	"errors"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/wire"
)

// opened is a stream whose first frame was answered.
type opened struct {
	link   *link
	stream *quic.Stream
	frames *endpoint.FrameStream
	reader *wire.Reader
	answer wire.Opened
}

// begin starts a stream with its first frame and reads the answer. Nothing was published or taken when
// it fails. It takes patience at most, but a node that is connected has greetMin to answer.
func (c *Client) begin(ctx context.Context, queue string, patience time.Duration, first wire.Frame) (
	o *opened, err error,
) {
	began, limit := time.Now(), max(patience, greetMin)
	if patience < 0 {
		limit = patienceDefault
	}
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	asked := make(map[*link]bool)
	err = c.do(within, queue, true, func(l *link) error {
		asked[l] = true
		o, err = l.negotiate(within, first)
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) && within.Err() != nil && ctx.Err() == nil {
		return nil, c.silent(limit)
	}
	if err == nil || patience <= 0 || ctx.Err() != nil || !moving(err) && !unserved(err) {
		return o, err
	}
	return c.askAround(ctx, queue, patience-time.Since(began), first, asked, err)
}

// says is the frame that starts a stream, and what goes before it.
func (l *link) says(first wire.Frame) []byte {
	var b []byte
	if l.single {
		b = wire.Append(b, &wire.Single{})
	}
	return wire.Append(b, first)
}

// newStream opens a stream for its first frame, within a reservation.
func (l *link) newStream(ctx context.Context, first wire.Frame) (*opened, error) {
	stream, err := l.conn.OpenStreamSync(ctx)
	if err != nil {
		return nil, l.unopened(ctx, err)
	}
	o := &opened{link: l, stream: stream, frames: l.bodies.Frames(stream)}
	o.reader = wire.NewReader(o.frames)
	switch first.(type) {
	case *wire.OpenConsumer, *wire.OpenPeek:
		o.frames.Watch()
	}
	return o, nil
}

// open opens the stream of a producer or consumer. The stream outlives the reservation, until its finish.
func (l *link) open(ctx context.Context, first wire.Frame) (*opened, error) {
	o, err := l.newStream(ctx, first)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { abandon(o.stream) })
	err = o.greet(first)
	if !stop() { // ctx ended, and the stream with it
		err = ctx.Err()
	}
	if err != nil {
		o.end()
		return nil, l.unopened(ctx, err)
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

func (o *opened) greet(first wire.Frame) error {
	if _, err := o.stream.Write(o.link.says(first)); err != nil {
		return err
	}
	f, err := o.reader.Next()
	if err != nil {
		return err
	}
	switch f := f.(type) {
	case *wire.Opened:
		o.answer = *f
		return nil
	case *wire.ErrorFrame:
		return &wire.Error{Code: f.Code, Detail: f.Detail}
	case *wire.Redirect:
		return f.AsError()
	}
	return broke("it opened a stream with %v", f.Type())
}

// ask sends the one frame of a request and leaves the answer to be read. The caller ends the stream.
func (l *link) ask(ctx context.Context, request wire.Frame) (*opened, error) {
	within, cancel := context.WithTimeout(ctx, patienceDefault)
	defer cancel()
	o, err := l.newStream(within, request)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = &endpoint.UnreachableError{Addr: l.addr, Err: noAnswer(patienceDefault)}
	}
	if err != nil {
		return nil, err
	}
	if _, err := o.stream.Write(l.says(request)); err != nil {
		o.end()
		return nil, l.unanswered(ctx, err)
	}
	_ = o.stream.Close() // a broker that has read the request may want no more of the stream; its answer tells
	return o, nil
}

// next reads a frame of a request's answer. It waits until ctx's deadline, or for patienceDefault if there is none.
func (o *opened) next(ctx context.Context) (wire.Frame, error) {
	if _, bounded := ctx.Deadline(); !bounded && !o.reader.Buffered() {
		if err := o.stream.SetReadDeadline(time.Now().Add(patienceDefault)); err != nil {
			return nil, o.link.lost(err)
		}
	}
	f, err := o.reader.Next()
	if err != nil {
		return nil, o.link.unanswered(ctx, err)
	}
	return f, nil
}

// abandon gives a stream back in both directions.
func abandon(s *quic.Stream) {
	s.CancelRead(0)
	s.CancelWrite(0)
}

// unopened says why a stream could not be opened.
func (l *link) unopened(ctx context.Context, err error) error {
	var refused *wire.Error
	var protocol *ProtocolError
	var format *wire.FormatError
	switch {
	case errors.As(err, &refused), errors.As(err, &protocol):
		return err
	case errors.As(err, &format):
		return broke("%v", format)
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return &endpoint.UnreachableError{Addr: l.addr, Err: err}
}

// lost says why a stream in use came to its end.
func (l *link) lost(err error) error {
	var format *wire.FormatError
	if errors.As(err, &format) {
		return broke("%v", format)
	}
	return &LostError{Addr: l.addr, Err: err}
}

// unanswered says why a request has no answer.
func (l *link) unanswered(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return l.lost(err)
}
