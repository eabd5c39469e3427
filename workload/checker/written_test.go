//go:build full

package checker

import (
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

// jumped is the term of a queue after a data-loss event.
const jumped = 100_001

func (s *script) apply(replicas int, durability string) {
	s.ref++
	s.note(&Change{Ref: s.ref, Name: scripted.Name, Do: Apply, Replicas: replicas, Durability: durability})
	s.note(&Changed{Ref: s.ref, Fate: Done, UID: scripted.UID})
}

// cut cuts the power of some nodes, which then recover.
func (s *script) cut(nodes ...string) {
	s.fault(PowerCut, true, nodes...)
	s.note(&Recovered{})
}

func (s *script) blackout() { s.cut("n1", "n2", "n3") }

func (s *script) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(s.broken(), " "); got != want {
		t.Errorf("violated %q, want %q\n%s", got, want, checkLines(s.lines, -1).Table())
	}
}

// A written queue loses the message at offset 1. That is legal only if its evidence was not flushed, a majority lost
// power at once, and an event covers it. The checker must decide the same whether or not the offset is used again.
func TestLossOfAWrittenQueue(t *testing.T) {
	t.Parallel()
	two, three := wire.Replicated(2, wire.Written), wire.Replicated(3, wire.Written)
	event := &DataLoss{scripted, 1, jumped}
	for _, c := range []struct {
		name     string
		replicas int
		e        wire.Evidence
		faults   func(*script)
		event    *DataLoss
		want     string // without reuse of the offset
	}{
		{"Reported", 3, two, (*script).blackout, event, ""},
		{"Silent", 3, two, (*script).blackout, nil, "Q2b"},
		{"OffsetTooHigh", 3, two, (*script).blackout, &DataLoss{scripted, 2, jumped}, "Q2b"},
		{"OffsetTooLow", 3, two, (*script).blackout, &DataLoss{scripted, 0, jumped}, "Q2c"},
		{"EarlierEvent", 3, two, (*script).blackout, &DataLoss{scripted, 0, 1}, "Q2b"},
		{"Flushed", 3, wire.Replicated(2, wire.Flushed), (*script).blackout, event, "Q2"},
		{"Killed", 3, two, func(s *script) { s.fault(Kill, true, "n1", "n2", "n3") }, event, "Q2 Q2c"},
		{"OneCut", 3, two, func(s *script) { s.cut("n1") }, nil, "Q2"},
		{"OneCutAndOneCounted", 3, wire.Stored(wire.Written), func(s *script) { s.cut("n1") }, nil, "Q2"},
		{"CutsInTurn", 3, two, func(s *script) { s.cut("n1"); s.cut("n2"); s.cut("n3") }, event, "Q2 Q2c"},
		{"CutDuringRecovery", 3, two, func(s *script) { s.fault(PowerCut, true, "n1"); s.cut("n2") }, event, ""},
		{"OneHolderKeptPower", 3, three, func(s *script) { s.cut("n1", "n2") }, event, "Q2"},
		{"TwoOfFive", 5, three, func(s *script) { s.cut("n1", "n2"); s.cut("n3") }, event, "Q2 Q2c"},
		{"ThreeOfFive", 5, three, (*script).blackout, event, ""},
		{"OwnerReports", 1, wire.Stored(wire.Written), func(s *script) { s.cut("n1") }, event, ""},
		{"OwnerIsSilent", 1, wire.Stored(wire.Written), func(s *script) { s.cut("n1") }, nil, "Q2b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, reused := range []bool{false, true} {
				s := &script{}
				s.apply(c.replicas, "written")
				s.stored(1, 0, 1, c.e)
				s.stored(2, 1, 1, c.e)
				c.faults(s)
				audit := &Audit{Queue: scripted, Messages: []Stored{{0, 1, sentBy("p", 1)}}}
				if reused {
					s.stored(3, 1, jumped, c.e)
					audit.Messages = append(audit.Messages, Stored{1, jumped, sentBy("p", 3)})
				}
				if c.event != nil { // a rig reads it after the clients have gone on
					s.note(c.event)
				}
				s.note(audit)
				got := strings.Join(s.broken(), " ")
				// The reuse of an offset that must not be lost violates further rules.
				if further := reused && strings.Fields(c.want + " -")[0] == string(Loss); got != c.want &&
					(!further || !strings.HasPrefix(got, c.want+" ")) {
					t.Errorf("offset reused: %v: violated %q, want %q", reused, got, c.want)
				}
			}
		})
	}
}

// A blackout may undo a confirmed settle and the delivery before it, if an event reports that.
func TestSettleOfAWrittenQueue(t *testing.T) {
	t.Parallel()
	event := &DataLoss{scripted, 1, jumped}
	for _, c := range []struct {
		name          string
		before, after func(*script)
		want          string
	}{
		{"Reported", func(*script) {}, func(s *script) { s.blackout(); s.note(event) }, ""},
		{"Silent", func(*script) {}, (*script).blackout, "Q2b"},
		{"EarlierEvent", func(s *script) { s.blackout(); s.note(event) }, func(s *script) {
			s.blackout()
			s.note(event)
		}, "Q2b"},
		{"OneCut", (*script).blackout, func(s *script) { s.cut("n1") }, "Q5b Q6c Q7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &script{}
			s.apply(3, "written")
			s.stored(1, 0, 1, wire.Replicated(2, wire.Written))
			c.before(s)
			d := &Deliver{Queue: scripted, Session: "s", Stored: Stored{0, 1, sentBy("p", 1)}, Attempt: 1, Sole: true}
			s.note(d)
			s.note(&Settle{100, scripted, 0, 1, 1, Accept})
			s.note(&Settled{Ref: 100, Fate: Done})
			c.after(s)
			s.note(d)
			s.note(&Settle{101, scripted, 0, 1, 1, Accept})
			s.note(&Settled{Ref: 101, Fate: Done})
			s.expect(t, c.want)
		})
	}
}

// A loss needs an event even if no audit misses the message: a resend stored it again, or a consumer had accepted it.
func TestHiddenLossOfAWrittenQueue(t *testing.T) {
	t.Parallel()
	two := wire.Replicated(2, wire.Written)
	for name, story := range map[string]func(*script){
		"Resent":          func(s *script) { s.stored(1, 0, 1, two); s.blackout(); s.stored(1, 0, jumped, two) },
		"ResentElsewhere": func(s *script) { s.stored(1, 1, 1, two); s.blackout(); s.stored(1, 0, jumped, two) },
		"Accepted": func(s *script) {
			s.stored(1, 0, 1, two)
			s.note(&Deliver{Queue: scripted, Stored: Stored{0, 1, sentBy("p", 1)}, Attempt: 1})
			s.note(&Settle{100, scripted, 0, 1, 1, Accept})
			s.note(&Settled{Ref: 100, Fate: Done})
			s.blackout()
			s.stored(2, 0, jumped, two)
		},
		"LateAnswer": func(s *script) {
			s.note(&Publish{Ref: 100, Queue: scripted, Message: sentBy("r", 1), Want: Of(two)})
			s.blackout()
			s.stored(1, 0, jumped, two)
			s.note(&Answer{Ref: 100, Outcome: client.OK, Evidence: Of(two), Committed: true, Term: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &script{}
			s.apply(3, "written")
			story(s)
			s.expect(t, "Q2b")
			s.note(&DataLoss{scripted, 0, jumped})
			s.expect(t, "")
		})
	}
}

// A queue that was always flushed has no reason for an event. One that is being changed to written has.
func TestEventNeedsAWrittenQueue(t *testing.T) {
	t.Parallel()
	for durability, want := range map[string]string{"flushed": "Q2c", "written": ""} {
		s := &script{}
		s.apply(3, "flushed")
		s.note(&Change{Ref: 100, Name: scripted.Name, Do: Apply, Replicas: 3, Durability: durability})
		s.blackout()
		s.note(&DataLoss{scripted, 0, jumped})
		s.expect(t, want)
	}
}
