//go:build full

package checker

import (
	"slices"
	"testing"
	"time"

	"weida/broker/wire"
)

// After a power cut, a queue with one replica may reuse delivered offsets in a higher term. Without a cut, or within
// one term, first deliveries must ascend.
func TestOffsetsAreGivenAgain(t *testing.T) {
	for _, c := range []struct {
		cut  bool
		term uint64
		good bool
	}{{true, 2, true}, {false, 2, false}, {true, 1, false}} {
		s := &script{}
		s.ref++
		s.note(&Change{Ref: s.ref, Name: scripted.Name, Do: Apply, Replicas: 1, Durability: "flushed"})
		s.note(&Changed{Ref: s.ref, Fate: Done, UID: scripted.UID})
		s.stored(1, 6, c.term, wire.Stored(wire.Flushed))
		first := s.lines[len(s.lines)-1]
		s.lines = s.lines[:len(s.lines)-1]
		s.ref++
		s.note(&Publish{Ref: s.ref, Queue: scripted, Message: sentBy("p", 2), Want: Of(wire.Stored(wire.Flushed))})
		s.note(&Deliver{Queue: scripted, Session: "s", Attempt: 1, Stored: Stored{8, 1, sentBy("p", 2)}})
		if c.cut {
			s.fault(PowerCut, true, "n1")
		}
		s.note(first.Event)
		s.note(&Deliver{Queue: scripted, Session: "s", Attempt: 1, Stored: Stored{6, c.term, sentBy("p", 1)}})
		if got := !slices.Contains(s.broken(), string(DeliveryOrder)); got != c.good {
			t.Errorf("cut %v, term %d: in order is %v", c.cut, c.term, got)
		}
	}
}

// A single replica can keep a message and lose its first delivery, which it then makes again.
func TestFirstDeliveryIsUndone(t *testing.T) {
	for _, cut := range []bool{false, true} {
		s := &script{}
		s.note(&Change{Ref: 1, Name: scripted.Name, Do: Apply, Replicas: 1, Durability: "written"})
		s.note(&Changed{Ref: 1, Fate: Done, UID: scripted.UID})
		deliver := func(seq uint64) {
			s.note(&Deliver{Queue: scripted, Session: "s", Attempt: 1, Stored: Stored{seq, 1, sentBy("p", seq)}})
		}
		for _, seq := range []uint64{1, 2} {
			s.note(&Publish{Ref: 100 + seq, Queue: scripted, Message: sentBy("p", seq)})
			deliver(seq)
		}
		if cut {
			s.fault(PowerCut, true, "n1")
		}
		deliver(1)
		if good := !slices.Contains(s.broken(), string(DeliveryOrder)); good != cut {
			t.Errorf("cut %v: in order is %v", cut, good)
		}
	}
}

// Only a withdrawal after a message was sent excuses its late first delivery.
func TestWithdrawnMessagesComeLate(t *testing.T) {
	for withdrawn, good := range map[Time]bool{0: false, 1: false, 1 << 60: true} {
		s := &script{}
		for seq := range uint64(2) {
			s.note(&Publish{Ref: 100 + seq, Queue: scripted, Message: sentBy("p", seq+1)})
		}
		for _, seq := range []uint64{2, 1} {
			stored := Stored{seq, 1, sentBy("p", seq)}
			s.note(&Deliver{Queue: scripted, Session: "s", Attempt: 1, Stored: stored, Withdrawn: withdrawn})
		}
		if got := !slices.Contains(s.broken(), string(DeliveryOrder)); got != good {
			t.Errorf("withdrawn at %d: in order is %v", withdrawn, got)
		}
	}
}

// A delay excuses the late first delivery of a message.
func TestDelayedMessagesComeLate(t *testing.T) {
	for delayed, good := range map[uint64]bool{0: false, 1: true} {
		s := &script{}
		for _, seq := range []uint64{1, 2} {
			p := &Publish{Ref: 100 + seq, Queue: scripted, Message: sentBy("p", seq)}
			if seq == delayed {
				p.Delay = time.Second
			}
			s.note(p)
		}
		for _, seq := range []uint64{2, 1} {
			s.note(&Deliver{Queue: scripted, Session: "s", Attempt: 1, Stored: Stored{seq - 1, 1, sentBy("p", seq)}})
		}
		if broken := s.broken(); (len(broken) == 0) != good {
			t.Errorf("with a delay of message %d, the broken rules are %q", delayed, broken)
		}
	}
}

// A power cut may undo a committed entry of a single replica. Without a cut, or with several replicas, it must stay.
func TestEntriesAreGivenAgain(t *testing.T) {
	for _, c := range []struct {
		replicas int
		cut      bool
		good     bool
	}{{1, true, true}, {1, false, false}, {3, true, false}} {
		s := &script{}
		s.ref++
		s.note(&Change{Ref: s.ref, Name: scripted.Name, Do: Apply, Replicas: c.replicas, Durability: "flushed"})
		s.note(&Changed{Ref: s.ref, Fate: Done, UID: scripted.UID})
		dump := func(term uint64, at DumpAt) {
			s.note(&Dump{Node: "n1", Group: scripted.UID, At: at})
			s.note(&Entry{Node: "n1", Group: scripted.UID, Index: 1, Term: term, Sum: DigestOf([]byte{byte(term)})})
			s.note(&DumpEnd{Node: "n1", Group: scripted.UID, Last: 1, Commit: 1})
		}
		dump(1, AtKill)
		if c.cut {
			s.fault(PowerCut, true, "n1")
		}
		dump(2, AtPowerCut)
		if got := !slices.Contains(s.broken(), string(Agreement)); got != c.good {
			t.Errorf("%d replicas, cut %v: replicas agree is %v", c.replicas, c.cut, got)
		}
	}
}

// A single-replica queue has two replicas while it moves, so a message confirmed by both may end up on one disk.
// Without a move it must be on two.
func TestMovedQueueHasFewerDisks(t *testing.T) {
	for _, moves := range []bool{true, false} {
		s := &script{}
		apply := func(ref uint64) {
			s.note(&Change{Ref: ref, Name: scripted.Name, Do: Apply, Replicas: 1, Durability: "flushed"})
		}
		done := func(ref uint64) { s.note(&Changed{Ref: ref, Fate: Done, UID: scripted.UID}) }
		apply(100)
		done(100)
		if moves {
			apply(101)
		}
		s.stored(1, 0, 1, wire.Replicated(2, wire.Flushed))
		if moves {
			done(101)
		}
		s.dump("n1", AtStop, 1)
		s.dump("n2", AtStop)
		if got := slices.Contains(s.broken(), string(Held)); got == moves {
			t.Errorf("it moves: %v; two disks are missed: %v", moves, got)
		}
	}
}
