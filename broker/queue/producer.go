package queue

import (
	"encoding/binary"
	"slices"
	"sort"
)

const (
	// ProducersMax limits the registered producers of a queue. Up to as many retired producers are remembered while their
	// messages are in the queue.
	ProducersMax = 10_000
	// SequencesMax limits how far a producer may be ahead of its lowest unanswered sequence, and so the messages that it
	// may have in flight. The queue remembers the outcomes of only these sequences.
	SequencesMax = 1024
	// seqMax is the highest valid sequence, whatever the producer's low is.
	seqMax = 1 << 62
)

// producer is one registration of a producer id.
type producer struct {
	gen      uint64 // the tree's generation when it was copied; a view may share an older one
	id       string
	identity [32]byte
	retired  bool // kept only to name its present messages
	// repeated counts the sequences from low up to the highest one that its idempotency key has answered. That one has
	// no outcome, because it stored nothing, but it counts as used.
	repeated uint16
	present  uint64 // messages that are in the queue
	low      uint64 // at least 1
	known    []outcomes
	active   uint64 // the queue time of its last registration or publish

	epoch    uint64  // rises when a Claim changes the holder; 0 before the first Claim
	instance uint64  // the holder; 0 if its client named no instance
	digests  digests // of the sequences that PublishClaimed stored

	rare *rareSequences // nil while it would be empty
}

// rareSequences is what few producers have. The others save its memory.
type rareSequences struct {
	rejected []uint64 // the known sequences that were answered as refused, in order; see maxlength_reject.go
	// localDigests are those of the sequences that PublishFrom stored. No snapshot has them, so replicas may differ in
	// them. They only choose between Duplicate and SeqConflict, and both leave the same state.
	localDigests digests
}

func (p *producer) editRare() *rareSequences {
	if p.rare == nil {
		p.rare = new(rareSequences)
	}
	return p.rare
}

// clone returns a copy. r may be nil.
func (r *rareSequences) clone() *rareSequences {
	if r == nil {
		return nil
	}
	return &rareSequences{slices.Clone(r.rejected), slices.Clone(r.localDigests)}
}

// forget drops the sequences from the producer's former low up to its new one. It returns r, or nil if that is empty.
func (r *rareSequences) forget(former, low uint64) *rareSequences {
	r.localDigests.drop(low - former)
	i, _ := slices.BinarySearch(r.rejected, low)
	r.rejected = r.rejected[i:]
	if len(r.rejected)+len(r.localDigests) == 0 {
		return nil
	}
	return r
}

// outcomes records that the sequences [seq, seq+count) were stored at the offsets [offset, offset+count) in one term.
type outcomes struct {
	seq, count, offset, term uint64
}

// find returns the index of the outcomes that hold seq, or else of the first ones after it.
func (p *producer) find(seq uint64) (int, bool) {
	i := sort.Search(len(p.known), func(i int) bool { return p.known[i].seq+(p.known[i].count-1) >= seq })
	return i, i < len(p.known) && p.known[i].seq <= seq
}

// record stores the outcome of a new sequence.
func (p *producer) record(seq, offset, term uint64) {
	i, known := p.find(seq)
	if known {
		panic("bug: queue: a second outcome of one sequence")
	}
	if i > 0 {
		if o := &p.known[i-1]; o.seq+o.count == seq && o.offset+o.count == offset && o.term == term {
			o.count++
			return
		}
	}
	// Any higher sequences were recorded earlier and have lower offsets, so they cannot be merged with this one.
	p.known = slices.Insert(p.known, i, outcomes{seq, 1, offset, term})
}

// forget drops the outcomes below low, the producer's lowest unanswered sequence.
func (p *producer) forget(low uint64) {
	if low = min(low, seqMax); low <= p.low {
		return
	}
	p.digests.drop(low - p.low)
	if p.rare != nil {
		p.rare = p.rare.forget(p.low, low)
	}
	p.repeated -= uint16(min(uint64(p.repeated), low-p.low))
	p.low = low
	i, in := p.find(low)
	if in {
		o := &p.known[i]
		n := low - o.seq
		o.seq, o.offset, o.count = low, o.offset+n, o.count-n
	}
	if p.known = p.known[i:]; len(p.known) == 0 {
		p.known = nil
	}
}

// next returns the sequence after the highest one that is known, repeated or forgotten.
func (p *producer) next() uint64 {
	next := p.low + uint64(p.repeated)
	if n := len(p.known); n > 0 {
		last := p.known[n-1]
		return max(last.seq+last.count, next)
	}
	return next
}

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
	if short := shorten(digest); p.epoch != 0 {
		p.digests.set(seq-p.low, short)
	} else if short != 0 {
		p.editRare().localDigests.set(seq-p.low, short)
	}
}

// conflicts reports whether a remembered sequence is known to have stored another body.
func (p *producer) conflicts(seq uint64, digest [16]byte) bool {
	i, short := seq-p.low, shorten(digest)
	return p.digests.differs(i, short) || p.rare != nil && p.rare.localDigests.differs(i, short)
}
