package client

import (
	"testing"
	"time"
)

// One unanswered message does not stop the later ones of an exchange's producer, but their number is limited.
func TestGrowingWindow(t *testing.T) {
	const size = 4
	w := newWindow(size, 1<<20, 1)
	w.grows = true
	send := func(seq uint64) {
		t.Helper()
		if !w.makeSpace(seq, 1) {
			t.Fatalf("no space for sequence %d", seq)
		}
		w.add(seq, time.Time{}, []byte{byte(seq)}, nil)
		if head, _ := w.head(); head != seq {
			t.Fatalf("the next message to write is %d, want %d", head, seq)
		}
		w.pop()
	}
	answer := func(seq uint64) { w.release(seq); w.trim() }
	send(1)
	for seq := uint64(2); seq < 1000; seq++ {
		send(seq)
		answer(seq)
	}
	for seq := uint64(1000); w.count < size; seq++ {
		send(seq)
	}
	if w.makeSpace(w.next, 1) {
		t.Error("a full window has space")
	}
	for _, seq := range []uint64{1, 1000, 1001, 1002} {
		if u := w.get(seq); u == nil || u.body[0] != byte(seq) {
			t.Fatalf("the window has lost sequence %d", seq)
		}
		answer(seq)
	}
	for range 20 {
		seq := w.next
		send(seq)
		answer(seq)
	}
	if len(w.slots) > 4*size {
		t.Errorf("the window keeps %d slots", len(w.slots))
	}
}

// A window begins small, and takes as many messages as its limit allows.
func TestWindowGetsSlotsAsItFills(t *testing.T) {
	const size = 100
	w := newWindow(size, 1<<20, 7)
	if len(w.slots) > slotsFirst {
		t.Errorf("an idle window has %d slots", len(w.slots))
	}
	for w.makeSpace(w.next, 1) {
		w.add(w.next, time.Time{}, []byte{byte(w.next)}, nil)
	}
	if w.count != size {
		t.Errorf("the window takes %d messages", w.count)
	}
	for want := uint64(7); want < w.next; want++ {
		if seq, u := w.head(); seq != want || u.body[0] != byte(want) {
			t.Fatalf("the next message to write is %d, want %d", seq, want)
		}
		w.pop()
	}
}
