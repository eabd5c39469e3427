package queue

import "math/bits"

// bitSet is a set of small numbers. The zero value is empty.
type bitSet []uint64

func (s *bitSet) add(n int) {
	for len(*s) <= n>>wordBits {
		*s = append(*s, 0)
	}
	(*s)[n>>wordBits] |= bitOf(uint64(n))
}

func (s *bitSet) remove(n int) {
	if n>>wordBits < len(*s) {
		(*s)[n>>wordBits] &^= bitOf(uint64(n))
	}
}

// nextMissing returns the lowest number from n on that is not in the set.
func (s *bitSet) nextMissing(n int) int {
	for ; n>>wordBits < len(*s); n = (n>>wordBits + 1) << wordBits {
		if missing := ^(*s)[n>>wordBits] &^ (bitOf(uint64(n)) - 1); missing != 0 {
			return n>>wordBits<<wordBits | bits.TrailingZeros64(missing)
		}
	}
	return n
}
