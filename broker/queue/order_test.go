package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func reopened(t *testing.T, s *State) *State {
	t.Helper()
	again, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	return again
}

// The queue has more publish times than it can remember, and merges them.
func TestOldMessagesKeepTheirPlacesAmongScheduledOnes(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	var want []uint64
	for offset := uint64(0); offset < 4*marksMax; offset += 2 {
		publishN(s, 1, Command{Scheduled: true, Delay: 1})
		publishN(s, 1, Command{})
		s.Apply(Command{Kind: Tick, Time: s.Time() + 1}, nil)
		want = append(want, offset+1, offset)
	}
	if got := drainOrder(reopened(t, s)); !slices.Equal(got, want) {
		t.Errorf("the order begins with %v", got[:8])
	}
}

func TestSnapshotWithoutPlacesGetsThem(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	publishN(s, 1, Command{Scheduled: true, Delay: 5})
	publishN(s, 1, Command{})
	s.Apply(Command{Kind: Tick, Time: s.Time() + 5}, nil)
	publishN(s, 1, Command{})
	x := &s.backlog.schedule
	x.behind.clear()
	x.numbers.clear()
	x.arrived = 0
	x.lines[readyFresh].put(0, x.dues.least())
	if got := drainOrder(reopened(t, s)); !slices.Equal(got, []uint64{1, 0, 2}) {
		t.Errorf("the order is %v", got)
	}
}

// Places, PeekInOrder and a restore by ArrivalOf all give the order of the deliveries.
func TestEveryOrderIsThatOfTheDeliveries(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := timed(Policy{})
		tick := func(ms uint64) {
			s.Apply(Command{Kind: Tick, Time: s.Time() + ms, Wall: noon + int64(s.Time()+ms)}, nil)
		}
		tick(0)
		for range rapid.IntRange(1, 40).Draw(t, "messages") {
			delay := rapid.Uint64Range(0, 4).Draw(t, "delay")
			c := Command{Scheduled: delay > 0, Delay: delay}
			if c.Scheduled && rapid.Bool().Draw(t, "time of day") {
				c = Command{Scheduled: true, DueWall: noon + s.Time() + delay}
			}
			publishN(s, 1, c)
			tick(rapid.Uint64Range(0, 2).Draw(t, "ms"))
		}
		tick(30)
		v, end := s.View(), s.Next()
		want := drainOrder(s)

		var peeked []uint64
		n := rapid.IntRange(1, 5).Draw(t, "page")
		for page, c := v.PeekInOrder(Cursor{}, 0, end, n); len(page) > 0; page, c = v.PeekInOrder(c, 0, end, n) {
			for _, m := range page {
				peeked = append(peeked, m.Offset)
			}
		}
		sortedBy := func(key func(offset uint64) []int64) []uint64 {
			return slices.SortedStableFunc(slices.Values(slices.Sorted(slices.Values(want))), func(a, b uint64) int {
				return slices.Compare(key(a), key(b))
			})
		}
		placed := sortedBy(func(offset uint64) []int64 { return v.Place(offset, end) })
		arrivalOf := v.ArrivalOf()
		backedUp := sortedBy(func(offset uint64) []int64 { return []int64{int64(arrivalOf(&v.Peek(offset, 1)[0]))} })
		if !slices.Equal(peeked, want) || !slices.Equal(placed, want) || !slices.Equal(backedUp, want) {
			t.Fatalf("delivered %v, peeked %v, placed %v, backed up %v", want, peeked, placed, backedUp)
		}
	})
}

// The first messages are still waiting just after their time of day.
func TestMessageWhoseTimeHasJustPassedStaysBehind(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3*AssignMax + 1} {
		s := timed(Policy{})
		s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon - 1}, nil)
		for range n {
			publishN(s, 1, Command{Scheduled: true, DueWall: noon})
		}
		s.Apply(Command{Kind: Tick, Time: 1002, Wall: noon + 1}, nil)
		for _, c := range []Command{{DueWall: noon}, {}, {DueWall: noon - 1}, {}, {}} {
			publishN(s, 1, c)
			s = reopened(t, s)
		}
		if got := drainOrder(s); len(got) != n+5 || !slices.IsSorted(got) || s.backlog.schedule.byWall.held != 0 {
			t.Errorf("of %d waiting messages, the order ends with %v", n, got[max(len(got)-8, 0):])
		}
	}
}

// The source's queue time is 5,000 ahead. Each message takes another time to reach the target, and may be due by then.
func TestMovedMessagesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const ahead = 5000
		s := timed(Policy{})
		due := s.Time() + rapid.Uint64Range(1, 300).Draw(t, "first due")
		var dues, got []uint64
		var stalled uint64
		pass := func(ms uint64) {
			s.Apply(Command{Kind: Tick, Time: s.Time() + ms}, nil)
			for _, offset := range drainOrder(s) {
				if s.Time() < dues[offset] {
					t.Fatalf("message %d is early", offset)
				}
				got = append(got, offset)
			}
		}
		for range 20 {
			due += rapid.Uint64Range(0, 20).Draw(t, "gap")
			c := Command{SourceDue: due + ahead, Scheduled: due > s.Time(), Delay: due - min(due, s.Time())}
			stall := rapid.Uint64Range(0, 50).Draw(t, "stall")
			stalled = max(stalled, stall)
			pass(stall)
			dues = append(dues, due)
			c.Kind = Publish
			decoded, err := Decode(c.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			publishN(s, 1, decoded)
			s = restored(t, s.Snapshot(), 100)
		}
		pass(due - min(due, s.Time()) + stalled + 1)
		if len(got) != len(dues) || !slices.IsSorted(got) {
			t.Fatalf("the order is %v", got)
		}
	})
}

func TestOverdueMessagesOfBothKindsArriveInOrder(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	s.Apply(Command{Kind: Tick, Time: 1000, Wall: noon}, nil)
	for ms := uint64(100); ms < 700; ms += 200 {
		publishN(s, 1, Command{Scheduled: true, Delay: ms})
		publishN(s, 1, Command{Scheduled: true, DueWall: noon + ms + 100})
	}
	if n := s.View().Waiting(1, 5); n != 4 {
		t.Errorf("%d messages are waiting", n)
	}
	s.Apply(Command{Kind: Tick, Time: 4000, Wall: noon + 3000}, nil)
	if got := drainOrder(s); len(got) != 6 || !slices.IsSorted(got) {
		t.Errorf("the order is %v", got)
	}
}

// The queue times are equal. The first two messages are late by 700 ms, and the source has the others ready.
func TestStalledMoveHoldsOnlyLaterMessages(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	s.Apply(Command{Kind: Tick, Time: 1000}, nil)
	publishN(s, 1, Command{Scheduled: true, SourceDue: 9000, Delay: 8700})
	publishN(s, 1, Command{SourceDue: 900})
	publishN(s, 1, Command{})
	publishN(s, 1, Command{Scheduled: true, SourceDue: 1100, Delay: 800})
	s.Apply(Command{Kind: Tick, Time: 1500}, nil)
	publishN(s, 1, Command{SourceDue: 1200})
	publishN(s, 1, Command{})
	early := drainOrder(s)
	s.Apply(Command{Kind: Tick, Time: 1800}, nil)
	publishN(s, 1, Command{})
	if late := drainOrder(s); !slices.Equal(early, []uint64{1, 2}) || !slices.Equal(late, []uint64{3, 4, 5, 6}) {
		t.Errorf("the order is %v, and then %v", early, late)
	}
}
