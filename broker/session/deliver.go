package session

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"

	"github.com/quic-go/quic-go"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/fsync"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// delivery writes messages to the stream of a consumer, a receive or a peek.
type delivery struct {
	session  *session
	queue    *engine.Queue
	stream   io.Writer
	peek     bool   // a body that cannot be read is reported as damaged, also during its repair
	asStored bool   // the client decompresses
	gone     bool   // set by append: the message has left the queue meanwhile
	later    bool   // set by append: the body is being repaired from another replica, so try again later
	sent     uint64 // raised by append: the wire.Deliver.Size of its frame

	closed *wire.Error // set by append: the replica has stopped, so the stream must end with this error
}

// giveWay lets other goroutines run before every eighth message. Otherwise a dozen consumers that catch up would each
// run for the scheduler's 10 ms slice, and delay another client's message by over 100 ms.
func giveWay(i int) {
	if i%8 == 7 {
		runtime.Gosched()
	}
}

// lost reports whether the error of reading a message that the queue holds means that no replica has its body. A queue
// with history builds new replicas without such a body.
func lost(q *engine.Queue, err error) (history bool) {
	q.Read(func(s *queue.State) { history = s.KeepsHistory() })
	return history && errors.Is(err, wal.ErrAbsent) && q.Leadership().Local != nil
}

// append appends a message's frame to buf, and writes buf once it is large. A message whose body cannot be read stays
// in the queue. A consumer gets it only if no replica can repair it.
func (d *delivery) append(ctx context.Context, buf []byte, m *queue.Message) ([]byte, error) {
	headers, body, err := openWith(ctx, d.queue.OpenStored, m)
	d.later, d.gone = false, errors.Is(err, wal.ErrAbsent) && (d.peek || !holds(d.queue, m))
	if d.gone {
		return buf, nil
	}
	f := &wire.Deliver{
		Offset: m.Offset, Attempt: m.Attempt, Term: m.Ref.Term, Producer: m.Producer, Seq: m.Seq,
		Headers: d.session.readable(headers),
	}
	if err != nil {
		var damaged *raftstore.DamagedError
		switch d.later = errors.As(err, &damaged) && !damaged.Alone; {
		case errors.Is(err, fsync.ErrClosed) && wait.Closed(d.queue.Gone()):
			d.closed = d.session.server.locator.gone(d.queue)
			return buf, nil
		case d.peek:
			d.queue.Log().Warn("a peek cannot read a message", "offset", f.Offset, "err", err)
			f.Length = payloadLength(m)
			return d.unreadable(ctx, buf, f)
		case d.later:
			return buf, nil
		case damaged != nil, lost(d.queue, err):
			d.queue.Log().Error("a message is damaged", "offset", f.Offset, "err", err)
			f.Length = payloadLength(m)
			return d.unreadable(ctx, buf, f)
		}
		d.queue.Log().Error("a message cannot be read and is held back", "offset", f.Offset, "err", err)
		return buf, nil
	}
	d.session.server.counters.delivered.Add(1)
	if m.Large != nil {
		defer func(body io.Closer) { _ = body.Close() }(body) // read only
		f.Length, f.Digest = uint64(body.Length()), engine.PayloadDigest(*m)
		return buf[:0], d.streamed(ctx, buf, f, d.noteFor(m, f, nil), d.forClient(f, m, body))
	}
	whole, err := inlineBytes(body)
	if err := errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	if m.Codec == 0 {
		f.Digest = segment.DigestOf(whole)
	} else {
		f.Digest = compression.DigestOf(whole)
	}
	switch expands := m.Codec != 0 && !d.asStored; {
	case len(whole) > wire.InlineMax || expands && payloadLength(m) > wire.InlineMax:
		f.Length = uint64(len(whole))
		held, note := d.session.medium.forDelivering(), d.noteFor(m, f, whole)
		if !held.add(int64(len(whole))) {
			var stored io.Reader = &rereader{ctx: ctx, queue: d.queue, message: *m, size: len(whole)}
			if expands { // a decoder makes small reads
				stored = bufio.NewReaderSize(stored, StreamPiece)
			}
			return buf[:0], d.streamed(ctx, buf, f, note, d.forClient(f, m, stored))
		}
		defer held.release()
		return buf[:0], d.streamed(ctx, buf, f, note, d.forClient(f, m, bytes.NewReader(whole)))
	case expands:
		original := make([]byte, payloadLength(m))
		if _, err := io.ReadFull(d.forClient(f, m, bytes.NewReader(whole)), original); err != nil {
			d.queue.Log().Error("a message is damaged", "offset", f.Offset, "err", err)
			return d.unreadable(ctx, buf, f)
		}
		whole = original
	case m.Codec != 0:
		f.Codec, f.OriginalLength = wire.Codec(m.Codec), payloadLength(m)
	}
	f.Body = whole
	d.sent += f.Size()
	buf = wire.Append(buf, f)
	if len(buf) < deliverPiece && (len(buf) < memory.OwnBytes || !d.session.server.o.Memory.Outgoing.Tight()) {
		return buf, nil
	}
	return buf[:0], write(d.stream, buf)
}

// forClient returns the reader of what the client gets of a stored payload. For a compressed one it completes f.
func (d *delivery) forClient(f *wire.Deliver, m *queue.Message, stored io.Reader) io.Reader {
	switch {
	case m.Codec == 0:
	case d.asStored:
		f.Codec, f.OriginalLength = wire.Codec(m.Codec), payloadLength(m)
	default:
		f.Length = payloadLength(m)
		return compression.NewReader(stored, wire.Codec(m.Codec), int64(f.Length))
	}
	return stored
}

// unreadable delivers a message without its body, so that a peek lists it and a consumer can settle it. The body's
// stream is reset with wire.BodyDamaged. It writes buf, because the client frees the stream once it has the frame.
func (d *delivery) unreadable(ctx context.Context, buf []byte, f *wire.Deliver) ([]byte, error) {
	to, err := d.session.conn.OpenUniStreamSync(ctx)
	if err != nil {
		return nil, err
	}
	to.CancelWrite(quic.StreamErrorCode(wire.BodyDamaged))
	f.Large, f.Stream = true, uint64(to.StreamID())
	d.sent += f.Size()
	return buf[:0], write(d.stream, wire.Append(buf, f))
}

// streamed writes buf, and then delivers a message whose body needs a stream of its own. f has the body's length and
// digest. Later messages wait for the body. The client may take any time to read it, which costs the node one buffer of
// StreamPiece bytes, or a medium body that counts against ConnectionMediumMax.
func (d *delivery) streamed(ctx context.Context, buf []byte, f *wire.Deliver, note []byte, body io.Reader) error {
	if err := write(d.stream, buf); err != nil {
		return err
	}
	to, err := d.session.conn.OpenUniStreamSync(ctx)
	if err != nil {
		return err
	}
	// A client that has left reads no more, so unblock the writes below.
	defer context.AfterFunc(ctx, func() { to.CancelWrite(0) })()
	f.Large, f.Stream = true, uint64(to.StreamID())
	d.sent += f.Size()
	if err := write(d.stream, wire.Append(nil, f)); err != nil {
		to.CancelWrite(0)
		return err
	}
	err = write(to, wire.Append(note, &wire.BodyHead{Length: f.Length}))
	if err == nil {
		err = d.copyBody(to, body)
	}
	if err == nil {
		err = write(to, f.Digest[:])
	}
	if err == nil {
		_ = to.Close() // fails only if the receiver has stopped the stream or is gone
		return nil
	}
	var corrupt *segment.CorruptError
	var invalid *compression.DamagedError
	var stopped *quic.StreamError
	switch {
	case errors.As(err, &corrupt), errors.As(err, &invalid):
		to.CancelWrite(quic.StreamErrorCode(wire.BodyDamaged))
		d.queue.Log().Error("a message is damaged and is held back", "offset", f.Offset, "err", err)
		return nil
	case errors.Is(err, wal.ErrAbsent): // a rereader's message was settled meanwhile
		to.CancelWrite(0)
		return nil
	case errors.As(err, &stopped) && stopped.Remote:
		return nil // the consumer does not want the body, and still settles the delivery
	}
	to.CancelWrite(0)
	return err
}

func (d *delivery) copyBody(to io.Writer, body io.Reader) (err error) {
	switch body := body.(type) {
	case *bytes.Reader:
		_, err = body.WriteTo(to)
	case *compression.Reader:
		_, err = body.WriteTo(paced(to, d.session.server.o.InlineBodies))
	default:
		d.session.medium.outgoing.Add(StreamPiece)
		defer d.session.medium.outgoing.Release(StreamPiece)
		err = copyPieces(paced(to, d.session.server.o.InlineBodies), nil, body)
	}
	return err
}

// payloadLength returns the length of a message as clients see it.
func payloadLength(m *queue.Message) uint64 { return m.Length - uint64(m.HeaderBytes) }

// holds reports whether a message is still in its queue.
func holds(q *engine.Queue, m *queue.Message) (held bool) {
	offset := m.Offset
	q.Read(func(s *queue.State) { held = s.Holds(offset) })
	return held
}

// openWith returns the encoded headers and the payload of a message. It waits while descriptors or memory are short, so
// that the message is neither skipped nor overtaken.
func openWith(ctx context.Context, open func(queue.Message) ([]byte, raftstore.BodyReader, error), m *queue.Message) (
	[]byte, raftstore.BodyReader, error,
) {
	for {
		headers, body, err := open(*m)
		if !fsync.IsShortage(err) || ctx.Err() != nil {
			return headers, body, err
		}
		wait.Sleep(ctx, ShortagePause)
	}
}
