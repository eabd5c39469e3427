package client

import (
	"context"
	"io"
	"sync"

	"weida/broker/wire"
	"weida/broker/wire/compression"
)

// A producer compresses with the codec that the node has named last. It does so once, in Send, and resends the same
// bytes. A message therefore keeps its codec through a change of the queue's codec or leader.

// compressed pools the buffers in which Send holds a small compressed body, as *[]byte.
var compressed = sync.Pool{New: func() any { return new(make([]byte, 0, wire.InlineMax)) }}

// codecFor returns the codec to try on a body of n bytes, or wire.NoCodec. The node refuses a body above its limit
// before it is read, unless the limit was raised.
func (p *Producer) codecFor(n int64) wire.Codec {
	if n < compression.SizeMin {
		return wire.NoCodec
	}
	codec := wire.Codec(p.codec.Load())
	if codec != wire.NoCodec && n > wire.InlineMax && uint64(n) > p.first.MessageMax {
		return wire.NoCodec
	}
	return codec
}

// compressSmall sends a small body, compressed if that makes it shorter.
func (p *Producer) compressSmall(ctx context.Context, m *Message, body []byte, codec wire.Codec, attrs *attributes,
	done func(Result),
) (uint64, error) {
	buf := compressed.Get().(*[]byte)
	defer compressed.Put(buf)
	if shorter, _, ok := compression.Append(*buf, codec, nil, body); ok {
		body, attrs = shorter, attrs.compressed(codec, int64(len(body)))
	}
	return p.sendSmall(ctx, m, body, attrs, done)
}

// compressLarge sends a large body, compressed if that makes it shorter. It may then fit a frame.
func (p *Producer) compressLarge(ctx context.Context, m *Message, codec wire.Codec, attrs *attributes,
	done func(Result),
) (uint64, error) {
	// As without compression, most errors come before the body is read, and a failed read is the message's result.
	if err := p.awaitSlot(ctx, m.Seq, attrs.size()); err != nil {
		return 0, err
	}
	seq, err := p.compressAndSend(ctx, m, codec, attrs, done)
	if err != nil {
		err = &consumedError{err}
	}
	return seq, err
}

// consumedError is an error of Send after it has read from a large body.
type consumedError struct{ error }

func (e *consumedError) Unwrap() error { return e.error }

func (p *Producer) compressAndSend(ctx context.Context, m *Message, codec wire.Codec, attrs *attributes,
	done func(Result),
) (uint64, error) {
	body, err := compression.Compress(ctx, codec, compression.Source{Body: m.Body, Length: m.Length})
	if err != nil {
		return p.sendLarge(ctx, m, &outgoingBody{length: m.Length, cause: err}, attrs, done)
	}
	if body.Codec != wire.NoCodec {
		attrs = attrs.compressed(body.Codec, m.Length)
	}
	if body.Length > wire.InlineMax {
		b := &outgoingBody{body: body, length: body.Length, buffered: body.Buffered()}
		if (p.o.ID != "" || attrs.keyed()) && body.CanRewind() {
			b.restart = body.Rewind
		}
		return p.sendLarge(ctx, m, b, attrs, done)
	}
	buf := compressed.Get().(*[]byte)
	defer compressed.Put(buf)
	small := (*buf)[:body.Length]
	if _, err := io.ReadFull(body, small); err != nil {
		return 0, err
	}
	return p.sendSmall(ctx, m, small, attrs, done)
}

// awaitSlot is waitForSlot for a caller that does not hold mu.
func (p *Producer) awaitSlot(ctx context.Context, seq uint64, size int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := p.waitForSlot(ctx, seq, size)
	return err
}
