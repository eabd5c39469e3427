package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/zeebo/xxh3"

	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/broker/wire/compression"
)

// Delivery is one delivery of a message. Settle it with Accept, Release or Reject.
type Delivery struct {
	Queue   string
	Offset  uint64
	Attempt uint64 // from 1
	Term    uint64
	Length  int64 // of the body, in bytes
	Digest  [16]byte
	// Producer and Seq are the message's producer id and sequence. They are empty and 0 without a producer id.
	Producer string
	Seq      uint64
	Headers  wire.Headers
	State    *State   // of a message from a Peek with States; otherwise nil
	Details  *Details // likewise, with Details

	// Poll, of a message from Receive, is what Settlement.Poll needs.
	Poll uint64

	lessor   *Client         // of a message from Receive
	group    uint64          // of such a message
	consumer *Consumer       // nil for a message from Peek or Receive
	stream   *consumerStream // the stream that delivered it
	large    *largeBody      // nil for a small body
	verified *verifiedBody   // reads large, or a small body that is compressed
	small    smallBody       // used if verified is nil
	seen     bool            // a REDELIVERY preceded it
	behind   uint64          // of a message from Pull: the messages that remained ready

	// guarded by Consumer.mu
	epoch    uint64    // Consumer.epoch when it arrived
	verb     wire.Verb // of its last settle; 0 before the first
	size     uint64    // see wire.Deliver.Size; 0 once the stream's window has moved beyond it
	timedOut bool      // while it waited in Consumer.ready
	extended time.Time // the deadline that the last Extend asked for
}

func (d *Delivery) id() settle { return settle{d.Offset, d.Attempt} }

func (d *Delivery) wireID() wire.DeliveryID {
	return wire.DeliveryID{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term}
}

// origin is the connection on which large bodies arrive.
type origin struct {
	bodies *bodystream.Set
	ctx    context.Context   // ends when no more bodies can arrive
	lost   func(error) error // wraps the error of a body that did not arrive
}

func newDelivery(queue string, f *wire.Deliver, from *origin) (*Delivery, error) {
	headers, err := wire.ParseHeaders(f.Headers)
	if err != nil {
		return nil, protocolError("the headers of offset %d are invalid", f.Offset)
	}
	d := &Delivery{
		Queue: queue, Offset: f.Offset, Attempt: f.Attempt, Term: f.Term, Digest: f.Digest,
		Length: int64(len(f.Body)), Producer: f.Producer, Seq: f.Seq, Headers: headers,
	}
	var arrived io.Reader
	switch {
	case f.Large:
		d.Length = int64(f.Length)
		from.bodies.Claim(f.Stream)
		d.large = &largeBody{from: from, id: f.Stream, offset: f.Offset, length: f.Length}
		arrived = io.LimitReader(d.large, d.Length)
	case f.Codec != wire.NoCodec:
		arrived = bytes.NewReader(bytes.Clone(f.Body))
	default:
		d.small = smallBody{left: bytes.Clone(f.Body), digest: f.Digest}
		return d, nil
	}
	if f.Codec != wire.NoCodec { // it stays compressed until it is read
		d.Length = int64(f.OriginalLength)
		arrived = compression.NewReader(arrived, f.Codec, d.Length)
	}
	d.verified = &verifiedBody{src: arrived, body: d.large, left: d.Length, length: d.Length, want: d.Digest}
	return d, nil
}

// Body returns the message's body, which can be read once. If the body does not match its digest, the reader returns a
// *DigestError instead of the last bytes. A consumer's large body continues through a change of leader, unless the
// consumer loses the delivery.
func (d *Delivery) Body() io.Reader {
	if d.verified != nil {
		return d.verified
	}
	return &d.small
}

// discard cancels the stream of a large body. A small body stays readable.
func (d *Delivery) discard() {
	if d.large != nil {
		d.large.discard()
	}
}

// smallBody is a body that arrived in its DELIVER frame. The first Read checks the digest.
type smallBody struct {
	left     []byte
	digest   [16]byte
	verified bool
	err      error // sticky
}

func (b *smallBody) Read(p []byte) (int, error) {
	if !b.verified {
		b.verified = true
		if xxh3.Hash128(b.left).Bytes() != b.digest {
			b.err = &DigestError{int64(len(b.left))}
		}
	}
	switch {
	case b.err != nil:
		return 0, b.err
	case len(b.left) == 0:
		return 0, io.EOF
	}
	n := copy(p, b.left)
	b.advance(n)
	return n, nil
}

// WriteTo lets io.Copy work without a buffer.
func (b *smallBody) WriteTo(w io.Writer) (int64, error) {
	if _, err := b.Read(nil); err != nil {
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return 0, err
	}
	n, err := w.Write(b.left)
	b.advance(n)
	return int64(n), err
}

// advance drops n bytes. It frees the body at its end, because the delivery may stay open for long.
func (b *smallBody) advance(n int) {
	if b.left = b.left[n:]; len(b.left) == 0 {
		b.left = nil
	}
}

// ErrBodyGone is returned by a large body that is read after the next delivery was requested, or after Close.
var ErrBodyGone = errors.New("client: the large body is no longer available; read it before the next delivery, " +
	"or release the message to receive it again")

// largeBody is a body on its own stream. The first Read takes the stream from the connection.
type largeBody struct {
	from   *origin
	id     uint64
	offset uint64
	length uint64

	gone   atomic.Bool
	taken  atomic.Bool
	stream atomic.Pointer[transport.ReceiveStream]
	rest   io.Reader // used only by Read

	discarded atomic.Pointer[context.CancelFunc] // see onDiscard
}

func (b *largeBody) Read(p []byte) (int, error) {
	if b.gone.Load() {
		return 0, ErrBodyGone
	}
	if b.rest == nil {
		if err := b.begin(); err != nil {
			return 0, bodyEnded(err)
		}
	}
	n, err := b.rest.Read(p)
	if err != nil && b.gone.Load() {
		return n, ErrBodyGone
	}
	return n, bodyEnded(err)
}

// bodyEnded returns wire.BodyDamaged if the broker reset the body's stream with that code, and otherwise err.
func bodyEnded(err error) error {
	if e, ok := errors.AsType[*quic.StreamError](err); ok && e.Remote && wire.Code(e.ErrorCode) == wire.BodyDamaged {
		return &wire.Error{Code: wire.BodyDamaged}
	}
	return err
}

func (b *largeBody) begin() error {
	if b.taken.Swap(true) {
		return ErrBodyGone // discard got there first
	}
	waiting, cancel := context.WithTimeoutCause(b.from.ctx, defaultTimeout, noAnswer(defaultTimeout))
	defer cancel()
	stream, err := b.from.bodies.Take(waiting, b.id)
	if err != nil {
		return b.from.lost(context.Cause(waiting))
	}
	b.stream.Store(&stream)
	if b.gone.Load() {
		stream.CancelRead(0)
	}
	r := wire.NewReader(boundedReader{stream})
	head, err := r.Next()
	if err != nil {
		return err
	}
	if h, ok := head.(*wire.BodyHead); !ok || h.Length != b.length {
		stream.CancelRead(0)
		return protocolError("the body of offset %d has no BODY_HEAD with the announced length", b.offset)
	}
	b.rest = r.Rest()
	return nil
}

// boundedReader fails a read that receives nothing for defaultTimeout.
type boundedReader struct{ stream transport.ReceiveStream }

func (r boundedReader) Read(p []byte) (int, error) {
	if err := r.stream.SetReadDeadline(time.Now().Add(defaultTimeout)); err != nil {
		return 0, err
	}
	return r.stream.Read(p)
}

// discard cancels the body's stream. It may be called concurrently with Read, and more than once.
func (b *largeBody) discard() {
	if b.gone.Swap(true) {
		return
	}
	if cancel := b.discarded.Load(); cancel != nil {
		(*cancel)()
	}
	if !b.taken.Swap(true) {
		b.from.bodies.Drop(b.id)
	} else if s := b.stream.Load(); s != nil {
		(*s).CancelRead(0) // has no effect on a stream that was read to its end
	}
}

// onDiscard calls cancel when the body is discarded. A function of an earlier call is called at once.
func (b *largeBody) onDiscard(cancel context.CancelFunc) {
	if earlier := b.discarded.Swap(&cancel); earlier != nil {
		(*earlier)()
	}
	if b.gone.Load() {
		cancel()
	}
}

// DigestError reports a body that does not match its digest.
type DigestError struct{ Length int64 }

func (e *DigestError) Error() string {
	return fmt.Sprintf("client: the body of %d bytes does not match its digest; discard it, "+
		"and release the message to receive it again", e.Length)
}

// verifiedBody reads a large or compressed body. It returns the last bytes only if the whole body matches the digest.
type verifiedBody struct {
	src    io.Reader  // of the original bytes
	body   *largeBody // the stream below src; nil if the body arrived in its frame
	left   int64
	length int64
	want   [16]byte
	h      *xxh3.Hasher128 // made by the first Read
	err    error           // sticky
	// resume, unless it is nil, returns the original body from byte n on after its stream has failed, or nil.
	resume func(n int64, cause error) *largeBody
}

func (p *verifiedBody) Read(b []byte) (int, error) {
	if p.err != nil {
		return 0, p.err
	}
	if p.h == nil {
		p.h = xxh3.New128()
	}
	n, err := p.src.Read(b[:min(int64(len(b)), p.left)])
	_, _ = p.h.Write(b[:n]) // a hash never fails
	p.left -= int64(n)
	switch {
	case p.left == 0:
		if p.err = p.end(); !errors.Is(p.err, io.EOF) {
			return 0, p.err
		}
		p.free()
		return n, nil
	case err != nil && errors.As(err, new(*compression.DamagedError)):
		p.err = &DigestError{p.length}
		return 0, p.err
	case err != nil && p.continues(err):
		if n == 0 {
			return p.Read(b)
		}
	case err != nil:
		p.err = fmt.Errorf("client: the body ended %d bytes early: %w", p.left, noEOF(err))
		return n, p.err
	}
	return n, nil
}

// free drops the buffers of a body that was read, because the delivery may stay open for long.
func (p *verifiedBody) free() {
	p.src, p.h = nil, nil
	if p.body != nil {
		p.body.rest = nil
	}
}

// continues replaces a stream that has failed, and reports whether it could.
func (p *verifiedBody) continues(cause error) bool {
	if p.resume == nil {
		return false
	}
	rest := p.resume(p.length-p.left, cause)
	if rest != nil {
		p.src, p.body = rest, rest
	}
	return rest != nil
}

// end returns io.EOF if the body matches its digest. The digest is repeated after the body, and must be read for the
// stream to end.
func (p *verifiedBody) end() error {
	if p.h.Sum128().Bytes() != p.want {
		return &DigestError{p.length}
	}
	if p.body == nil {
		return io.EOF
	}
	err := p.body.trailer(p.want)
	if !errors.Is(err, io.EOF) && !isDamaged(err) && p.continues(err) {
		return p.body.trailer(p.want)
	}
	return err
}

// trailer reads the digest that follows the body, and the end of the stream.
func (b *largeBody) trailer(want [16]byte) error {
	var got [17]byte
	n, err := io.ReadFull(b, got[:])
	switch {
	case n < 16:
		return fmt.Errorf("client: read the digest after the body: %w", noEOF(err))
	case n == 17:
		return protocolError("the body of offset %d has extra bytes after its digest", b.offset)
	case [16]byte(got[:16]) != want:
		return &DigestError{int64(b.length)}
	}
	return io.EOF
}
