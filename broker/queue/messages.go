package queue

import "math/bits"

// Ref names a body within the queue's group; the term is that of the message's entry, too.
type Ref struct {
	Term uint64
	Seq  uint64
}

// Large describes a body in a file of its own, as it is stored.
type Large struct {
	Length int64 // bytes
	Digest [16]byte
	// PayloadDigest is the digest of what follows the headers, before any compression. It is zero for a body without
	// headers that is not compressed: use Digest.
	PayloadDigest [16]byte
}

// message is what the queue knows of one message.
type message struct {
	ref     Ref
	length  uint64 // before any compression
	slot    uint64 // of its producer, 0 without one
	seq     uint64 // of its producer, 0 without one
	large   *Large
	headers uint32 // bytes at the start of the body
	codec   Codec
}

// shift returns the message n positions after m in a uniform run.
func (m message) shift(n uint64) message {
	m.ref.Seq += n
	if m.slot != 0 {
		m.seq += n
	}
	return m
}

// compressed returns 1 for a compressed message, and 0 for another.
func (m message) compressed() uint64 { return uint64(min(m.codec, 1)) }

// joins reports whether next extends the uniform run of n messages that starts with m.
func (m message) joins(n uint64, next message) bool {
	return m.large == nil && m.shift(n) == next
}

// run holds the messages at offsets [key, key+count), where key is its key in the tree. A run without cells is uniform:
// length, headers, codec and producer are equal, and ref and sequence rise with the offset. A large message is a run of
// its own.
type run struct {
	count uint64
	gone  uint64 // messages removed from the front; 0 with cells
	base  message
	cells *cells // nil if uniform; otherwise count is at most blockMax
}

// has reports whether index i is present.
func (r *run) has(i uint64) bool {
	if r.cells != nil {
		return i < r.count && r.cells.live&(1<<i) != 0
	}
	return i >= r.gone && i < r.count
}

// next returns the first present index at or after i.
func (r *run) next(i uint64) (uint64, bool) {
	if r.cells == nil {
		i = max(i, r.gone)
		return i, i < r.count
	}
	if i >= r.count {
		return 0, false
	}
	live := r.cells.live >> i << i
	return uint64(bits.TrailingZeros64(live)), live != 0
}

// messages is the set of present messages, ordered by offset. Appending, lookup and removal are logarithmic in the
// number of runs.
//
// The runs are in a copy-on-write B+tree, so a view for a snapshot takes constant time. A sorted slice would need a
// copy for each snapshot. A map would cost about 100 bytes per message.
type messages struct {
	runs  tree[run]
	count uint64
	bytes uint64 // lengths, and MessageCost for each

	compressed uint64 // messages with a codec
}

func (s *messages) freeze() messages {
	c := *s
	c.runs = s.runs.freeze()
	return c
}

// add appends a message.
func (s *messages) add(offset uint64, m message) {
	s.count++
	s.bytes += m.length + MessageCost
	s.compressed += m.compressed()
	key, last := treeEditLast(&s.runs)
	if last != nil {
		i := offset - key
		if last.cells == nil && i == last.count && last.base.joins(i, m) {
			last.count++
			return
		}
		s.checkOrder(last, m)
		if i < blockMax && m.large == nil && last.base.large == nil && last.base.ref.Term == m.ref.Term {
			last.grow(s.runs.gen, i, m)
			return
		}
		last.seal(s.runs.gen)
	}
	treePut(&s.runs, offset, run{count: 1, base: m})
}

// checkOrder asserts the log's guarantee: terms never decrease, and within a term the refs of inline bodies increase.
func (s *messages) checkOrder(last *run, m message) {
	before := last.base.ref
	if last.base.large == nil {
		i := last.count - 1
		if last.cells != nil {
			i = uint64(63 - bits.LeadingZeros64(last.cells.live))
		}
		before = last.at(i).ref
	}
	if m.ref.Term < before.Term || m.large == nil && last.base.large == nil &&
		m.ref.Term == before.Term && m.ref.Seq <= before.Seq {
		panic("bug: queue: a message whose ref is lower than that of the one before it")
	}
}

// addRun appends a uniform run of n messages.
func (s *messages) addRun(offset, n uint64, m message) {
	if n <= blockMax {
		for i := range n {
			s.add(offset+i, m.shift(i))
		}
		return
	}
	if _, last := treeEditLast(&s.runs); last != nil {
		last.seal(s.runs.gen)
	}
	treePut(&s.runs, offset, run{count: n, base: m})
	s.count += n
	s.bytes += n * (m.length + MessageCost)
	s.compressed += n * m.compressed()
}

// get returns the message at offset.
func (s *messages) get(offset uint64) (message, bool) {
	key, r, ok := s.runs.floor(offset)
	if !ok || !r.has(offset-key) {
		return message{}, false
	}
	return r.at(offset - key), true
}

// next returns the lowest present offset at or above the one given.
func (s *messages) next(offset uint64) (at uint64, m message, ok bool) {
	if key, r, in := s.runs.floor(offset); in {
		if i, in := r.next(offset - key); in {
			return key + i, r.at(i), true
		}
	}
	s.runs.from(offset, func(key uint64, r *run) bool {
		i, _ := r.next(0)
		at, m, ok = key+i, r.at(i), true
		return false
	})
	return at, m, ok
}

// countBetween counts the present messages from first to end.
func (s *messages) countBetween(first, end uint64) (count uint64) {
	start, _, _ := s.runs.floor(first)
	s.runs.from(start, func(key uint64, r *run) bool {
		return key < end && r.stretches(key, first, func(offset, n uint64, _ message) bool {
			count += min(n, end-min(offset, end))
			return offset < end
		})
	})
	return count
}

// word returns one bit for each of the 64 offsets from first on. It is set if the message is present.
func (s *messages) word(first uint64) (word uint64) {
	start, _, _ := s.runs.floor(first)
	s.runs.from(start, func(key uint64, r *run) bool {
		switch {
		case r.cells == nil:
			word |= wordBetween(first, key+r.gone, key+r.count)
		case key < first:
			word |= r.cells.live >> (first - key)
		default:
			word |= r.cells.live << (key - first)
		}
		return key < first+blockMax
	})
	return word
}

// remove takes out a message that is present.
func (s *messages) remove(offset uint64) message {
	key, _, ok := s.runs.floor(offset)
	r, i := treeEdit(&s.runs, key), offset-key
	if !ok || !r.has(i) {
		panic("bug: queue: removed a message that is not present")
	}
	m := r.at(i)
	s.count--
	s.bytes -= m.length + MessageCost
	s.compressed -= m.compressed()
	switch {
	case r.cells != nil:
		r.drop(s.runs.gen, i)
		ok = r.cells.live != 0
	case i == r.gone:
		r.gone++
		ok = r.gone < r.count
	case i == r.count-1:
		r.count--
	default:
		s.split(key, i)
	}
	if !ok {
		treeDelete(&s.runs, key)
	}
	return m
}

// split removes index i from the middle of a uniform run. The block around it becomes a run with cells, so that
// settling every second message does not create a run per message.
func (s *messages) split(key, i uint64) {
	r := treeEdit(&s.runs, key)
	whole := *r
	offset := key + i
	first := max(key+whole.gone, offset&^(blockMax-1))
	limit := min(key+whole.count, offset|(blockMax-1)+1)
	live := (^uint64(0) >> (blockMax - (limit - first))) &^ (1 << (offset - first))
	if first > key+whole.gone {
		r.count = first - key
	} else {
		treeDelete(&s.runs, key)
	}
	treePut(&s.runs, first, run{
		count: limit - first, base: whole.base.shift(first - key),
		cells: &cells{gen: s.runs.gen, kept: live, live: live},
	})
	if end := key + whole.count; limit < end {
		treePut(&s.runs, limit, run{count: end - limit, base: whole.base.shift(limit - key)})
	}
}

// stretches yields the present messages at or above offset as maximal uniform stretches: n messages that start with m.
// The result does not depend on how the messages are divided into runs.
func (s *messages) stretches(offset uint64, yield func(offset, n uint64, m message) bool) {
	var first, count uint64
	var head message
	stopped := false
	push := func(o, n uint64, m message) bool {
		if count > 0 && first+count == o && head.joins(count, m) {
			count += n
			return true
		}
		if count > 0 && !yield(first, count, head) {
			stopped = true
			return false
		}
		first, count, head = o, n, m
		return true
	}
	start := offset
	if key, _, ok := s.runs.floor(offset); ok {
		start = key
	}
	s.runs.from(start, func(key uint64, r *run) bool { return r.stretches(key, offset, push) })
	if count > 0 && !stopped {
		yield(first, count, head)
	}
}

func (r *run) stretches(key, from uint64, push func(offset, n uint64, m message) bool) bool {
	var start uint64
	if from > key {
		start = from - key
	}
	if r.cells == nil {
		start = max(start, r.gone)
		return start >= r.count || push(key+start, r.count-start, r.at(start))
	}
	for i, ok := r.next(start); ok; i, ok = r.next(i + 1) {
		if !push(key+i, 1, r.at(i)) {
			return false
		}
	}
	return true
}
