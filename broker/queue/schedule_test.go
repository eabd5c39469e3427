package queue

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

const (
	noon     = 1_800_000_000_000 // a time of day
	doubtful = 1 << 62
)

// drainOrder accepts all messages that can be assigned, and returns their offsets.
func drainOrder(s *State) (offsets []uint64) {
	todo := assigned(s.Apply(Command{Kind: Attach, Subscription: "drain", Session: 9, Limit: 1 << 40}, nil))
	for ; len(todo) > 0; todo = todo[1:] {
		e := todo[0]
		offsets = append(offsets, e.Offset)
		todo = append(todo, assigned(s.Apply(Command{
			Kind: Settle, Subscription: "drain", Session: 9, Offset: e.Offset, Attempt: e.Attempt, Term: 1, Verb: Accept,
		}, nil))...)
	}
	s.Apply(Command{Kind: Unsubscribe, Subscription: "drain"}, nil)
	return offsets
}

// The difference between the two clocks varies from Tick to Tick, and several Ticks are needed.
func TestMessagesWithOneTimeOfDayKeepTheirOrder(t *testing.T) {
	t.Parallel()
	const n = 3 * FireMax
	s := timed(Policy{})
	s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon - 100}, nil)
	publishN(s, n, Command{Scheduled: true, DueWall: noon})
	next, _ := s.NextDeadline()
	s.Apply(Command{Kind: Tick, Time: 1100, Wall: noon}, nil)
	if next != 1100+wallMargin || s.Counts().Ready != 0 {
		t.Fatalf("the deadline is %d, and the counts are %+v", next, s.Counts())
	}
	for i, jitter := range []int64{0, 3, -2} {
		s.Apply(Command{Kind: Tick, Time: 1130 + uint64(i), Wall: noon + 30 + int64(i) + jitter}, nil)
	}
	if got := drainOrder(s); len(got) != n || !slices.IsSorted(got) {
		t.Errorf("%d messages have arrived; in order: %t", len(got), slices.IsSorted(got))
	}
}

// Queue time stands still for an hour. A message that had arrived before the backup keeps its age and its room.
func TestRestoreKeepsTimesOfDay(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	s := timed(Policy{TTL: 5000, MaxLength: 1})
	s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon + doubtful}, nil)
	publishN(s, 1, Command{Scheduled: true, DueWall: noon + hour + 100, Age: 1})
	publishN(s, 1, Command{Scheduled: true, DueWall: noon - 10, Age: 4000})
	s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon + hour/2 + doubtful}, nil)
	publishN(s, 1, Command{Scheduled: true, DueWall: noon - 20, Age: 4500})
	if c := s.Counts(); c.Delayed != 3 {
		t.Fatalf("during the restore: %+v", c)
	}
	s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon + hour}, nil)
	if next, _ := s.NextDeadline(); next != 1100+wallMargin || s.Counts().Ready != 2 {
		t.Fatalf("after the restore, the deadline is %d: %+v", next, s.Counts())
	}
	if _, at := s.nextExpiryByPolicy(); at != 1500 {
		t.Errorf("the first expiry is at %d", at)
	}
	if got := drainOrder(s); !slices.Equal(got, []uint64{2, 1}) {
		t.Errorf("the order is %v", got)
	}
	s.Apply(Command{Kind: Tick, Time: 1050, Wall: noon + 9*hour + doubtful}, nil)
	if got := drainOrder(s); got != nil {
		t.Errorf("a doubted clock has made %v due", got)
	}
	s.Apply(Command{Kind: Tick, Time: 1100 + wallMargin, Wall: noon + 9*hour + doubtful}, nil)
	if got := drainOrder(s); !slices.Equal(got, []uint64{0}) {
		t.Errorf("at the end, %v are due", got)
	}
}

// A consumer has credit for all, but one command assigns only AssignMax.
func TestMessagesThatAreDueTogetherOutliveATimeToLiveOfZero(t *testing.T) {
	t.Parallel()
	const n = 3000
	for ttl, policy := range []Policy{{TTLZero: true}, {}} {
		s := timed(policy)
		publishN(s, n, Command{Scheduled: true, Delay: 5, TTL: uint64(ttl)})
		s.Apply(Command{Kind: Attach, Subscription: "all", Session: 9, Limit: n}, nil)
		for range 30 {
			s.Apply(Command{Kind: Tick, Time: s.Time() + 5}, nil)
		}
		if c := s.Counts(); c.Unsettled != n {
			t.Errorf("with %+v, the counts are %+v", policy, c)
		}
	}
}

func TestMovesTakeMessagesInTheOrderOfTheirArrival(t *testing.T) {
	t.Parallel()
	all := []uint64{0, 1, 2, 3}
	for _, begin := range []Command{
		{Kind: BeginMove, Move: &MoveRequest{Target: 7}, Selection: &Selection{Offsets: all, Term: 1}},
		{Kind: BeginMove, Move: &MoveRequest{Target: 7, Offsets: all}},
	} {
		s := timed(Policy{})
		publishN(s, 1, Command{Scheduled: true, Delay: 900})
		publishN(s, 1, Command{Scheduled: true, Delay: 300})
		publishN(s, 1, Command{})
		s.Apply(Command{Kind: Tick, Time: s.Time() + 900}, nil)
		publishN(s, 1, Command{})
		s.Apply(begin, nil)
		move, _ := s.Move()
		var got []uint64
		for _, m := range move.Messages {
			got = append(got, m.Offset)
		}
		if !slices.Equal(got, []uint64{2, 1, 0, 3}) {
			t.Errorf("the order is %v", got)
		}
	}
}

// The model has no groups, no selections and no times of day. Here they meet schedules: every state survives its
// snapshot, no message is early, and every message that is not removed arrives.
func TestScheduleWithGroupsAndSelections(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := timed(Policy{GroupConcurrency: rapid.Uint64Range(0, 2).Draw(t, "concurrency"), MaxLengthBytes: 1 << 40})
		tick := func(ms uint64) {
			s.Apply(Command{Kind: Tick, Time: s.Time() + ms, Wall: noon + int64(s.Time()+ms)}, nil)
		}
		tick(0)
		var dues []uint64
		drain := func(*rapid.T) {
			for _, offset := range drainOrder(s) {
				if dues[offset] > s.Time() {
					t.Fatalf("message %d is due at %d, and assigned at %d", offset, dues[offset], s.Time())
				}
			}
		}
		selection := func(t *rapid.T) *Selection {
			offsets := rapid.SliceOfDistinct(rapid.Uint64Range(0, s.Next()), rapid.ID).Draw(t, "offsets")
			slices.Sort(offsets)
			return &Selection{Offsets: offsets, Term: 1, Groups: []uint64{0}, SkipGone: true, SkipHeld: true}
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				c := Command{
					Scheduled: rapid.Bool().Draw(t, "scheduled"), Delay: durations.Draw(t, "delay"),
					Group: rapid.Uint64Range(0, 2).Draw(t, "group"), Priority: rapid.Uint8Range(0, 1).Draw(t, "priority"),
					TTL: rapid.Uint64Range(0, 1).Draw(t, "ttl") << 40, Age: durations.Draw(t, "age"),
				}
				dues = append(dues, s.Time()+c.Delay)
				if c.Scheduled && rapid.Bool().Draw(t, "time of day") {
					c.DueWall = noon + s.Time() + c.Delay
					c.Delay = 0
				}
				publishN(s, 1, c)
			},
			"tick":   func(t *rapid.T) { tick(durations.Draw(t, "ms")) },
			"drain":  drain,
			"remove": func(t *rapid.T) { s.Apply(Command{Kind: Remove, Selection: selection(t)}, nil) },
			"move": func(t *rapid.T) {
				s.Apply(Command{Kind: BeginMove, Move: &MoveRequest{Target: 7}, Selection: selection(t)}, nil)
			},
			"end move": func(t *rapid.T) {
				kind := rapid.SampledFrom([]Kind{AbortMove, AbortMove, EndMove, Purge}).Draw(t, "kind")
				s.Apply(Command{Kind: kind, Seq: s.Moving()}, nil)
			},
			"": func(t *rapid.T) {
				again := restored(t, s.Snapshot(), 100)
				if again.ReadyBytes() != s.ReadyBytes() || !bytes.Equal(again.Snapshot(), s.Snapshot()) {
					t.Fatalf("%d bytes are ready, and %d after a snapshot", s.ReadyBytes(), again.ReadyBytes())
				}
			},
		})
		s.Apply(Command{Kind: AbortMove, Seq: s.Moving()}, nil)
		tick(2000)
		drain(t)
		if s.Counts().Present() != 0 || !s.groups.empty() || s.backlog.schedule.arrivals.len != 0 {
			t.Fatalf("something is left: %+v", s.Counts())
		}
	})
}
