package engine

import (
	"fmt"
	"io"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/raftstore"
	"weida/segment"
)

// A compressed message is stored as its encoded headers, then its compressed payload. Its command has the length and
// the digest that the message would have without compression. The callers run the codecs, so no shard does.

// Codec returns the codec for the queue's new messages.
func (q *Queue) Codec() wire.Codec {
	switch q.spec.Load().Compression {
	case control.CompressionS2:
		return wire.S2
	case control.CompressionZstd:
		return wire.Zstd
	default:
		return wire.NoCodec
	}
}

// checkCompressed refuses a compressed body that saves nothing. Any codec will do: the queue's may have changed since
// the client learned it.
func checkCompressed(f *wire.Publish) *wire.Error {
	if n := sentLength(f); n >= f.OriginalLength {
		return &wire.Error{Code: wire.BodyMismatch, Detail: fmt.Sprintf(
			"The compressed body has %d bytes, and must be shorter than its stated size of %d", n, f.OriginalLength)}
	}
	return nil
}

// sentLength returns the length of a message's payload as the frame carries or announces it.
func sentLength(f *wire.Publish) uint64 { return max(f.Length, uint64(len(f.Body))) }

// originalLength returns the length of a message's payload before any compression.
func originalLength(f *wire.Publish) uint64 {
	if f.Codec != wire.NoCodec {
		return f.OriginalLength
	}
	return sentLength(f)
}

// CompressedItem is Item for a message with a codec. The caller has computed original from the original bytes.
func (p *Producer) CompressedItem(f *wire.Publish, stored []byte, original compression.Digests) raftstore.Item {
	c := queue.Command{Digest: original.Message}
	if p.ignoresTrace(f) {
		setUntraced(&c, original.Untraced)
	}
	p.describe(&c, f)
	return memoryItem(c.Append(make([]byte, 0, compressedCommandBytes)), stored)
}

// compressedCommandBytes is enough for the usual command of a compressed message.
const compressedCommandBytes = 48

// FinishCompressed is Finish for a message with a codec. The caller has computed original from the original bytes.
func (f *MessageFile) FinishCompressed(payload segment.Digest, original compression.Digests) (raftstore.Item, error) {
	f.command.Digest = original.Message
	if f.untraced != nil {
		setUntraced(&f.command, original.Untraced)
	}
	return f.finish(payload, original.Body)
}

// originalPayload reads the original of a compressed payload.
type originalPayload struct {
	*compression.Reader
	io.Closer
	length int64
}

func (p *originalPayload) Length() int64 { return p.length }

// Bytes returns nil, because the original is not in memory.
func (*originalPayload) Bytes() []byte { return nil }
