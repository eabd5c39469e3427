package session

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/segment"
)

// The leader verifies each body that a client has compressed, and compresses for a client that does not. Both happen on
// the goroutine that reads the producer's stream.

// codecs is what a producer's client knows of its queue's codec.
type codecs struct {
	listens bool       // the client takes COMPRESSION
	first   wire.Codec // it has tried this one on every body that it sends as it is
	told    wire.Codec // by the last COMPRESSION
}

// announceCodec tells a client that compresses of a new codec. It reports whether it did.
func (p *producer) announceCodec(now wire.Codec) bool {
	if now == p.codecs.told || !p.codecs.listens {
		return false
	}
	p.codecs.told = now
	p.out.add(&wire.Compression{Codec: now})
	return true
}

// codecFor returns the codec that this node should try on a message's body, or wire.NoCodec.
func (p *producer) codecFor(m *wire.Publish) wire.Codec {
	now := p.queue.Codec()
	if p.announceCodec(now) {
		p.Flush()
	}
	if m.Codec != wire.NoCodec || now == p.codecs.first {
		return wire.NoCodec
	}
	return now
}

// asCompressed returns the frame that a client would have sent, had it compressed the body of m. The caller sets the
// compressed body or its length.
func asCompressed(m *wire.Publish, codec wire.Codec) wire.Publish {
	c := *m
	c.Codec, c.OriginalLength = codec, max(m.Length, uint64(len(m.Body)))
	return c
}

// verifyBody checks a compressed body, and returns the digests of its original. An invalid body is charged to the key.
func (s *session) verifyBody(m *wire.Publish, body io.Reader) (compression.Digests, *wire.Error) {
	original, err := compression.Verify(body, m.Codec, int64(m.OriginalLength), m.Headers)
	if err == nil {
		return original, nil
	}
	if damaged, ok := errors.AsType[*compression.DamagedError](err); ok {
		s.throttle.chargeLater(time.Duration(min(m.OriginalLength, uint64(throttleDebtMax))) * decodeCost)
		detail := "The compressed body is invalid: " + damaged.Cause
		return original, &wire.Error{Code: wire.BodyMismatch, Detail: clip(detail)}
	}
	return original, &wire.Error{Code: wire.BodyBroken, Detail: clip(err.Error())}
}

// verifyBytes is verifyBody for a body in memory.
func (s *session) verifyBytes(m *wire.Publish, body []byte) (compression.Digests, *wire.Error) {
	return s.verifyBody(m, bytes.NewReader(body))
}

// verifyCopy is verifyBody for a body that is being copied from its stream.
func (s *session) verifyCopy(m *wire.Publish, c *bodyCopy) (compression.Digests, *wire.Error) {
	original, refused := s.verifyBody(m, bufio.NewReaderSize(c, StreamPiece))
	if c.refused != nil {
		refused = c.refused
	}
	return original, refused
}

// compress makes s yield the compressed form of its body, if that is shorter. It returns the frame for what s yields.
func (s *bodyStream) compress(ctx context.Context, m *wire.Publish, codec wire.Codec, reserve func(n int64) bool) (
	*wire.Publish, *wire.Error,
) {
	body, err := compression.Compress(ctx, codec, compression.Source{
		Body: &s.arriving, Length: int64(m.Length), Headers: m.Headers, Reserve: reserve,
	})
	if err != nil {
		return nil, s.endedEarly()
	}
	if s.body = body; body.Codec == wire.NoCodec {
		return m, nil
	}
	c := asCompressed(m, codec)
	c.Length, s.compressed = uint64(body.Length), body
	return &c, nil
}

// sentDigest returns the digest of the bytes that arrived, given that of the bytes that s has yielded.
func (s *bodyStream) sentDigest(yielded segment.Digest) segment.Digest {
	if s.compressed != nil {
		return s.compressed.Digests().Body
	}
	return yielded
}
