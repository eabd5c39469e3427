package label

import (
	"bytes"
	"testing"
)

// A body has the requested length and depends only on its label. From MinLength on it starts with the label.
func TestBody(t *testing.T) {
	for _, n := range []int{0, 1, MinLength - 1, MinLength, 300, 5000, 200 << 10} {
		l := Label{Run: 7, Queue: "q", UID: 3, Producer: "-", Seq: 4, Message: 5, Length: n}
		b := l.Body()
		if len(b) != n || !bytes.Equal(b, l.Body()) {
			t.Errorf("length %d: got %d bytes, or two different bodies", n, len(b))
		}
		labelled := bytes.HasPrefix(b, []byte("crash 7 queue q uid 3 producer - seq 4 message 5 "))
		if labelled != (n >= MinLength) {
			t.Errorf("length %d: labelled is %v", n, labelled)
		}
		if l.UID++; labelled && bytes.Equal(b, l.Body()) {
			t.Errorf("length %d: two queues get the same body", n)
		}
	}
}
