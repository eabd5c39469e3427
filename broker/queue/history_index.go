package queue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"weida/internal/varint"
)

// An index has one entry for each message of its block. An entry is a byte of flags, and then the fields that the flags
// name, in their order. Each other field is that of the previous entry, except that the sequence of the ref is one
// higher. Before the first entry, all fields are zero.
const (
	entryTerm    = 1 << iota // uvarint
	entrySeq                 // a signed difference from the expected one
	entryLength              // uvarint
	entryHeaders             // uvarint
	entryWall                // a signed difference
	entryCodec               // one byte

	indexEntryMax = 2 + 5*binary.MaxVarintLen64
)

type indexEntry struct {
	ref     Ref
	length  uint64
	wall    int64
	headers uint32
	codec   Codec
}

func (e *indexEntry) append(dst []byte, previous *indexEntry) []byte {
	at, flags := len(dst), byte(0)
	dst = append(dst, 0)
	if e.ref.Term != previous.ref.Term {
		flags, dst = flags|entryTerm, varint.Append(dst, e.ref.Term)
	}
	if e.ref.Seq != previous.ref.Seq+1 {
		flags, dst = flags|entrySeq, appendDifference(dst, e.ref.Seq-previous.ref.Seq-1)
	}
	if e.length != previous.length {
		flags, dst = flags|entryLength, varint.Append(dst, e.length)
	}
	if e.headers != previous.headers {
		flags, dst = flags|entryHeaders, varint.Append(dst, uint64(e.headers))
	}
	if e.wall != previous.wall {
		flags, dst = flags|entryWall, binary.AppendVarint(dst, e.wall-previous.wall)
	}
	if e.codec != previous.codec {
		flags, dst = flags|entryCodec, append(dst, byte(e.codec))
	}
	dst[at] = flags
	return dst
}

// advance replaces the entry by the next one.
func (e *indexEntry) advance(d *decoder) {
	flags := d.Byte()
	e.ref.Seq++
	if flags&entryTerm != 0 {
		e.ref.Term = d.Uint()
	}
	if flags&entrySeq != 0 {
		e.ref.Seq += d.difference()
	}
	if flags&entryLength != 0 {
		e.length = d.Uint()
	}
	if flags&entryHeaders != 0 {
		e.headers = d.uint32()
	}
	if flags&entryWall != 0 {
		e.wall += d.Int()
	}
	if flags&entryCodec != 0 {
		e.codec = Codec(d.Byte())
	}
	if flags >= entryCodec<<1 || e.codec > codecMax || uint64(e.headers) > e.length {
		d.Fail("an entry is invalid")
	}
}

// HistoryBlock is a block of history as it was at one moment. It never changes.
type HistoryBlock struct {
	First, End uint64
	Index      []byte // nil if the body IndexRef has it
	IndexRef   Ref
	large      []largeBody
	epochs     epochs
}

// HistoryMessage is a message of a history. Of Message, only the offset and the body are set.
type HistoryMessage struct {
	Message
	Wall  int64 // of its publish, in milliseconds since 1970
	Epoch uint64
}

// ErrIndex says that an index does not describe a message.
var ErrIndex = errors.New("queue: the index of a block of history does not match its messages")

// IndexReader decodes the index of one block after another. The zero value has no block.
type IndexReader struct {
	block HistoryBlock
	next  uint64 // the offset of the entry at pos
	pos   int
	entry indexEntry // the one before pos
}

// Has reports whether At can return the message at an offset.
func (r *IndexReader) Has(offset uint64) bool {
	return offset >= r.block.First && offset+1 >= r.next && offset < r.block.End
}

// Load makes the reader use a block whose Index is set. It keeps its place in a block that has only grown.
func (r *IndexReader) Load(b HistoryBlock) {
	if b.First != r.block.First || b.End <= r.block.End || r.pos > len(b.Index) {
		*r = IndexReader{next: b.First}
	}
	r.block = b
}

// At sets m to the message at an offset for which Has holds.
func (r *IndexReader) At(offset uint64, m *HistoryMessage) error {
	d, e := newDecoder(r.block.Index[r.pos:]), &r.entry
	for ; r.next <= offset; r.next++ {
		e.advance(&d)
	}
	if d.Err != nil {
		*r = IndexReader{}
		return ErrIndex
	}
	r.pos = len(r.block.Index) - len(d.Rest)
	m.Offset, m.Wall, m.Epoch = offset, e.wall, r.block.epochs.positionAt(offset+1).Epoch
	m.Ref, m.Length, m.HeaderBytes, m.Codec, m.Large = e.ref, e.length, e.headers, e.codec, nil
	byOffset := func(b largeBody, offset uint64) int { return cmp.Compare(b.offset, offset) }
	if i, large := slices.BinarySearchFunc(r.block.large, offset, byOffset); large {
		m.Large = r.block.large[i].Large
	}
	return nil
}
