package compression

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"weida/broker/wire"
)

// Sizes in bytes.
const (
	// BlockSize is how much of the original one block holds.
	BlockSize = 64 << 10
	// blockMax bounds an encoded block. Both codecs add a few bytes to what they cannot compress.
	blockMax   = BlockSize + 1<<10
	headSize   = 4
	digestSize = 16
)

// blocks pools buffers for one block, encoded or not.
var blocks = sync.Pool{New: func() any { return new([blockMax]byte) }}

// The zstd coders are pooled, because a shared one would make its callers wait for each other. They start no goroutine.
var (
	zstdEncoders = sync.Pool{New: func() any {
		var e *zstd.Encoder
		Construct(func() {
			e = must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
				zstd.WithEncoderCRC(false), zstd.WithWindowSize(BlockSize)))
			e.EncodeAll([]byte{0}, nil) // the first call makes the channel
		})
		return e
	}}
	zstdDecoders = sync.Pool{New: func() any {
		var d *zstd.Decoder
		Construct(func() {
			d = must(zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true)))
		})
		return d
	}}
)

// Construct runs a function that makes a pooled coder. A coder has a channel, and a channel that was made in virtual
// time works only in its own test. The test bed therefore replaces Construct, to make the coders outside all tests.
var Construct = func(create func()) { create() }

func must[T any](coder T, err error) T {
	if err != nil {
		panic("bug: compression: " + err.Error()) // the options are constant
	}
	return coder
}

// encodeBlock encodes src, which has at most BlockSize bytes, into buf.
func encodeBlock(buf *[blockMax]byte, src []byte, codec wire.Codec) []byte {
	if codec == wire.S2 {
		return s2.Encode(buf[:], src)
	}
	encoder := zstdEncoders.Get().(*zstd.Encoder)
	defer zstdEncoders.Put(encoder)
	return encoder.EncodeAll(src, buf[:0])
}

// appendBlock appends an encoded block after its length.
func appendBlock(dst, block []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(block))), block...)
}

var (
	errBlockLong  = errors.New("a block expands beyond the stated size")
	errBlockShort = errors.New("a block expands to less than the stated size")
)

// decodeBlock fills dst from an encoded block. It fails unless the block has exactly that many bytes.
func decodeBlock(dst, block []byte, codec wire.Codec) error {
	decode := decodeZstd
	if codec == wire.S2 {
		decode = decodeS2
	}
	switch n, err := decode(dst[:len(dst):len(dst)], block); {
	case n > len(dst) || errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return errBlockLong
	case err != nil:
		return err
	case n < len(dst):
		return errBlockShort
	}
	return nil
}

func decodeS2(dst, block []byte) (int, error) {
	n, err := s2.DecodedLen(block)
	if err == nil && n == len(dst) { // Decode would allocate whatever a longer block claims
		_, err = s2.Decode(dst, block)
	}
	return n, err
}

func decodeZstd(dst, block []byte) (int, error) {
	decoder := zstdDecoders.Get().(*zstd.Decoder)
	defer zstdDecoders.Put(decoder)
	out, err := decoder.DecodeAll(block, dst[:0])
	if len(out) > 0 && &out[0] != &dst[0] { // the decoder wanted spare capacity
		copy(dst, out)
	}
	return len(out), err
}
