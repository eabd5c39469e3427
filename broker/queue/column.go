package queue

import (
	"math"
	"math/bits"
	"slices"
)

// column maps offsets to numbers, and finds the lowest number. It is a copy-on-write trie with 64 children per node, in
// which every node knows the lowest value below it. An entry costs about 9 bytes if its neighbours have entries too.
// The zero value is empty.
//
// One column thus gives both the deadline of a message and the earliest of all. A heap with an index by offset would
// cost several times as much, and a snapshot would have to copy it.
type column struct {
	root   *columnNode
	shift  uint   // the root chooses its child by the six bits from this one on
	prefix uint64 // the higher bits, which all keys share
	len    int
	gen    uint64 // nodes of a lower generation belong to frozen copies, too
}

const columnBits = 6

// columnNode has a value or a child for each bit of used, in order. It is never empty.
type columnNode struct {
	gen, used, least uint64
	vals             []uint64 // of a leaf
	kids             []*columnNode
}

// place returns the bit of a key in used, and its index in vals or kids.
func (n *columnNode) place(k uint64, shift uint) (bit uint64, i int) {
	bit = 1 << (k >> shift & 63)
	return bit, bits.OnesCount64(n.used & (bit - 1))
}

// freeze returns a copy that never changes.
func (c *column) freeze() column {
	frozen := *c
	c.gen++
	return frozen
}

func (c *column) clear() { c.root, c.len = nil, 0 }

func (c *column) own(n *columnNode) *columnNode {
	if n.gen == c.gen {
		return n
	}
	return &columnNode{c.gen, n.used, n.least, slices.Clone(n.vals), slices.Clone(n.kids)}
}

func (c *column) covers(k uint64) bool { return k>>c.shift>>columnBits == c.prefix }

func (c *column) get(k uint64) (uint64, bool) {
	if c.root == nil || !c.covers(k) {
		return 0, false
	}
	for n, shift := c.root, c.shift; ; shift -= columnBits {
		bit, i := n.place(k, shift)
		switch {
		case n.used&bit == 0:
			return 0, false
		case shift == 0:
			return n.vals[i], true
		}
		n = n.kids[i]
	}
}

func (c *column) has(k uint64) bool {
	_, ok := c.get(k)
	return ok
}

// put sets the value of k.
func (c *column) put(k, v uint64) {
	c.take(k)
	if c.root == nil {
		c.root, c.shift, c.prefix = &columnNode{gen: c.gen, least: v}, 0, k>>columnBits
	}
	for !c.covers(k) {
		c.root = &columnNode{gen: c.gen, used: 1 << (c.prefix & 63), least: c.root.least, kids: []*columnNode{c.root}}
		c.shift, c.prefix = c.shift+columnBits, c.prefix>>columnBits
	}
	c.len++
	c.root = c.own(c.root)
	for n, shift := c.root, c.shift; ; shift -= columnBits {
		bit, i := n.place(k, shift)
		isNew := n.used&bit == 0
		n.used, n.least = n.used|bit, min(n.least, v)
		switch {
		case shift == 0:
			n.vals = slices.Insert(n.vals, i, v)
			return
		case isNew:
			n.kids = slices.Insert(n.kids, i, &columnNode{gen: c.gen, least: v})
		default:
			n.kids[i] = c.own(n.kids[i])
		}
		n = n.kids[i]
	}
}

// take removes k and returns its value.
func (c *column) take(k uint64) (uint64, bool) {
	v, ok := c.get(k)
	if !ok {
		return 0, false
	}
	if c.len--; c.len == 0 {
		c.root = nil
		return v, true
	}
	c.root = c.without(c.root, c.shift, k, v)
	for len(c.root.kids) == 1 {
		c.prefix = c.prefix<<columnBits | uint64(bits.TrailingZeros64(c.root.used))
		c.root, c.shift = c.root.kids[0], c.shift-columnBits
	}
	return v, true
}

// without removes k, whose value is v, from below n. It returns the node that replaces n, or nil if nothing is left.
func (c *column) without(n *columnNode, shift uint, k, v uint64) *columnNode {
	n = c.own(n)
	bit, i := n.place(k, shift)
	if shift == 0 {
		n.used, n.vals = n.used&^bit, slices.Delete(n.vals, i, i+1)
		if cap(n.vals) >= 16 && len(n.vals) <= cap(n.vals)/4 {
			n.vals = slices.Clone(n.vals)
		}
	} else if n.kids[i] = c.without(n.kids[i], shift-columnBits, k, v); n.kids[i] == nil {
		n.used, n.kids = n.used&^bit, slices.Delete(n.kids, i, i+1)
	}
	if n.used == 0 {
		return nil
	}
	if v == n.least {
		n.least = math.MaxUint64
		for _, x := range n.vals {
			n.least = min(n.least, x)
		}
		for _, kid := range n.kids {
			n.least = min(n.least, kid.least)
		}
	}
	return n
}

// least returns the lowest value, or math.MaxUint64 if there is none.
func (c *column) least() uint64 {
	if c.root == nil {
		return math.MaxUint64
	}
	return c.root.least
}

// leastKey returns the lowest key that has the lowest value. The column must not be empty.
func (c *column) leastKey() uint64 {
	for n, k := c.root, c.prefix; ; {
		i, used := 0, n.used
		for n.kids == nil && n.vals[i] != n.least || n.kids != nil && n.kids[i].least != n.least {
			i, used = i+1, used&(used-1)
		}
		k = k<<columnBits | uint64(bits.TrailingZeros64(used))
		if n.kids == nil {
			return k
		}
		n = n.kids[i]
	}
}

// first returns the lowest key.
func (c *column) first() (key uint64, ok bool) {
	c.all(func(k, _ uint64) bool {
		key, ok = k, true
		return false
	})
	return key, ok
}

// firstFrom returns the lowest key from one on, or math.MaxUint64.
func (c *column) firstFrom(from uint64) uint64 {
	first := uint64(math.MaxUint64)
	c.from(from, func(k, _ uint64) bool {
		first = k
		return false
	})
	return first
}

// all yields the keys and values in order of key, until yield returns false. yield must not change the column.
func (c *column) all(yield func(k, v uint64) bool) {
	if c.root != nil {
		c.root.all(c.prefix, yield)
	}
}

// from is all for the keys from first on.
func (c *column) from(first uint64, yield func(k, v uint64) bool) {
	if c.root != nil {
		c.root.from(c.prefix, c.shift, first, yield)
	}
}

func (n *columnNode) from(prefix uint64, shift uint, first uint64, yield func(k, v uint64) bool) bool {
	for i, used := 0, n.used; used != 0; i, used = i+1, used&(used-1) {
		switch k := prefix<<columnBits | uint64(bits.TrailingZeros64(used)); {
		case k < first>>shift:
		case n.kids == nil && !yield(k, n.vals[i]), n.kids != nil && !n.kids[i].from(k, shift-columnBits, first, yield):
			return false
		}
	}
	return true
}

func (n *columnNode) all(prefix uint64, yield func(k, v uint64) bool) bool {
	for i, used := 0, n.used; used != 0; i, used = i+1, used&(used-1) {
		k := prefix<<columnBits | uint64(bits.TrailingZeros64(used))
		if n.kids == nil && !yield(k, n.vals[i]) || n.kids != nil && !n.kids[i].all(k, yield) {
			return false
		}
	}
	return true
}
