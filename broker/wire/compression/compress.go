package compression

import (
	"bytes"
	"context"
	"errors"
	"io"

	"weida/broker/wire"
)

// Sizes in bytes.
const (
	// SizeMin is the shortest body that is compressed.
	SizeMin = 1 << 10
	// BufferMax bounds the blocks of one body. They wait in memory, because a body's length is announced before its bytes.
	// The part of the original that they do not cover follows as it is.
	//
	// The alternatives are to compress twice, or to write a temporary file.
	BufferMax = 16 << 20
	// growthMin is how far the buffer may grow at once while it is small.
	growthMin = 1 << 20
)

// saves reports whether blocks of a size make a body at least an eighth shorter than the original bytes in them.
func saves(size int, original int64) bool { return int64(size)+digestSize <= original-original/8 }

// Append appends the compressed form of a body of at most BlockSize bytes. If the body should stay as it is, ok is
// false and nothing is appended. headers are the message's encoded headers.
func Append(dst []byte, codec wire.Codec, headers, body []byte) (_ []byte, _ Digests, ok bool) {
	if len(body) < SizeMin {
		return dst, Digests{}, false
	}
	buf := blocks.Get().(*[blockMax]byte)
	defer blocks.Put(buf)
	block := encodeBlock(buf, body, codec)
	if !saves(headSize+len(block), int64(len(body))) {
		return dst, Digests{}, false
	}
	var h hasher
	h.begin(headers)
	_, _ = h.Write(body) // a hash never fails
	d := h.sum()
	return append(appendBlock(dst, block), d.Body[:]...), d, true
}

// Source is a body of more than BlockSize bytes that is to be compressed.
type Source struct {
	Body    io.Reader
	Length  int64
	Headers []byte // encoded; only Digests.Message and Digests.Untraced depend on them
	// Reserve, unless it is nil, is asked before the buffer grows by n bytes. If it refuses, the buffer grows only by the
	// current block, which is then the last.
	Reserve func(n int64) bool
}

// Body reads what Compress has made of a Source: a compressed body, or the original.
type Body struct {
	Codec  wire.Codec // wire.NoCodec if it stays as it is
	Length int64      // of what Read returns

	buffer []byte // the blocks, or the bytes that were read to try
	at     int64

	// The tail is the part of the original that follows the buffer as it is.
	src       io.Reader
	seeker    io.Seeker // src, unless it cannot seek
	tailStart int64     // in seeker
	tailEnd   int64

	hash   hasher
	hashed int64 // the position up to which hash has seen the tail
}

// Compress reads and compresses s until its end, until that stops saving an eighth, or up to BufferMax. The Body reads
// the rest of s when it gets there. If the first block saves too little, the body stays as it is.
func Compress(ctx context.Context, codec wire.Codec, s Source) (*Body, error) {
	b := &Body{Codec: codec, src: s.Body}
	b.hash.begin(s.Headers)
	in, out := blocks.Get().(*[blockMax]byte), blocks.Get().(*[blockMax]byte)
	defer blocks.Put(in)
	defer blocks.Put(out)
	read := int64(0)
	for more := true; more && read < s.Length; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		piece := in[:min(s.Length-read, BlockSize)]
		if _, err := io.ReadFull(s.Body, piece); err != nil {
			return nil, noEOF(err)
		}
		block := encodeBlock(out, piece, codec)
		size := len(b.buffer) + headSize + len(block)
		read += int64(len(piece))
		if more = saves(size, read); !more && b.buffer == nil {
			b.leave(piece, s.Length)
			return b, nil
		}
		more = b.grow(size+headSize, &s, read) && more && size+2*headSize+blockMax <= BufferMax
		b.buffer = appendBlock(b.buffer, block)
		_, _ = b.hash.Write(piece) // a hash never fails
	}
	if read < s.Length {
		b.buffer = appendBlock(b.buffer, nil)
		b.markTail(0)
	}
	b.hashed = int64(len(b.buffer))
	b.tailEnd = b.hashed + s.Length - read
	b.Length = b.tailEnd + digestSize
	return b, nil
}

// grow makes the buffer hold size bytes, and what the unread part of s is expected to add. It reports whether that was
// reserved.
func (b *Body) grow(size int, s *Source, read int64) (reserved bool) {
	if size <= cap(b.buffer) {
		return true
	}
	expected := float64(size) * (1 + 1.125*float64(s.Length-read)/float64(read))
	wanted := int(min(expected, float64(max(2*size, growthMin)), BufferMax))
	if reserved = s.Reserve == nil || s.Reserve(int64(wanted-cap(b.buffer))); reserved {
		size = wanted
	}
	b.buffer = append(make([]byte, 0, size), b.buffer...)
	return reserved
}

// leave makes b read the original, of which first has been read.
func (b *Body) leave(first []byte, length int64) {
	b.Codec, b.Length, b.tailEnd = wire.NoCodec, length, length
	if b.markTail(-int64(len(first))); b.seeker == nil {
		b.buffer = bytes.Clone(first)
	}
}

// markTail moves the source by offset if it can seek, and notes that the tail starts there.
func (b *Body) markTail(offset int64) {
	if s, ok := b.src.(io.Seeker); ok {
		if at, err := s.Seek(offset, io.SeekCurrent); err == nil {
			b.seeker, b.tailStart = s, at
		}
	}
}

// Buffered returns the bytes that b holds in memory.
func (b *Body) Buffered() int64 { return int64(cap(b.buffer)) }

// Digests returns the digests of the original, once a compressed body has been read to its end.
func (b *Body) Digests() Digests { return b.hash.sum() }

// Read implements io.Reader.
func (b *Body) Read(p []byte) (n int, err error) {
	switch {
	case b.at == b.Length:
		return 0, io.EOF
	case b.at < int64(len(b.buffer)):
		n = copy(p, b.buffer[b.at:])
	case b.at < b.tailEnd:
		n, err = b.readTail(p[:min(int64(len(p)), b.tailEnd-b.at)])
	default:
		digest := b.hash.sum().Body
		n = copy(p, digest[b.at-b.tailEnd:])
	}
	b.at += int64(n)
	return n, err
}

func (b *Body) readTail(p []byte) (int, error) {
	n, err := b.src.Read(p)
	end := b.at + int64(n)
	if b.Codec != wire.NoCodec && end > b.hashed {
		_, _ = b.hash.Write(p[b.hashed-b.at : n]) // a hash never fails
		b.hashed = end
	}
	if end == b.tailEnd {
		return n, nil
	}
	return n, noEOF(err)
}

// CanRewind reports whether b is all in memory, or its source can seek.
func (b *Body) CanRewind() bool { return b.seeker != nil || b.tailEnd == int64(len(b.buffer)) }

// Rewind makes Read start again. It needs CanRewind.
func (b *Body) Rewind() (err error) {
	if b.at = 0; b.seeker != nil {
		_, err = b.seeker.Seek(b.tailStart, io.SeekStart)
	}
	return err
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
