package cluster

import "testing"

// Whichever bit of the joined file flips, and wherever it is cut, it gives the stored replica id or none. With another
// id the node would vote as another replica. One flipped bit is repaired.
func TestJoinedFileOneBit(t *testing.T) {
	const id = 2
	whole := encodeNumber(id)
	if got, repair := decodeNumber(whole); got != id || repair {
		t.Fatalf("%d, to be repaired: %v", got, repair)
	}
	for bit := range 8 * len(whole) {
		b := append([]byte(nil), whole...)
		b[bit/8] ^= 1 << (bit % 8)
		if got, repair := decodeNumber(b); got != id || !repair {
			t.Errorf("bit %d is another one: %d, to be repaired: %v", bit, got, repair)
		}
	}
	for n := range whole {
		if got, repair := decodeNumber(whole[:n]); got != 0 && (got != id || !repair) {
			t.Errorf("%d bytes are left: %d, to be repaired: %v", n, got, repair)
		}
	}
}
