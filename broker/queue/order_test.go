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
	s.backlog.schedule.behind.clear()
	if got := drainOrder(reopened(t, s)); !slices.Equal(got, []uint64{1, 0, 2}) {
		t.Errorf("the order is %v", got)
	}
}

// Places, PeekInOrder and a restore by Interleaved all give the order of the deliveries.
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
			publishN(s, 1, Command{Scheduled: delay > 0, Delay: delay})
			tick(rapid.Uint64Range(0, 2).Draw(t, "ms"))
		}
		tick(5)
		v, end := s.View(), s.Next()
		want := drainOrder(s)

		var peeked []uint64
		n := rapid.IntRange(1, 5).Draw(t, "page")
		for page, c := v.PeekInOrder(Cursor{}, 0, end, n); len(page) > 0; page, c = v.PeekInOrder(c, 0, end, n) {
			for _, m := range page {
				peeked = append(peeked, m.Offset)
			}
		}
		sortedBy := func(key func(offset uint64) [2]int64) []uint64 {
			return slices.SortedStableFunc(slices.Values(slices.Sorted(slices.Values(want))), func(a, b uint64) int {
				first, second := key(a), key(b)
				return slices.Compare(first[:], second[:])
			})
		}
		placed := sortedBy(func(offset uint64) [2]int64 { return v.Place(offset, end) })
		interleaved := v.Interleaved(end)
		backedUp := sortedBy(func(offset uint64) [2]int64 {
			m := &v.Peek(offset, 1)[0]
			if at, ok := interleaved(m); ok {
				return [2]int64{1, at}
			} else if m.Scheduled != nil {
				return [2]int64{2, *m.Scheduled}
			}
			return [2]int64{}
		})
		if !slices.Equal(peeked, want) || !slices.Equal(placed, want) || !slices.Equal(backedUp, want) {
			t.Fatalf("delivered %v, peeked %v, placed %v, backed up %v", want, peeked, placed, backedUp)
		}
	})
}
