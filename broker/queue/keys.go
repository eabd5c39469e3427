package queue

import (
	"cmp"
	"hash/maphash"
	"math"
	"math/bits"
	"sort"
)

// The defaults are part of the replicated state, because a Policy has 0 for them. They never change.
const (
	keysDefault      = 100_000
	keyWindowDefault = 10*60*1000 + 1 // a millisecond more, like every duration of a Policy
	keysMax          = 10_000_000
)

// keyLimits returns how many idempotency keys the queue remembers, and for how many milliseconds.
func (p *Policy) keyLimits() (keys, window uint64) {
	return min(cmp.Or(p.Keys, keysDefault), keysMax), min(cmp.Or(p.KeyWindow, keyWindowDefault), durationMax)
}

// keyRecord is what a queue remembers of a message with an idempotency key.
type keyRecord struct {
	hash               [16]byte
	digest             [digestBytes]byte
	offset, term, time uint64
}

// keyTable holds the idempotency keys in the order of their publishes, and forgets the oldest first.
//
// A key's position is the number of its chunk, shifted left by chunkBits, plus its index there. Positions rise, so the
// table forgets any number of keys by raising oldest. The index is a chained hash table whose chains go from newer keys
// to older ones, and end at the first position below oldest. It grows by linear hashing, one bucket at a time.
//
// No command visits all keys, and a snapshot shares the chunks. A Go map would take more than twice the memory, and a
// snapshot would have to copy it. A key is remembered whether or not its message is still present.
type keyTable struct {
	chunks  tree[keyChunk] // by number, from 1
	oldest  uint64         // the position of the oldest key
	count   uint64
	repeats uint64 // publishes with a key that were answered with an earlier message
	// untraced says that the queue has stored a publish with an UntracedDigest, under a key or a sequence.
	untraced bool

	// buckets has the position of each chain's newest key. It is derived, and no output follows its order.
	buckets []uint64
}

const (
	chunkBits = 8
	chunkKeys = 1 << chunkBits
	// keysPerBucket is the average length of a chain in a table that has its largest size so far.
	keysPerBucket = 2
)

// keyChunk holds consecutive keys of one term. Views share its entries, so it only grows at its end.
type keyChunk struct {
	offset, term, time uint64 // of its first key
	entries            []keyEntry
}

// keyEntry is a keyRecord in 36 bytes.
type keyEntry struct {
	hash         [16]byte
	digest       [digestBytes]byte
	offset, time uint32 // above those of the chunk
	// older is the distance to the next position of the chain, or 0. It changes, so a View must not read it.
	older uint32
}

const _ uint32 = (keysMax + 1) * chunkKeys // older fits even if every key has a chunk of its own

func (c *keyChunk) record(i uint64) keyRecord {
	e := &c.entries[i]
	return keyRecord{e.hash, e.digest, c.offset + uint64(e.offset), c.term, c.time + uint64(e.time)}
}

func (c *keyChunk) takes(k *keyRecord) bool {
	return len(c.entries) < chunkKeys && k.term == c.term && max(k.offset-c.offset, k.time-c.time) <= math.MaxUint32
}

// freeze returns a copy for a View. It cannot find a key.
func (t *keyTable) freeze() keyTable {
	return keyTable{chunks: t.chunks.freeze(), oldest: t.oldest, count: t.count, repeats: t.repeats, untraced: t.untraced}
}

// bucketSeed keeps a client from choosing keys that share a chain.
var bucketSeed = maphash.MakeSeed()

func (t *keyTable) bucket(hash [16]byte) *uint64 {
	n := uint64(len(t.buckets))
	size := uint64(1) << bits.Len64(n)
	i := maphash.Comparable(bucketSeed, hash) & (size - 1)
	if i >= n {
		i -= size / 2
	}
	return &t.buckets[i]
}

// chain yields the remembered keys from a position on, with their positions, until yield returns false.
func (t *keyTable) chain(at uint64, yield func(uint64, *keyEntry) bool) {
	for at >= t.oldest {
		c, _ := t.chunks.get(at >> chunkBits)
		e := &c.entries[at%chunkKeys]
		if !yield(at, e) || e.older == 0 {
			return
		}
		at -= uint64(e.older)
	}
}

// link puts a key at the head of its chain, whose other keys must be older.
func (t *keyTable) link(at uint64, e *keyEntry) {
	head := t.bucket(e.hash)
	e.older = 0
	if *head >= t.oldest {
		e.older = uint32(at - *head)
	}
	*head = at
}

// split adds a bucket, and moves the keys that belong there.
func (t *keyTable) split() {
	type key struct {
		at uint64
		e  *keyEntry
	}
	n := uint(len(t.buckets))
	from, keys := n-1<<(bits.Len(n)-1), make([]key, 0, 16)
	t.chain(t.buckets[from], func(at uint64, e *keyEntry) bool {
		keys = append(keys, key{at, e})
		return true
	})
	t.buckets[from] = 0
	t.buckets = append(t.buckets, 0)
	for i := len(keys) - 1; i >= 0; i-- {
		t.link(keys[i].at, keys[i].e)
	}
}

func (t *keyTable) find(hash [16]byte) (k keyRecord, found bool) {
	if t.count == 0 {
		return k, false
	}
	t.chain(*t.bucket(hash), func(at uint64, e *keyEntry) bool {
		if found = e.hash == hash; found {
			k = t.record(at)
		}
		return !found
	})
	return k, found
}

func (t *keyTable) record(at uint64) keyRecord {
	c, _ := t.chunks.get(at >> chunkBits)
	return c.record(at % chunkKeys)
}

// add remembers a key that is not in the table.
func (t *keyTable) add(k *keyRecord) {
	if t.count == 0 {
		t.buckets = make([]uint64, 1)
	} else if t.count >= keysPerBucket*uint64(len(t.buckets)) {
		t.split()
	}
	t.link(t.push(k))
}

// push appends a key, and leaves it out of the index.
func (t *keyTable) push(k *keyRecord) (at uint64, _ *keyEntry) {
	number, c := treeEditLast(&t.chunks)
	if c == nil || !c.takes(k) {
		treePut(&t.chunks, number+1, keyChunk{offset: k.offset, term: k.term, time: k.time})
		number, c = treeEditLast(&t.chunks)
	}
	i := len(c.entries)
	c.entries = append(c.entries, keyEntry{
		hash: k.hash, digest: k.digest, offset: uint32(k.offset - c.offset), time: uint32(k.time - c.time),
	})
	at = number<<chunkBits + uint64(i)
	if t.count == 0 {
		t.oldest = at
	}
	t.count++
	return at, &c.entries[i]
}

// each yields the keys with their chunks and positions, oldest first, until yield returns false.
func (t *keyTable) each(yield func(c *keyChunk, at uint64) bool) {
	t.chunks.from(0, func(number uint64, c *keyChunk) bool {
		first := number << chunkBits
		for at := max(first, t.oldest); at < first+uint64(len(c.entries)); at++ {
			if !yield(c, at) {
				return false
			}
		}
		return true
	})
}

// expired returns how many keys have reached the end of the window at a queue time.
func (t *keyTable) expired(window, now uint64, clock *clock) (n uint64) {
	t.chunks.from(0, func(number uint64, c *keyChunk) bool {
		entries := c.entries[t.oldest-min(t.oldest, number<<chunkBits):]
		i := sort.Search(len(entries), func(i int) bool { return clock.known(c.time+uint64(entries[i].time))+window > now })
		n += uint64(i)
		return i == len(entries)
	})
	return n
}

// postpone makes every key younger by ms.
func (t *keyTable) postpone(ms uint64) {
	first := t.oldest >> chunkBits
	for number := range uint64(t.chunks.len) {
		treeEdit(&t.chunks, first+number).time += ms
	}
}

// drop forgets the n oldest keys. Its cost depends on their chunks, not on their number.
func (t *keyTable) drop(n uint64) {
	if t.count -= n; t.count == 0 {
		t.chunks.clear()
		t.oldest, t.buckets = 0, nil
		return
	}
	for {
		number, c, _ := t.chunks.first()
		left := uint64(len(c.entries)) - t.oldest%chunkKeys
		if n < left {
			t.oldest += n
			return
		}
		n -= left
		treeDelete(&t.chunks, number)
		t.oldest = (number + 1) << chunkBits
	}
}

// forgetKeys drops the keys that are beyond the policy's window or number.
func (s *State) forgetKeys() {
	if t := &s.keys; t.count > 0 {
		keys, window := s.policy.keyLimits()
		t.drop(max(t.expired(window, s.clock.now, &s.clock), t.count-min(t.count, keys)))
	}
}

// end returns a queue time at which all keys have expired, or math.MaxUint64 if there are none. No answer depends
// on a Tick at that time; it frees the memory of an idle queue. The time is rounded up, so that it rarely changes.
func (t *keyTable) end(p *Policy, clock *clock) uint64 {
	if t.count == 0 {
		return math.MaxUint64
	}
	const step = 10_000
	_, c, _ := t.chunks.floor(math.MaxUint64)
	_, window := p.keyLimits()
	return ((clock.known(c.record(uint64(len(c.entries)-1)).time)+window)/step + 1) * step
}

// check looks up the key of a publish that nothing has refused yet. If the queue remembers the key, check makes
// the result e a Duplicate or gives it a Reason. p is the producer of the publish, or nil.
func (t *keyTable) check(c *Command, p *producer, e *Effect) {
	if e.Kind != Duplicate { // a remembered sequence decides first
		first, found := t.find(c.Key)
		if !found {
			return
		}
		if !c.repeats(first.digest) {
			e.Reason = KeyConflict
			return
		}
		e.Kind, e.Offset, e.Term = Duplicate, first.offset, first.term
		if p != nil {
			p.repeated = max(p.repeated, uint16(c.Seq-p.low+1))
		}
	}
	t.repeats++
}

// remember records the key of a publish that has stored a message.
func (t *keyTable) remember(c *Command, offset uint64, p *Policy, now uint64) {
	digest := c.lastingDigest()
	t.add(&keyRecord{c.Key, [digestBytes]byte(digest[:]), offset, c.Body.Term, now})
	if keys, _ := p.keyLimits(); t.count > keys {
		t.drop(1)
	}
}

// RemembersKey reports whether the queue has a Command.Key. The next Tick may forget it.
func (s *State) RemembersKey(hash [16]byte) bool {
	_, found := s.keys.find(hash)
	return found
}

// KeyCounts describes the idempotency keys of a queue.
type KeyCounts struct {
	Remembered uint64
	Repeats    uint64 // publishes with a key that were answered with an earlier message
	// Window is 0 unless the queue remembers as many keys as it may. It is then the age of the oldest one in
	// milliseconds, at least 1. The next new key replaces that one before the policy's window ends.
	Window uint64
}

// Keys describes the idempotency keys at a queue time. State.Time does not advance while the queue is idle, so now
// should be the leader's estimate.
func (s *State) Keys(now uint64) KeyCounts {
	t := &s.keys
	keys, window := s.policy.keyLimits()
	now = max(now, s.clock.now)
	k := KeyCounts{Remembered: t.count - t.expired(window, now, &s.clock), Repeats: t.repeats}
	if k.Remembered == keys {
		k.Window = max(now-s.clock.known(t.record(t.oldest).time), 1)
	}
	return k
}
