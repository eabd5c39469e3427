package queue

import (
	"bytes"
	"slices"
	"testing"
)

func TestLossesSurviveSnapshots(t *testing.T) {
	t.Parallel()
	for _, extended := range []bool{false, true} {
		s := &State{extended: extended}
		if v := s.Snapshot()[0]; v == snapshotVersionLosses {
			t.Fatalf("a state without an event has version %d", v)
		}
		var all []Loss
		for n := uint64(1); n <= LossesMax+2; n++ {
			s.Apply(Command{Kind: Publish, Body: Ref{Term: n, Seq: 1}, Length: 1}, nil)
			view, before := s.View(), s.Snapshot()
			all = append(all, Loss{FromOffset: n, Term: n + 1})
			s.RecordLoss(n + 1)
			if !bytes.Equal(view.s.Snapshot(), before) {
				t.Fatalf("event %d changed an earlier view", n)
			}
			var r Restorer
			for piece := range slices.Chunk(s.Snapshot(), 1) {
				if err := r.Write(piece); err != nil {
					t.Fatal(err)
				}
			}
			restored, err := r.Finish()
			if err != nil {
				t.Fatal(err)
			}
			count, latest := restored.Losses()
			if count != n || !slices.Equal(latest, all[max(len(all)-LossesMax, 0):]) ||
				!bytes.Equal(restored.Snapshot(), s.Snapshot()) {
				t.Fatalf("after %d events: %d, %v", n, count, latest)
			}
		}
	}
}

func TestInvalidLossesAreRefused(t *testing.T) {
	t.Parallel()
	empty := new(State).Snapshot()
	if _, err := Restore(slices.Concat([]byte{5, 1, 0, 1}, empty)); err != nil {
		t.Fatal(err)
	}
	for name, prefix := range map[string][]byte{
		"no event":       {5, 0},
		"term 0":         {5, 1, 0, 0},
		"equal terms":    {5, 2, 0, 7, 0, 7},
		"beyond the end": {5, 1, 1, 7},
		"two lists":      {5, 1, 0, 7, 5, 1, 0, 8},
	} {
		if _, err := Restore(slices.Concat(prefix, empty)); err == nil {
			t.Errorf("%s: restored", name)
		}
	}
	if _, err := Restore([]byte{5, 1, 0, 7}); err == nil {
		t.Error("events without a state were restored")
	}
}

func TestAcknowledgeLoss(t *testing.T) {
	t.Parallel()
	s := new(State)
	acknowledge := func(term, want uint64) {
		t.Helper()
		s.Apply(Command{Kind: AcknowledgeLoss, Term: term}, nil)
		restored, err := Restore(s.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		if s = restored; s.AcknowledgedLosses() != want {
			t.Fatalf("up to term %d: %d events are acknowledged, want %d", term, s.AcknowledgedLosses(), want)
		}
	}
	acknowledge(1000, 0) // it does not reach into the future
	s.RecordLoss(10)
	s.RecordLoss(20)
	acknowledge(9, 0)
	acknowledge(19, 1)
	acknowledge(20, 2)
	acknowledge(10, 2)
	for n := range uint64(LossesMax + 1) {
		s.RecordLoss(30 + n)
	}
	acknowledge(20, 2)
	acknowledge(31, 4) // and the event of term 30, which is no longer remembered
	if count, latest := s.Losses(); count != LossesMax+3 || len(latest) != LossesMax {
		t.Errorf("%d events remain, and %d in detail", count, len(latest))
	}
	s.losses.acknowledged = s.losses.count + 1
	if _, err := Restore(s.Snapshot()); err == nil {
		t.Error("more acknowledged events than events were restored")
	}
}
