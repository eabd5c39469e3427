package base

import "testing"

// A buffer has the requested length and wastes at most a fifth, whatever was freed before.
func TestBufferSizes(t *testing.T) {
	for power := 1; power <= 4<<20; power *= 2 {
		for _, n := range []int{power - 1, power, power + 1, power + power/4, power + power/4 + 1, 2*power - power/4} {
			b := NewBuffer(n)
			if len(b) != n || cap(b) > n+n/4 || pooled(n) && !Reusable(b) {
				t.Fatalf("for %d bytes: length %d, capacity %d, reusable %v", n, len(b), cap(b), Reusable(b))
			}
			if Reusable(b) {
				FreeBuffer(b)
			}
		}
	}
	if Reusable(make([]byte, 5000)) {
		t.Error("a buffer between two classes counts as reusable")
	}
}
