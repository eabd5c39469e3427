package queue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"weida/broker/control/feature"
	routed "weida/broker/wire/copies"
)

func offsetsOf(s *State, keep func(Message) bool) (offsets []uint64) {
	for _, m := range s.View().Peek(0, 1<<20) {
		if keep(m) {
			offsets = append(offsets, m.Offset)
		}
	}
	return offsets
}

func isReadyMessage(m Message) bool { return !m.Open && m.Dead == 0 && m.Due == 0 && !m.Moving }

func reloaded(t *testing.T, s *State) *State {
	t.Helper()
	again, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	return again
}

func TestMaxLengthDropsTheOldestReadyMessages(t *testing.T) {
	s := timed(Policy{MaxLength: 2})
	s.Apply(Command{Kind: Attach, Subscription: "s", Session: 1, Limit: 1}, nil)
	publishN(s, 5, Command{})
	publishN(s, 1, Command{Delay: 10})
	s = reloaded(t, s)
	if got := offsetsOf(s, func(Message) bool { return true }); !slices.Equal(got, []uint64{0, 3, 4, 5}) {
		t.Errorf("the queue has %v, want the delivered one, the two newest and the delayed one", got)
	}
	if c := s.Counts(); c.Dropped != 2 || c.In != c.Present()+c.Removed() {
		t.Errorf("the counts are %+v", c)
	}
}

func TestDroppedMessagesAreDeadLetters(t *testing.T) {
	s := timed(Policy{MaxLength: 1, DeadLetter: true})
	publishN(s, 3, Command{})
	s.Apply(Command{Kind: BeginMove, Move: &MoveRequest{Target: 9, Dead: true, Offsets: []uint64{0}}}, nil)
	dead := offsetsOf(reloaded(t, s), func(m Message) bool { return m.Dead == DeadMaxLength && m.Attempt == 0 })
	if !slices.Equal(dead, []uint64{0, 1}) || s.Counts().Dropped != 0 {
		t.Errorf("the dead letters are %v, and the counts %+v", dead, s.Counts())
	}
}

func TestLowerMaxLengthDropsInSteps(t *testing.T) {
	s := timed(Policy{})
	publishN(s, 2*FireMax+10, Command{})
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{MaxLength: 5}}, nil)
	ticks := 0
	for at, due := s.NextDeadline(); due; at, due = s.NextDeadline() {
		s.Apply(Command{Kind: Tick, Time: at}, nil)
		ticks++
	}
	if ready := s.Counts().Ready; ticks != 2 || ready != 5 {
		t.Errorf("%d messages are ready after %d ticks", ready, ticks)
	}
}

// The size of the ready messages follows every way into and out of that state, and a restored queue drops the same.
func TestMaxLengthBytesCountsOnlyReadyBodies(t *testing.T) {
	const most = 400
	rng := rand.New(rand.NewPCG(1, 2))
	s := timed(Policy{MaxLengthBytes: most, DeadLetter: true, BackoffInitial: 3})
	var open []Effect
	for i := range uint64(3000) {
		c := Command{Kind: Publish, Body: Ref{1, i + 1}, Length: 10 + rng.Int64N(90), HeaderBytes: 10}
		switch n := rng.IntN(20); {
		case n < 2:
			c.Priority = uint8(rng.IntN(256))
		case n < 4:
			c.Delay, c.TTL = 1+rng.Uint64N(5), 1+rng.Uint64N(9)
		case n < 6:
			c = Command{Kind: Tick, Time: s.Time() + 2}
		case n < 8:
			c = Command{Kind: Attach, Subscription: "s", Session: i + 1, Limit: rng.Uint64N(4), Token: i + 1}
		case n < 11 && len(open) > 0:
			e := open[len(open)-1]
			verb := []Verb{Accept, Release, Reject, Withdraw}[rng.IntN(4)]
			c = Command{Kind: Settle, Subscription: "s", Session: e.Session, Offset: e.Offset, Attempt: e.Attempt, Term: 1}
			c.Verb, open = verb, open[:len(open)-1]
		case i%200 == 199:
			c = Command{Kind: Purge}
		}
		other := reloaded(t, s)
		open = append(open, assigned(s.Apply(c, nil))...)
		other.Apply(c, nil)
		var sum uint64
		ready := offsetsOf(s, func(m Message) bool {
			if isReadyMessage(m) {
				sum += m.Length - uint64(m.HeaderBytes)
			}
			return isReadyMessage(m)
		})
		if sum > most || sum != s.countReadyBytes() || !slices.Equal(ready, offsetsOf(other, isReadyMessage)) {
			t.Fatalf("after %+v, the ready messages %v have %d bytes, and count as %d; a restored queue has %v", c, ready, sum,
				s.countReadyBytes(), offsetsOf(other, isReadyMessage))
		}
	}
}

// A restore may fill a queue beyond its bounds. A replica that starts from a snapshot must not drop those messages.
func TestSurplusSurvivesASnapshot(t *testing.T) {
	for _, policy := range []Policy{{MaxLength: 2}, {MaxLengthBytes: 200}} {
		s := timed(policy)
		publishN(s, 5, Command{InOrder: true, Age: 1})
		again := reloaded(t, s)
		if again.surplus != s.surplus {
			t.Errorf("%+v: the surplus %+v became %+v", policy, s.surplus, again.surplus)
		}
		publishN(again, 1, Command{})
		if got := offsetsOf(again, isReadyMessage); !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) {
			t.Errorf("%+v: the queue has %v, want the new message in place of only the oldest", policy, got)
		}
	}
}

// Only a message that has died for a maximum length since the upgrade may be dropped for lack of a binding.
func TestUnroutableDropsOnlyNewMaxLengthLetters(t *testing.T) {
	s := timed(Policy{MaxLength: 1, DeadLetter: true})
	publishN(s, 2, Command{})
	s.Apply(Command{Kind: Tick, Time: s.Time(), OrdersDeaths: true}, nil)
	publishN(s, 2, Command{})
	publishN(s, 1, Command{Dead: DeadExpired})
	drop, err := Decode((&Command{
		Kind: EndDead, Unroutable: true, Move: &MoveRequest{Offsets: []uint64{0, 1, 2, 3, 4}},
	}).Append(nil))
	if err != nil || drop.ClusterVersion() != feature.UnroutableDrops {
		t.Fatalf("the command needs version %d; %v", drop.ClusterVersion(), err)
	}
	for keep, want := range map[bool][]uint64{false: {0, 3, 4}, true: {0, 1, 2, 3, 4}} {
		q := reloaded(t, s)
		q.Apply(Command{Kind: SetPolicy, Policy: &Policy{MaxLength: 1, DeadLetter: true, KeepUnroutable: keep}}, nil)
		q.Apply(drop, nil)
		got, c := offsetsOf(reloaded(t, q), func(Message) bool { return true }), q.Counts()
		if !slices.Equal(got, want) || c.Dropped != uint64(5-len(want)) || c.DeadLettered != 0 {
			t.Errorf("with KeepUnroutable %t, the queue has %v and counts %+v", keep, got, c)
		}
	}
}

// Each producer sends its sequence twice, with a snapshot in between.
func TestRejectedPublishIsDeadLetteredOnce(t *testing.T) {
	for id, want := range map[string]struct {
		first, second EffectKind
		dead          uint64
	}{
		routed.SenderID([32]byte{1}, "shop"): {Refused, Refused, 1},
		MoverID(7):                           {Published, Duplicate, 1},
		"other":                              {Refused, Refused, 0},
	} {
		s := timed(Policy{MaxLengthZero: true, RejectPublishDLX: true, DeadLetter: true})
		slot := s.Apply(Command{Kind: Register, Producer: id}, nil)[0].Slot
		first := s.Apply(Command{Kind: PublishFrom, Slot: slot, Seq: 1, Low: 1, Body: Ref{1, 1}}, nil)[0]
		s = reloaded(t, s)
		second := s.Apply(Command{Kind: PublishFrom, Slot: slot, Seq: 1, Low: 1, Body: Ref{2, 1}}, nil)[0]
		if c := s.Counts(); first.Kind != want.first || second.Kind != want.second || c.Dead != want.dead || c.In != c.Dead {
			t.Errorf("%s gets %+v and %+v, and the counts are %+v", id, first, second, c)
		}
	}
}
