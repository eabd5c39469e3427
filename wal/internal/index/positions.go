package index

import (
	"sync/atomic"

	"weida/segment"
)

// positionsKept is how many bodies apart two readers may be and still share lookups. The cache takes 32 KiB.
const positionsKept = 4096

// Positions caches where small bodies are stored in one segment. Competing consumers each read every n-th body at their
// own pace, so none finds its body right after the one that was read last. A reader that had to search notes the
// positions of the following bodies, and the others then need one small read.
//
// A cached position is only a guess: the caller must verify the record it finds there. A slot holds 32 bits of
// position, 16 of size and 16 more bits of the ref's sequence.
type Positions [positionsKept]atomic.Uint64

// Put notes the position and size of a body's record.
func (p *Positions) Put(ref segment.BodyRef, pos, size int64) {
	if pos < 1<<32 && size < 1<<16 {
		p[ref.Seq%positionsKept].Store(uint64(pos)<<32 | uint64(size)<<16 | uint64(uint16(ref.Seq/positionsKept)))
	}
}

// Get returns the noted extent of a body's record. p may be nil.
func (p *Positions) Get(ref segment.BodyRef) (x Extent, ok bool) {
	if p == nil {
		return x, false
	}
	v := p[ref.Seq%positionsKept].Load()
	pos := int64(v >> 32)
	return Extent{pos, pos + int64(uint16(v>>16))}, v != 0 && uint16(v) == uint16(ref.Seq/positionsKept)
}
