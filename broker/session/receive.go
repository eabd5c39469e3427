package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/transport"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/raftstore"
	"weida/segment"
)

// publishStreamed receives a body that has a stream of its own, and proposes its message.
func (p *producer) publishStreamed(ctx context.Context, m *wire.Publish, msg engine.Message, charge quota.Charge) {
	memory := p.session.medium.forReceiving()
	var item raftstore.Item
	free := func() {}
	err := p.session.receive(p.reading, p.whyEnded, m, func(in *bodyStream) (err *wire.Error) {
		if err := in.readHead(); err != nil {
			return err
		}
		stored := m
		if codec := p.codecFor(m); codec != wire.NoCodec {
			buffer := p.session.medium.forReceiving()
			defer buffer.release()
			if stored, err = in.compress(p.reading, m, codec, buffer.add); err != nil {
				return err
			}
		}
		var buf []byte
		if buf, free = p.memoryFor(engine.StoredLength(stored), &memory); buf == nil {
			item, err = p.storeFile(stored, in)
		} else {
			item, err = p.storeMemory(stored, in, buf)
			item.Kept = p.keptCopy(in)
		}
		return err
	})
	memory.release()
	if err == nil { // the limits may have changed while the body arrived
		err = p.engine.CheckSize(m, p.session.server.o.MessageMax)
		if err != nil && item.Large != nil {
			item.Large.Abort()
		}
	}
	if err != nil {
		free()
		charge.Release()
		p.engine.RefuseBody(msg, err)
		p.Flush()
		if m.Codec != wire.NoCodec && err.Code == wire.BodyMismatch {
			p.refusals = noopFrames // pay for it before the next message
		}
		return
	}
	cost := max(memory.bytes, int64(item.Size()))
	p.memory.Add(cost)
	p.engine.Publish(ctx, engine.Batch{Messages: []engine.Message{msg}, Items: []raftstore.Item{item}, Free: func() {
		free()
		charge.Release()
		p.memory.Release(cost)
	}})
}

// memoryFor returns a buffer for a stored body of n bytes, or nil if the body gets a file. A medium body is kept in
// memory if the memory limits allow that.
func (p *producer) memoryFor(n int64, memory *reservation) (buf []byte, free func()) {
	switch {
	case n <= segment.InlineMax: // this node has compressed it
		buf = make([]byte, n)
	case segment.IsMedium(n):
		if _, size := mediumClass(n); memory.add(size) {
			return newMediumBuffer(n)
		}
	}
	return buf, func() {}
}

// storeMemory reads a message into buf, which has its stored length.
func (p *producer) storeMemory(m *wire.Publish, in *bodyStream, buf []byte) (item raftstore.Item, err *wire.Error) {
	payload := buf[copy(buf, m.Headers):]
	switch err = in.readAll(payload); {
	case err != nil:
		return item, err
	case m.Codec == wire.NoCodec:
		return p.engine.Item(m, buf), nil
	case in.compressed != nil:
		return p.engine.CompressedItem(m, buf, in.compressed.Digests()), nil
	}
	original, err := p.session.verifyBytes(m, payload)
	return p.engine.CompressedItem(m, buf, original), err
}

// receive waits for the stream of a body and has store read it. When reading ends, whyEnded may say why.
func (s *session) receive(
	reading context.Context, whyEnded func() *wire.Error, m *wire.Publish, store func(*bodyStream) *wire.Error,
) *wire.Error {
	waiting, cancel := context.WithTimeout(reading, BodyStall)
	defer cancel()
	stream, err := s.bodies.Take(waiting, m.Stream)
	if err != nil {
		if why := whyEnded(); why != nil {
			return why
		}
		return &wire.Error{Code: wire.BodyBroken, Detail: "The body's stream did not arrive"}
	}
	defer stream.ReleaseStreamCredit()
	s.server.counters.bodyBytes.Add(int64(m.Length))
	defer s.server.counters.bodyBytes.Add(-int64(m.Length))
	defer context.AfterFunc(reading, func() {
		code := wire.ConnectionLost
		if why := whyEnded(); why != nil {
			code = why.Code
		}
		stream.CancelRead(quic.StreamErrorCode(code))
	})()
	refused := store(&bodyStream{stream: stream, length: m.Length, forwarded: s.isForwarded()})
	if refused == nil {
		return nil
	}
	if why := whyEnded(); why != nil {
		refused = why
	}
	stream.CancelRead(quic.StreamErrorCode(refused.Code))
	return refused
}

// storeFile copies a message to a file of its own, piece by piece.
func (p *producer) storeFile(m *wire.Publish, in *bodyStream) (item raftstore.Item, _ *wire.Error) {
	file, err := p.engine.NewKeptFile(m, p.keptCopy(in))
	if err != nil {
		return item, p.session.server.locator.refusal(p.queue, err)
	}
	c := &bodyCopy{in: in, to: paced(file, p.session.server.o.InlineBodies), left: m.Length}
	var original compression.Digests
	var refused *wire.Error
	if m.Codec != wire.NoCodec && in.compressed == nil {
		original, refused = p.session.verifyCopy(m, c)
	} else if refused = c.run(); in.compressed != nil {
		original = in.compressed.Digests()
	}
	digest := c.hash.Sum()
	if refused == nil {
		refused = in.verify(digest)
	}
	if refused != nil {
		file.Abort()
		return item, refused
	}
	if m.Codec == wire.NoCodec {
		item, err = file.Finish(digest)
	} else {
		item, err = file.FinishCompressed(digest, original)
	}
	if err != nil {
		return item, p.session.server.locator.refusal(p.queue, err)
	}
	return item, nil
}

// bodyCopy reads a body from its stream, and copies what it reads.
type bodyCopy struct {
	in      *bodyStream
	to      io.Writer
	left    uint64
	hash    segment.Hasher
	refused *wire.Error // why the copy has failed
}

// Read implements io.Reader.
func (c *bodyCopy) Read(p []byte) (int, error) {
	if c.left == 0 {
		return 0, io.EOF
	}
	n, err := c.in.body.Read(p[:min(c.left, uint64(len(p)), StreamPiece)])
	if c.left -= uint64(n); err != nil && c.left > 0 {
		c.refused = c.in.endedEarly()
		return 0, c.refused
	}
	c.hash.Write(p[:n])
	if _, err := c.to.Write(p[:n]); err != nil {
		c.refused = engine.Refusal(err)
		return 0, c.refused
	}
	return n, nil
}

// run copies the whole body.
func (c *bodyCopy) run() *wire.Error {
	piece := newPiece()
	defer pieces.Put(piece)
	for c.left > 0 && c.refused == nil {
		_, _ = c.Read(piece[:]) // sets refused
	}
	return c.refused
}

// minRateReader fails unless BodyPace bytes, or the end, arrive within each BodyStall. A large body may take long, but
// a client cannot hold resources by trickling one.
type minRateReader struct {
	transport.ReceiveStream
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

// bodyStream reads the stream of one body: its head, the announced number of bytes, and their digest.
type bodyStream struct {
	stream    transport.ReceiveStream
	length    uint64
	forwarded bool // it may begin with a note
	note      keptNote

	arriving   io.LimitedReader  // the announced bytes; R continues with the digest
	body       io.Reader         // yields what is to be stored
	compressed *compression.Body // body, if this node compresses
}

// readAll reads and verifies the body, which is as long as buf.
func (s *bodyStream) readAll(buf []byte) *wire.Error {
	if _, err := io.ReadFull(s.body, buf); err != nil {
		return s.endedEarly()
	}
	return s.verify(segment.DigestOf(buf))
}

func (s *bodyStream) readHead() *wire.Error {
	var in io.Reader = &minRateReader{ReceiveStream: s.stream}
	if s.forwarded {
		s.note, in = readNote[keptNote](in)
	}
	r := wire.NewReader(in)
	f, err := r.Next()
	var format *wire.FormatError
	if err != nil && !errors.As(err, &format) {
		return &wire.Error{Code: wire.BodyBroken, Detail: "The body's stream ended before its first byte"}
	}
	if head, ok := f.(*wire.BodyHead); err != nil || !ok || head.Length != s.length {
		return &wire.Error{Code: wire.BodyMismatch, Detail: "The body's stream does not start with the announced length"}
	}
	s.arriving = io.LimitedReader{R: r.Rest(), N: int64(s.length)}
	s.body = &s.arriving
	return nil
}

func (s *bodyStream) endedEarly() *wire.Error {
	n := s.length - uint64(s.arriving.N)
	return &wire.Error{Code: wire.BodyBroken, Detail: fmt.Sprintf("%d of %d bytes arrived", n, s.length)}
}

// verify reads the end of the stream, and compares the digest in it with that of the bytes that arrived. digest is
// that of the bytes that body has yielded.
func (s *bodyStream) verify(digest segment.Digest) *wire.Error {
	var want segment.Digest
	if _, err := io.ReadFull(s.arriving.R, want[:]); err != nil {
		return &wire.Error{Code: wire.BodyBroken, Detail: "The body's digest did not arrive"}
	}
	if n, err := s.arriving.R.Read(make([]byte, 1)); n > 0 || !errors.Is(err, io.EOF) {
		return &wire.Error{Code: wire.BodyMismatch, Detail: "The body's stream has extra bytes after the digest"}
	}
	if s.sentDigest(digest) != want {
		return &wire.Error{Code: wire.BodyMismatch, Detail: "The digest does not match the bytes"}
	}
	return nil
}
