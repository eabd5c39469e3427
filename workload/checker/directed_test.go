//go:build full

package checker

import (
	"fmt"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

// script builds a fixed history with one producer and one queue.
type script struct {
	lines []Line
	ref   uint64
}

func (s *script) note(e Event) {
	s.lines = append(s.lines, Line{T: Time(len(s.lines) + 1), Client: "c", Event: e})
}

func sentBy(producer string, seq uint64) Message {
	return Message{producer, seq, 1, DigestOf(fmt.Appendf(nil, "%s/%d", producer, seq))}
}

var scripted = Queue{"q", 7}

// stored publishes message seq of p, which is confirmed at an offset.
func (s *script) stored(seq, offset, term uint64, e wire.Evidence) {
	s.ref++
	s.note(&Publish{Ref: s.ref, Queue: scripted, Message: sentBy("p", seq), Want: Of(e)})
	s.note(&Answer{Ref: s.ref, Outcome: client.OK, Evidence: Of(e), Committed: true, Offset: offset, Term: term})
}

func (s *script) fault(k FaultKind, over bool, nodes ...string) {
	s.ref++
	s.note(&Fault{Ref: s.ref, Fault: k, Nodes: nodes})
	if over {
		s.note(&FaultDone{Ref: s.ref})
	}
}

// audit lists messages of p, each at the offset one below its sequence.
func (s *script) audit(seqs ...uint64) {
	e := &Audit{Queue: scripted}
	for _, seq := range seqs {
		e.Messages = append(e.Messages, Stored{seq - 1, 1, sentBy("p", seq)})
	}
	s.note(e)
}

func (s *script) dump(node string, at DumpAt, seqs ...uint64) {
	s.note(&Dump{Node: node, Group: 7, At: at})
	for _, seq := range seqs {
		s.note(&Entry{
			Node: node, Group: 7, Index: seq, Term: 1, Sum: DigestOf(fmt.Append(nil, seq)),
			Adds: []Stored{{seq - 1, 1, sentBy("p", seq)}},
		})
	}
	s.note(&DumpEnd{Node: node, Group: 7})
}

func (s *script) broken() (list []string) {
	r := checkLines(s.lines, 30)
	for _, x := range rules {
		if x.Rule != Liveness && r.Rules[x.Rule].Broken > 0 {
			list = append(list, string(x.Rule))
		}
	}
	return list
}

// Only a message's evidence and the later faults decide whether it may be lost (nats-server 7564).
func TestWhatFaultsMayCost(t *testing.T) {
	written, flushed := wire.Stored(wire.Written), wire.Stored(wire.Flushed)
	two, twoFlushed := wire.Replicated(2, wire.Written), wire.Replicated(2, wire.Flushed)
	cut := func(s *script) { s.fault(PowerCut, true, "n1") }
	cuts := func(s *script) { s.fault(PowerCut, true, "n1", "n2", "n3") }
	for _, c := range []struct {
		name  string
		e     wire.Evidence
		fault func(*script)
		want  string
	}{
		{"NothingHappened", written, func(*script) {}, "Q2"},
		{"WrittenAfterAKill", written, func(s *script) { s.fault(Kill, true, "n1") }, "Q2"},
		{"WrittenAfterAPowerCut", written, cut, ""},
		{"FlushedAfterAPowerCut", flushed, cut, "Q2"},
		{"FlushedAfterALostDisk", flushed, func(s *script) { s.fault(DiskLost, true, "n1") }, ""},
		{"TwoWrittenAfterOneCut", two, cut, "Q2"},
		{"TwoWrittenAfterAllWereCut", two, cuts, "Q2b"},
		{"TwoWrittenAndTold", two, func(s *script) { cuts(s); s.note(&Lost{scripted, 2, 3}) }, ""},
		{"TwoWrittenAndToldOfOthers", two, func(s *script) { cuts(s); s.note(&Lost{scripted, 0, 2}) }, "Q2b"},
		{"TwoFlushedAfterAllWereCut", twoFlushed, cuts, "Q2"},
		{"TwoFlushedAfterOneDamage", twoFlushed, func(s *script) { s.fault(DiskFault, false, "n2") }, "Q2"},
		{"TwoFlushedAfterDamagesInTurn", twoFlushed, func(s *script) {
			s.fault(DiskFault, true, "n1")
			s.fault(DiskFault, true, "n2")
		}, "Q2"},
		{"TwoFlushedAfterDamagesAtATime", twoFlushed, func(s *script) {
			s.fault(DiskFault, false, "n1")
			s.fault(DiskFault, true, "n2")
			s.note(&Lost{scripted, 2, 3})
		}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &script{}
			s.stored(1, 0, 1, c.e)
			s.stored(2, 1, 1, c.e)
			s.stored(3, 2, 1, c.e)
			c.fault(s)
			s.stored(4, 3, 1, c.e)
			s.audit(1, 2, 4)
			if got := strings.Join(s.broken(), " "); got != c.want {
				t.Errorf("violated %q, want %q\n%s", got, c.want, checkLines(s.lines, -1).Table())
			}
		})
	}
}

// A fault that ended before a message was sent does not excuse its loss. One that is still in progress does.
func TestFaultsOfBefore(t *testing.T) {
	s := &script{}
	s.fault(PowerCut, true, "n1")
	s.stored(1, 0, 1, wire.Stored(wire.Written))
	s.audit()
	if got := s.broken(); len(got) != 1 || got[0] != "Q2" {
		t.Errorf("a cut of before: %v", got)
	}
	s = &script{}
	s.fault(PowerCut, false, "n1")
	s.stored(1, 0, 1, wire.Stored(wire.Written))
	s.audit()
	if got := s.broken(); len(got) != 0 {
		t.Errorf("a cut under way: %v", got)
	}
}

// Losses are classified by their position among the surviving messages.
func TestPartsOfLosses(t *testing.T) {
	for _, c := range []struct {
		there []uint64
		want  map[Part]int
	}{
		{[]uint64{1, 2, 3, 4, 5}, nil},
		{[]uint64{3, 4, 5}, map[Part]int{Prefix: 2}},
		{[]uint64{1, 2, 3}, map[Part]int{Suffix: 2}},
		{[]uint64{1, 5}, map[Part]int{Middle: 3}},
		{[]uint64{2, 4}, map[Part]int{Prefix: 1, Middle: 1, Suffix: 1}},
		{nil, map[Part]int{Whole: 5}},
	} {
		s := &script{}
		for seq := range uint64(5) {
			s.stored(seq+1, seq, 1, wire.Stored(wire.Flushed))
		}
		s.audit(c.there...)
		r := checkLines(s.lines, -1)
		var got map[Part]int
		for _, l := range r.Lost {
			got = l.Parts
		}
		if fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("there are %v: %v, want %v", c.there, got, c.want)
		}
		if lost := 5 - len(c.there); r.Rules[Loss].Broken != lost {
			t.Errorf("%d are lost, and %d said so", lost, r.Rules[Loss].Broken)
		}
	}
}

// After a power cut the disks must hold what was flushed, and after a kill what was written. Later messages are exempt.
func TestEvidenceAgainstDisks(t *testing.T) {
	for _, c := range []struct {
		name string
		e    wire.Evidence
		at   DumpAt
		on   int
		want string
	}{
		{"TwoOfTwo", wire.Replicated(2, wire.Flushed), AtPowerCut, 2, ""},
		{"OneTooMany", wire.Replicated(3, wire.Flushed), AtPowerCut, 2, "Q8b"},
		{"WrittenIsNotAsked", wire.Replicated(3, wire.Written), AtPowerCut, 2, ""},
		{"WrittenAfterAKill", wire.Replicated(3, wire.Written), AtKill, 2, "Q8b"},
		{"AllAfterAKill", wire.Replicated(3, wire.Written), AtKill, 3, ""},
		{"AtAStop", wire.Replicated(3, wire.Flushed), AtStop, 2, "Q8b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &script{}
			s.note(&Change{Ref: 100, Name: "q", Do: Create, Replicas: 3, Durability: "flushed"})
			s.note(&Changed{Ref: 100, Fate: Done, UID: 7})
			s.stored(1, 0, 1, wire.Replicated(2, wire.Flushed))
			s.stored(2, 1, 1, c.e)
			for i := range 3 {
				seqs := []uint64{1}
				if i < c.on {
					seqs = append(seqs, 2)
				}
				s.dump(fmt.Sprint("n", i+1), c.at, seqs...)
			}
			s.stored(3, 2, 1, wire.Replicated(3, wire.Flushed))
			if got := strings.Join(s.broken(), " "); got != c.want {
				t.Errorf("violated %q, want %q", got, c.want)
			}
		})
	}
}

// The stronger evidence of a repeated publish binds only the dumps that follow it.
func TestEvidenceOfARepeat(t *testing.T) {
	for _, c := range []struct {
		name        string
		repeatFirst bool
		on          int
		want        string
	}{
		{"DumpsBeforeTheRepeat", false, 2, ""},
		{"DumpsAfterTheRepeat", true, 2, "Q8b"},
		{"FirstEvidenceStillBinds", false, 1, "Q8b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &script{}
			s.note(&Change{Ref: 100, Name: "q", Do: Create, Replicas: 3, Durability: "flushed"})
			s.note(&Changed{Ref: 100, Fate: Done, UID: 7})
			s.stored(1, 0, 1, wire.Replicated(2, wire.Flushed))
			if c.repeatFirst {
				s.stored(1, 0, 1, wire.Replicated(3, wire.Flushed))
			}
			for i := range 3 {
				var seqs []uint64
				if i < c.on {
					seqs = []uint64{1}
				}
				s.dump(fmt.Sprint("n", i+1), AtPowerCut, seqs...)
			}
			s.stored(1, 0, 1, wire.Replicated(3, wire.Flushed))
			if got := strings.Join(s.broken(), " "); got != c.want {
				t.Errorf("violated %q, want %q", got, c.want)
			}
		})
	}
}

// A snapshot holds the messages that it lists.
func TestEvidenceInSnapshots(t *testing.T) {
	for _, c := range []struct {
		held []Run
		want string
	}{{[]Run{{0, 1}}, ""}, {[]Run{{1, 5}}, "Q8b"}, {nil, "Q8b"}} {
		s := &script{}
		s.stored(1, 0, 1, wire.Stored(wire.Flushed))
		s.note(&Dump{Node: "n1", Group: 7, At: AtStop, Base: 9, Next: 6, Held: c.held})
		s.note(&DumpEnd{Node: "n1", Group: 7, Last: 9, Next: 6})
		if got := strings.Join(s.broken(), " "); got != c.want {
			t.Errorf("%v: violated %q, want %q", c.held, got, c.want)
		}
	}
}

// Results that satisfy every other rule can still be non-linearizable.
func TestNoOrder(t *testing.T) {
	e := wire.Replicated(2, wire.Flushed)
	reversed := func(s *script) {
		for i, p := range []string{"p", "r"} { // one after the other, and stored the other way round
			s.ref++
			s.note(&Publish{Ref: s.ref, Queue: scripted, Message: sentBy(p, 1), Want: Of(e)})
			s.note(&Answer{
				Ref: s.ref, Outcome: client.OK, Evidence: Of(e), Committed: true, Offset: uint64(1 - i), Term: 1,
			})
		}
	}
	deleted := func(s *script) {
		s.stored(1, 0, 1, e)
		s.note(&Change{Ref: 100, Name: "q", Do: Delete})
		s.note(&Changed{Ref: 100, Fate: Done, UID: 7})
		s.stored(2, 1, 1, e)
	}
	beside := func(s *script) { // the deletion may have come after it
		s.note(&Change{Ref: 100, Name: "q", Do: Delete})
		s.stored(1, 0, 1, e)
		s.note(&Changed{Ref: 100, Fate: Done, UID: 7})
	}
	hole := func(s *script) { s.stored(1, 1, 1, e) }
	perhaps := func(s *script) { // what has no answer fills the hole
		s.note(&Publish{Ref: 100, Queue: scripted, Message: sentBy("r", 1), Want: Of(e)})
		s.stored(1, 1, 1, e)
	}
	for name, c := range map[string]struct {
		do   func(*script)
		want string
	}{
		"Reversed": {reversed, "Q12"}, "AfterDeletion": {deleted, "Q12"}, "BesideDeletion": {beside, ""},
		"Hole": {hole, "Q12"}, "Perhaps": {perhaps, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := &script{}
			c.do(s)
			if got := strings.Join(s.broken(), " "); got != c.want {
				t.Errorf("violated %q, want %q", got, c.want)
			}
		})
	}
}

// An outcome must agree with its evidence in both directions.
func TestBelowRequestWithEnoughEvidence(t *testing.T) {
	s := &script{}
	s.stored(1, 0, 1, wire.Replicated(2, wire.Flushed))
	s.lines[1].Event.(*Answer).Outcome = client.BelowRequest
	if got := strings.Join(s.broken(), " "); got != string(Held) {
		t.Errorf("violated %q, want %q", got, Held)
	}
}

// A confirmed settle makes a message durable even if its publish was never confirmed: a power cut cannot move it.
func TestSettledMessageDoesNotMove(t *testing.T) {
	for _, settleFirst := range []bool{true, false} {
		s := &script{}
		s.note(&Change{Ref: 100, Name: "q", Do: Create, Replicas: 1, Durability: "flushed"})
		s.note(&Changed{Ref: 100, Fate: Done, UID: 7})
		s.note(&Publish{Ref: 101, Queue: scripted, Message: sentBy("p", 1)})
		s.note(&Deliver{Queue: scripted, Stored: Stored{0, 1, sentBy("p", 1)}, Attempt: 1})
		s.note(&Settle{102, scripted, 0, 1, 1, Accept})
		if settleFirst {
			s.note(&Settled{Ref: 102, Fate: Done})
		}
		s.fault(PowerCut, true, "n1")
		s.note(&Deliver{Queue: scripted, Stored: Stored{0, 2, sentBy("p", 1)}, Attempt: 1})
		if !settleFirst {
			s.note(&Settled{Ref: 102, Fate: Done})
		}
		if len(s.broken()) == 0 {
			t.Errorf("settle confirmed first: %v: no violation", settleFirst)
		}
	}
}

// Each round of dumps is counted by itself: a disk that is dumped twice is not two replicas.
func TestRoundsOfDumps(t *testing.T) {
	s, c := &script{}, New(Options{})
	s.stored(1, 0, 1, wire.Replicated(2, wire.Flushed))
	for round := range 2 {
		s.dump("n1", AtPowerCut, 1)
		s.dump("n2", AtPowerCut)
		for i := c.Counted().Events; i < len(s.lines); i++ {
			c.Add(&s.lines[i])
		}
		if c.CheckDisks(); c.Broken() != round+1 {
			t.Errorf("%d violations after round %d", c.Broken(), round+1)
		}
	}
}
