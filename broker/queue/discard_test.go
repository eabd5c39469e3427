package queue

import (
	"slices"
	"testing"
)

// Discard removes a message whether it is ready, under delivery or requeued, and leaves a state that a log can produce.
func TestDiscard(t *testing.T) {
	s := new(State)
	s.Apply(Command{Kind: Register, Producer: "p"}, nil)
	for seq := uint64(1); seq <= 6; seq++ {
		s.Apply(Command{Kind: PublishFrom, Slot: 1, Seq: seq, Low: 1, Body: Ref{Term: 2, Seq: seq}, Length: 5}, nil)
	}
	s.Apply(Command{Kind: Attach, Subscription: "s", Session: 1, Limit: 3}, nil)
	s.Apply(Command{Kind: Settle, Subscription: "s", Session: 1, Offset: 1, Attempt: 1, Term: 2, Verb: Release}, nil)

	freed := s.Discard(func(r Ref, _ *Large) bool { return r.Seq <= 2 || r.Seq == 5 }, nil)
	want := []Effect{{Kind: Freed, Ref: Ref{2, 1}, Count: 2}, {Kind: Freed, Ref: Ref{2, 5}, Count: 1}}
	if !slices.Equal(freed, want) {
		t.Errorf("freed %+v, want %+v", freed, want)
	}
	var r Restorer
	s.View().Pieces(func(b []byte) bool { return r.Write(b) == nil })
	s, err := r.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if c := s.Counts(); c.In != 6 || c.Purged != 3 || c.Unsettled != 1 || c.Ready != 2 {
		t.Errorf("counts %+v", c)
	}
	var offsets []uint64
	for _, e := range s.Apply(Command{Kind: Attach, Subscription: "s", Session: 2, Limit: 10}, nil) {
		if e.Kind == Assigned {
			offsets = append(offsets, e.Offset)
		}
	}
	if !slices.Equal(offsets, []uint64{2, 3, 5}) {
		t.Errorf("delivered the offsets %v", offsets)
	}
}
