package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/zeebo/xxh3"

	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// pieceSize is the size in bytes of the buffer that copies a large body.
const pieceSize = 256 << 10

// outgoingBody is a large body to be sent. The caller's Send copies it to its stream. If the body must be sent again
// after Send has returned, the writer goroutine copies it.
type outgoingBody struct {
	body     io.Reader
	length   int64
	restart  func() error // makes body start again; nil if it cannot, or the message is never resent
	buffered int64        // bytes that compression holds in memory for body

	senderWaiting bool                 // guarded by Producer.mu; Send is waiting to copy the body
	target        transport.SendStream // guarded by Producer.mu; the stream that Send is to copy to, until it has
	begun         bool                 // guarded by Producer.mu; reading has started
	whole         bool                 // guarded by Producer.mu; all bytes were written to some stream
	cause         error                // guarded by Producer.mu; why the body can never be sent completely
	answered      bool                 // guarded by Producer.mu; the message has its result, and no field changes any more
}

func (p *Producer) newOutgoingBody(m *Message) *outgoingBody {
	b := &outgoingBody{body: m.Body, length: m.Length}
	if p.o.ID == "" && m.IdempotencyKey == "" {
		return b
	}
	if s, ok := m.Body.(io.Seeker); ok {
		if at, err := s.Seek(0, io.SeekCurrent); err == nil {
			b.restart = func() error {
				_, err := s.Seek(at, io.SeekStart)
				return err
			}
		}
	}
	return b
}

// sendLarge waits for a slot in the window, and then for the writer to reach the message and open the body's stream.
// The writer opens it so that the PUBLISH frame is certain to follow: the broker would keep a stream that no frame
// names for ever.
func (p *Producer) sendLarge(ctx context.Context, m *Message, b *outgoingBody, attrs *attributes, done func(Result)) (
	uint64, error,
) {
	b.senderWaiting = b.cause == nil
	start := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	seq, err := p.waitForSlot(ctx, m.Seq, attrs.size()+b.buffered)
	if err != nil {
		return 0, err
	}
	u := p.window.add(seq, start, nil, done)
	u.want, u.within, u.large = p.wanted(m), m.within(), b
	p.window.describe(u, attrs)
	p.writeNowLocked()
	defer context.AfterFunc(ctx, p.wakeAll)()
	for b.senderWaiting && !b.answered {
		switch {
		case b.target != nil:
			p.copyLocked(ctx, b)
		case ctx.Err() != nil:
			b.cause = ctx.Err()
			b.senderWaiting = false
		default:
			p.changed.Wait()
		}
	}
	if b.target != nil { // the result arrived before the copy began
		b.target.CancelWrite(0)
		b.target = nil
		p.changed.Broadcast()
	}
	return seq, nil
}

// copyLocked copies the body on the goroutine of Send. It releases mu while it copies.
func (p *Producer) copyLocked(ctx context.Context, b *outgoingBody) {
	to := b.target
	p.mu.Unlock()
	stop := context.AfterFunc(ctx, func() { p.cancelBody(to, b, ctx.Err()) })
	err := p.copyOut(to, b, &p.piece)
	stop()
	if ctx.Err() != nil && err != nil {
		err = &readFailed{ctx.Err()}
	}
	p.mu.Lock()
	b.target = nil
	p.changed.Broadcast()
	var local *readFailed
	var unwanted *quic.StreamError
	switch {
	case b.answered:
	case errors.As(err, &local):
		b.cause = local.error
		b.senderWaiting = false
	case err == nil, errors.As(err, &unwanted) && unwanted.Remote: // the broker's response gives its reason
		b.senderWaiting = false
	}
	// Otherwise the stream failed, and Send waits for the next one.
}

// writeLarge writes a large message's frame and has its body copied. It returns false if the stream failed.
func (p *Producer) writeLarge(s *producerStream, seq uint64) bool {
	to := s.link.slots.open(s.ctx, p.queue)
	if to == nil {
		s.endReading()
		return false
	}
	p.mu.Lock()
	s.bodies++
	u := p.window.get(seq)
	for !s.over && u != nil && u.large.target != nil { // Send is still copying to the previous stream
		p.changed.Wait()
	}
	if s.over {
		p.mu.Unlock()
		to.CancelWrite(0)
		return false
	}
	b := u.large
	p.frame = wire.Publish{
		Seq: seq, Low: p.window.low, Within: u.within, Large: true, Stream: uint64(to.StreamID()), Length: uint64(b.length),
	}
	out := p.appendLocked(s, nil, u)
	s.body = to
	p.mu.Unlock()
	defer p.endBody(s, to)
	if _, err := s.stream.Write(out); err != nil {
		to.CancelWrite(0)
		s.endReading()
		return false
	}
	p.mu.Lock()
	if b.answered { // the message has its result, so the body is not needed
		p.mu.Unlock()
		to.CancelWrite(0)
		return true
	}
	if b.senderWaiting && b.cause == nil {
		b.target = to
		p.changed.Broadcast()
		for b.target != nil && !s.over {
			p.changed.Wait()
		}
		p.mu.Unlock()
		return true
	}
	p.mu.Unlock()
	p.resendBody(s, to, b)
	return true
}

func (p *Producer) endBody(s *producerStream, to transport.SendStream) {
	p.mu.Lock()
	s.body = nil
	failed := s.over
	p.mu.Unlock()
	if failed {
		to.CancelWrite(0)
	}
}

// resendBody copies a body whose Send is no longer waiting.
func (p *Producer) resendBody(s *producerStream, to transport.SendStream, b *outgoingBody) {
	err := p.copyOut(to, b, &s.piece)
	if local, ok := errors.AsType[*readFailed](err); ok {
		p.mu.Lock()
		if !b.answered {
			b.cause = local.error
		}
		p.mu.Unlock()
	}
}

// readFailed is a local reason for not sending a body: a read error, or a cancelled Send.
type readFailed struct{ error }

func (e *readFailed) Unwrap() error { return e.error }

// copyOut copies the body from its start. On an error it cancels the stream, and the broker refuses the message.
func (p *Producer) copyOut(to transport.SendStream, b *outgoingBody, memory *[]byte) (err error) {
	defer func() {
		if local, ok := errors.AsType[*readFailed](err); ok {
			p.cancelBody(to, b, local.error)
		} else if err != nil {
			to.CancelWrite(0)
		}
	}()
	if err := p.rewind(b); err != nil {
		return &readFailed{err}
	}
	if _, err := to.Write(wire.Append(nil, &wire.BodyHead{Length: uint64(b.length)})); err != nil {
		return err
	}
	h := xxh3.New128()
	if err := b.writeTo(hashingWriter{to, h}, memory); err != nil {
		return err
	}
	p.mu.Lock()
	b.whole = true // the broker may store it from here on
	p.mu.Unlock()
	sum := h.Sum128().Bytes()
	if _, err := to.Write(sum[:]); err != nil {
		return err
	}
	return to.Close()
}

// writeTo writes the body's bytes. Only a body that is not in memory needs the buffer.
func (b *outgoingBody) writeTo(to io.Writer, buffer *[]byte) error {
	if whole, ok := b.body.(*bytes.Reader); ok && int64(whole.Len()) == b.length {
		_, err := whole.WriteTo(to)
		return err
	}
	if *buffer == nil {
		*buffer = make([]byte, pieceSize)
	}
	for left := b.length; left > 0; left -= pieceSize {
		piece := (*buffer)[:min(left, pieceSize)]
		if _, err := io.ReadFull(b.body, piece); err != nil {
			return &readFailed{noEOF(err)}
		}
		if _, err := to.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

// hashingWriter hashes and writes piece by piece, so that the write finds the bytes in the CPU's cache.
type hashingWriter struct{ to, hash io.Writer }

func (w hashingWriter) Write(p []byte) (written int, _ error) {
	for piece := range slices.Chunk(p, pieceSize) {
		_, _ = w.hash.Write(piece) // a hash never fails
		n, err := w.to.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// cancelBody cancels a body's stream for a local reason. It records the reason first, because the broker's refusal can
// arrive at once.
func (p *Producer) cancelBody(to transport.SendStream, b *outgoingBody, cause error) {
	p.mu.Lock()
	if !b.answered && !b.whole {
		b.cause = cause
	}
	p.mu.Unlock()
	to.CancelWrite(0)
}

// rewind seeks to the start of the body if it was read before.
func (p *Producer) rewind(b *outgoingBody) error {
	p.mu.Lock()
	begun, cause := b.begun, b.cause
	b.begun = true
	p.mu.Unlock()
	switch {
	case cause != nil:
		return cause
	case begun && b.restart == nil:
		return errors.New("the body is not an io.Seeker and cannot be sent again")
	case begun:
		return b.restart()
	}
	return nil
}

func bodyCause(err error) string { return "The sender could not send the body: " + err.Error() }
