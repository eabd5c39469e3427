package queue

import "encoding/binary"

// digestBytes is how much of a body's digest is kept for a remembered sequence.
const digestBytes = 8

// digests holds the first digestBytes of the body digests of a producer's sequences. Index 0 is the producer's low, so
// there are at most SequencesMax. The value 0 means unknown. The last value is never 0.
type digests []uint64

func shorten(digest [16]byte) uint64 { return binary.BigEndian.Uint64(digest[:digestBytes]) }

func (d *digests) set(i, digest uint64) {
	if digest == 0 {
		return
	}
	for uint64(len(*d)) <= i {
		*d = append(*d, 0)
	}
	(*d)[i] = digest
}

// differs reports whether digest i is known and is another one.
func (d *digests) differs(i, digest uint64) bool {
	return i < uint64(len(*d)) && (*d)[i] != 0 && digest != 0 && (*d)[i] != digest
}

// drop removes the first n digests.
func (d *digests) drop(n uint64) {
	if n >= uint64(len(*d)) {
		*d = nil
		return
	}
	*d = (*d)[n:]
}

// recordDigest notes the digest of the body that a sequence has just stored.
func (p *producer) recordDigest(seq uint64, digest [16]byte) {
	if p.epoch == 0 {
		p.localDigests.set(seq-p.low, shorten(digest))
		return
	}
	p.digests.set(seq-p.low, shorten(digest))
}

// conflicts reports whether a remembered sequence is known to have stored another body.
func (p *producer) conflicts(seq uint64, digest [16]byte) bool {
	i, short := seq-p.low, shorten(digest)
	return p.digests.differs(i, short) || p.localDigests.differs(i, short)
}
