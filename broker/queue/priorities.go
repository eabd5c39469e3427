package queue

import (
	"math"
	"math/bits"
	"slices"

	"weida/internal/varint"
)

const (
	priorityBits = 8
	priorityMax  = 1<<priorityBits - 1
	// lowPriorityBits are those that a priority has below cluster version 8.
	lowPriorityBits = 5
	lowPriorityMax  = 1<<lowPriorityBits - 1
	// anyPriority stands for all priorities in an index.
	anyPriority = priorityMax + 1
	// wordBits is how many low bits of an offset choose its bit in a word.
	wordBits = 6
	// indexShift is the position of the priority in the key of an index.
	indexShift = 55
)

// readiness says how a message became ready.
type readiness uint8

const (
	readyFresh    readiness = iota // it was never assigned
	readyReturned                  // it was assigned before
)

// priorities holds the priority of every present message that has one, and finds the ready message with the highest.
// It also holds fresh messages of priority 0 that lie between the others; see backlog.prioritize. A message costs about
// one byte if its neighbours are present too, however the priorities are mixed. The zero value is empty.
//
// A set of ranges for each priority would need a range for almost every message once priorities are mixed. A block of
// 64 offsets instead has five words for their priorities, and two that mark the ready messages.
//
// A priority is a header, so whatever copies a message keeps it. The leader also puts it into the publish command,
// because the state machine reads no bodies.
type priorities struct {
	blocks tree[priorityBlock] // by offset>>wordBits; none is empty
	// indexes say which blocks have a ready message of a priority. A value has one bit for each of 64 blocks; see
	// indexKey. They are derived from blocks.
	indexes [2]tree[uint64] // by readiness
}

// priorityBlock describes 64 offsets. Each word has one bit for each.
type priorityBlock struct {
	digits [priorityBits]uint64 // digits[i] has bit i of each priority
	ready  [2]uint64            // by readiness; a returned message of priority 0 has no bit
}

func bitOf(n uint64) uint64 { return 1 << (n & (1<<wordBits - 1)) }

// priority returns the priority of the message with a bit.
func (b *priorityBlock) priority(bit uint64) (priority uint8) {
	for i, digit := range b.digits {
		if digit&bit != 0 {
			priority |= 1 << i
		}
	}
	return priority
}

// prioritized returns the messages with a priority above 0.
func (b *priorityBlock) prioritized() (word uint64) {
	for _, digit := range b.digits {
		word |= digit
	}
	return word
}

func (b *priorityBlock) hasHighDigits() bool { return slices.Max(b.digits[lowPriorityBits:]) != 0 }

// readyWith returns the ready messages of a priority, or with anyPriority all.
func (b *priorityBlock) readyWith(how readiness, priority uint16) uint64 {
	word := b.ready[how]
	if priority == anyPriority {
		return word
	}
	for i, digit := range b.digits {
		if priority>>i&1 == 0 {
			digit = ^digit
		}
		word &= digit
	}
	return word
}

// indexKey returns the key of a block's bit in an index. Keys rise as priorities fall, and anyPriority comes last.
func indexKey(priority uint16, block uint64) uint64 {
	return uint64(priority^priorityMax)<<indexShift | block>>wordBits
}

func (p *priorities) freeze() priorities {
	return priorities{p.blocks.freeze(), [2]tree[uint64]{p.indexes[0].freeze(), p.indexes[1].freeze()}}
}

func (p *priorities) empty() bool { return p.blocks.len == 0 }

// of returns the priority of a present message.
func (p *priorities) of(offset uint64) uint8 {
	if p.empty() {
		return 0
	}
	b, _ := p.blocks.get(offset >> wordBits)
	return b.priority(bitOf(offset))
}

// isFresh reports whether a message is marked as readyFresh.
func (p *priorities) isFresh(offset uint64) bool {
	b, _ := p.blocks.get(offset >> wordBits)
	return b.ready[readyFresh]&bitOf(offset) != 0
}

// edit returns the block of an offset, and adds it if there is none.
func (p *priorities) edit(offset uint64) *priorityBlock {
	if b := treeEdit(&p.blocks, offset>>wordBits); b != nil {
		return b
	}
	treePut(&p.blocks, offset>>wordBits, priorityBlock{})
	return treeEdit(&p.blocks, offset>>wordBits)
}

// set gives a priority above 0 to a message that has none and is not marked as ready.
func (p *priorities) set(offset uint64, priority uint8) {
	b := p.edit(offset)
	for i := range b.digits {
		if priority>>i&1 != 0 {
			b.digits[i] |= bitOf(offset)
		}
	}
}

// remove forgets the priority of a message that is not marked as ready.
func (p *priorities) remove(offset uint64) {
	b := treeEdit(&p.blocks, offset>>wordBits)
	if b == nil {
		return
	}
	for i := range b.digits {
		b.digits[i] &^= bitOf(offset)
	}
	if *b == (priorityBlock{}) {
		treeDelete(&p.blocks, offset>>wordBits)
	}
}

// markReady marks a message as ready.
func (p *priorities) markReady(offset uint64, how readiness) {
	b := p.edit(offset)
	for _, priority := range [...]uint16{uint16(b.priority(bitOf(offset))), anyPriority} {
		if b.readyWith(how, priority) == 0 {
			p.index(how, priority, offset>>wordBits)
		}
	}
	b.ready[how] |= bitOf(offset)
}

// unmarkReady undoes markReady, and reports whether the message was marked.
func (p *priorities) unmarkReady(offset uint64, how readiness) bool {
	b := treeEdit(&p.blocks, offset>>wordBits)
	if b == nil || b.ready[how]&bitOf(offset) == 0 {
		return false
	}
	b.ready[how] &^= bitOf(offset)
	for _, priority := range [...]uint16{uint16(b.priority(bitOf(offset))), anyPriority} {
		if b.readyWith(how, priority) == 0 {
			p.unindex(how, priority, offset>>wordBits)
		}
	}
	if *b == (priorityBlock{}) {
		treeDelete(&p.blocks, offset>>wordBits)
	}
	return true
}

func (p *priorities) index(how readiness, priority uint16, block uint64) {
	key := indexKey(priority, block)
	word, _ := p.indexes[how].get(key)
	treePut(&p.indexes[how], key, word|bitOf(block))
}

func (p *priorities) unindex(how readiness, priority uint16, block uint64) {
	key := indexKey(priority, block)
	word := treeEdit(&p.indexes[how], key)
	if *word &^= bitOf(block); *word == 0 {
		treeDelete(&p.indexes[how], key)
	}
}

// search returns the lowest offset of the first priority that has a ready message, from a priority downwards.
func (p *priorities) search(how readiness, from uint16) (offset uint64, priority uint16, ok bool) {
	p.indexes[how].from(indexKey(from, 0), func(key uint64, word *uint64) bool {
		block := key&(1<<indexShift-1)<<wordBits | uint64(bits.TrailingZeros64(*word))
		b, _ := p.blocks.get(block)
		priority, ok = uint16(key>>indexShift)^priorityMax, true
		offset = block<<wordBits | uint64(bits.TrailingZeros64(b.readyWith(how, priority)))
		return false
	})
	return offset, priority, ok
}

// lowestFresh returns the lowest offset from one on that is marked as readyFresh, or math.MaxUint64.
func (p *priorities) lowestFresh(from uint64) uint64 {
	lowest := uint64(math.MaxUint64)
	p.indexes[readyFresh].from(indexKey(anyPriority, from>>wordBits), func(key uint64, word *uint64) bool {
		first := key & (1<<indexShift - 1) << wordBits
		for blocks := *word & wordBetween(first, from>>wordBits, math.MaxUint64); blocks != 0; blocks &= blocks - 1 {
			block := first | uint64(bits.TrailingZeros64(blocks))
			b, _ := p.blocks.get(block)
			if ready := b.ready[readyFresh] & wordBetween(block<<wordBits, from, math.MaxUint64); ready != 0 {
				lowest = block<<wordBits | uint64(bits.TrailingZeros64(ready))
				return false
			}
		}
		return true
	})
	return lowest
}

// highest returns the marked message with the highest priority, and of those the one with the lowest offset. With
// fresh, it considers only messages that were never assigned.
func (p *priorities) highest(fresh bool) (offset uint64, priority uint16, ok bool) {
	offset, priority, ok = p.search(readyFresh, priorityMax)
	if fresh {
		return offset, priority, ok
	}
	again, rival, returned := p.search(readyReturned, priorityMax)
	if returned && (!ok || rival > priority || rival == priority && again < offset) {
		return again, rival, true
	}
	return offset, priority, ok
}

// write adds one value for each block: its key, its low digits and its fresh messages. The high digits follow if
// a message has any.
func (p *priorities) write(add addValue) {
	var value []byte
	p.blocks.from(0, func(key uint64, b *priorityBlock) bool {
		value = varint.Append(varint.Append(value[:0], key), b.digits[:lowPriorityBits]...)
		if value = varint.Append(value, b.ready[readyFresh]); b.hasHighDigits() {
			value = varint.Append(value, b.digits[lowPriorityBits:]...)
		}
		return add(value)
	})
}

func (r *Restorer) priorityBlock(d *decoder) string {
	backlog, key := &r.s.backlog, d.Uint()
	var b priorityBlock
	for i := range lowPriorityBits {
		b.digits[i] = d.Uint()
	}
	b.ready[readyFresh] = d.Uint()
	high := len(d.Rest) > 0
	for i := lowPriorityBits; high && i < priorityBits; i++ {
		b.digits[i] = d.Uint()
	}
	first, all := key<<wordBits, b.prioritized()|b.ready[readyFresh]
	p := &backlog.priorities
	switch last, _ := treeEditLast(&p.blocks); {
	case d.Err != nil:
		return ""
	case high != b.hasHighDigits():
		return "the high digits are empty"
	case !p.empty() && key <= last:
		return outOfOrder
	case all == 0 || key > offsetMax>>wordBits || first+uint64(bits.Len64(all)) > backlog.cursor:
		return "a block is empty or passes the cursor"
	case all&^backlog.present.word(first) != 0:
		return "the message is not present"
	case b.ready[readyFresh]&backlog.skipped.word(first) != 0:
		return "the message is in two states"
	}
	backlog.returned.from(first, func(offset uint64, _ *uint64) bool {
		if offset>>wordBits != key {
			return false
		}
		b.ready[readyReturned] |= bitOf(offset) & b.prioritized()
		return true
	})
	p.addBlock(key, b)
	r.inSkipped += uint64(bits.OnesCount64(b.ready[readyFresh]))
	return ""
}

// addBlock adds a whole block, and indexes it.
func (p *priorities) addBlock(key uint64, b priorityBlock) {
	treePut(&p.blocks, key, b)
	for _, how := range [...]readiness{readyFresh, readyReturned} {
		if b.ready[how] != 0 {
			p.index(how, anyPriority, key)
		}
		for left := b.ready[how]; left != 0; {
			priority := uint16(b.priority(left & -left))
			p.index(how, priority, key)
			left &^= b.readyWith(how, priority)
		}
	}
}

// wordBetween returns a word for the 64 offsets that start at first. It has the bits of those in [from, end).
func wordBetween(first, from, end uint64) uint64 {
	below := func(offset uint64) uint64 { return 1<<(max(offset, first)-first) - 1 }
	return below(end) &^ below(from)
}
