package raftstore

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Each group is due once, in the first call of expire that reaches its latest deadline.
func TestTimerList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	l, groups := timerList{slots: map[int64][]*groupHandle{}}, make([]groupHandle, 20)
	want := map[*groupHandle]int64{}
	for now := int64(0); now < 5000; {
		for range rng.IntN(8) {
			m, at := &groups[rng.IntN(len(groups))], max(now-2+rng.Int64N(12), 0)
			if rng.IntN(5) == 0 {
				at = 0
			}
			l.set(m, at)
			want[m] = at
		}
		now += 1 + rng.Int64N(3)
		due := l.expire(now, nil)
		for m, at := range want {
			i := slices.Index(due, m)
			if (i >= 0) != (at != 0 && at <= now) {
				t.Fatalf("tick %d: a group with the deadline %d is at %d among the due ones", now, at, i)
			}
			if i >= 0 {
				due, want[m] = slices.Delete(due, i, i+1), 0
			}
		}
		if len(due) > 0 {
			t.Fatalf("tick %d: %d groups are due twice", now, len(due))
		}
	}
	for i := range groups {
		l.set(&groups[i], 0)
	}
	if l.any() {
		t.Errorf("slots are left: %v", l.slots)
	}
}
