package label

import "testing"

// TestLabels: a body carries its label, and a changed body has none.
func TestLabels(t *testing.T) {
	for _, n := range []int{MinLength, 300, 5000, 200 << 10} {
		l := Label{Run: 7, Queue: "q", UID: 3, Producer: "-", Seq: 4, Message: 5, Length: n}
		b := l.Body()
		if got := Read(b); got == nil || *got != l || len(b) != n {
			t.Errorf("length %d: %+v of %d bytes", n, got, len(b))
		}
		for _, i := range []int{n / 2, n - 1} {
			b[i] ^= 1
			if i >= MinLength && Read(b) != nil {
				t.Errorf("length %d: byte %d is changed, but the label is valid", n, i)
			}
			b[i] ^= 1
		}
		if Read(b[:n-1]) != nil {
			t.Errorf("length %d: one byte is missing, but the label is valid", n)
		}
	}
	for n := range MinLength {
		if b := (Label{Length: n}).Body(); len(b) != n || Read(b) != nil {
			t.Errorf("length %d: %d bytes, with a label", n, len(b))
		}
	}
}
