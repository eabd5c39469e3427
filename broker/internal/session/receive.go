package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/engine"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
)

// receive copies a large body from its stream to a file, piece by piece.
func (p *producer) receive(m *wire.Publish) (raftstore.BodyWriter, *wire.Error) {
	waiting, cancel := context.WithTimeout(p.reading, BodyStall)
	defer cancel()
	stream, err := p.session.bodies.Take(waiting, m.Stream)
	if err != nil {
		if why := p.whyEnded(); why != nil {
			return nil, why
		}
		return nil, &wire.Error{Code: wire.BodyBroken, Detail: "The body's stream did not arrive"}
	}
	defer stream.ReleaseStreamCredit()
	p.session.server.counters.bodyBytes.Add(int64(m.Length))
	defer p.session.server.counters.bodyBytes.Add(-int64(m.Length))
	defer context.AfterFunc(p.reading, func() {
		code := wire.ConnectionLost
		if why := p.whyEnded(); why != nil {
			code = why.Code
		}
		stream.CancelRead(quic.StreamErrorCode(code))
	})()
	body, err := p.engine.NewBody(int64(m.Length))
	if err != nil {
		stream.CancelRead(quic.StreamErrorCode(engine.Refusal(err).Code))
		return nil, p.session.server.locator.refusal(p.queue, err)
	}
	digest, werr := copyBody(paced(body, p.session.server.o.InlineBodies), stream, m.Length)
	if why := p.whyEnded(); werr != nil && why != nil {
		werr = why
	}
	if werr == nil {
		if err := body.Finish(digest); err != nil {
			werr = p.session.server.locator.refusal(p.queue, err)
		}
	}
	if werr != nil {
		stream.CancelRead(quic.StreamErrorCode(werr.Code))
		body.Abort()
		return nil, werr
	}
	return body, nil
}

// minRateReader fails unless BodyPace bytes, or the end, arrive within each BodyStall. A large body may take long, but
// a client cannot hold resources by trickling one.
type minRateReader struct {
	*quic.ReceiveStream
	deadline time.Time // the deadline of the current period
	read     int       // bytes read in the current period
}

func (r *minRateReader) Read(b []byte) (int, error) {
	if r.deadline.IsZero() || r.read >= BodyPace {
		r.deadline, r.read = time.Now().Add(BodyStall), 0
		if err := r.SetReadDeadline(r.deadline); err != nil {
			return 0, err
		}
	}
	n, err := r.ReceiveStream.Read(b)
	r.read += n
	return n, err
}

// copyBody copies a body of the announced length to w, and verifies the digest that follows it.
func copyBody(w io.Writer, stream *quic.ReceiveStream, length uint64) (
	digest segment.Digest, _ *wire.Error,
) {
	r := wire.NewReader(&minRateReader{ReceiveStream: stream})
	f, err := r.Next()
	var format *wire.FormatError
	if err != nil && !errors.As(err, &format) {
		return digest, &wire.Error{Code: wire.BodyBroken, Detail: "The body's stream ended before its first byte"}
	}
	if head, ok := f.(*wire.BodyHead); err != nil || !ok || head.Length != length {
		const detail = "The body's stream does not start with the announced length"
		return digest, &wire.Error{Code: wire.BodyMismatch, Detail: detail}
	}
	var h segment.Hasher
	in := r.Rest()
	piece := make([]byte, StreamPiece)
	for left := length; left > 0; {
		n, err := in.Read(piece[:min(left, StreamPiece)])
		if n > 0 {
			h.Write(piece[:n])
			if _, err := w.Write(piece[:n]); err != nil {
				return digest, &wire.Error{Code: engine.Refusal(err).Code, Detail: err.Error()}
			}
			left -= uint64(n)
		}
		if err != nil && left > 0 {
			detail := fmt.Sprintf("%d of %d bytes arrived", length-left, length)
			return digest, &wire.Error{Code: wire.BodyBroken, Detail: detail}
		}
	}
	var want segment.Digest
	if _, err := io.ReadFull(in, want[:]); err != nil {
		return digest, &wire.Error{Code: wire.BodyBroken, Detail: "The body's digest did not arrive"}
	}
	if n, err := in.Read(piece[:1]); n > 0 || !errors.Is(err, io.EOF) {
		return digest, &wire.Error{Code: wire.BodyMismatch, Detail: "The body's stream has extra bytes after the digest"}
	}
	if digest = h.Sum(); digest != want {
		return digest, &wire.Error{Code: wire.BodyMismatch, Detail: "The digest does not match the bytes"}
	}
	return digest, nil
}
