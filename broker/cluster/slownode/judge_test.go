package slownode

import (
	"testing"
	"time"
)

type lossy = map[uint64]int

func TestSigns(t *testing.T) {
	for name, c := range map[string]struct {
		own, second, third Report
		want               Sign
	}{
		"it pauses alone":        {own: Report{Paused: 6}, second: Report{Paused: 1}, want: Pauses},
		"it pauses now and then": {own: Report{Paused: 5}},
		"all are loaded":         {own: Report{Paused: 10}, second: Report{Paused: 4}, third: Report{Paused: 2}},
		"it loses what it sends": {own: Report{Lossy: lossy{2: 9, 3: 6}}, want: PacketLoss},
		"it loses what it gets":  {second: Report{Lossy: lossy{1: 9}}, third: Report{Lossy: lossy{1: 9}}, want: PacketLoss},
		"one link loses":         {own: Report{Lossy: lossy{2: 9}}, second: Report{Lossy: lossy{1: 9}}},
		"the network loses":      {own: Report{Lossy: lossy{2: 9, 3: 9}}, second: Report{Lossy: lossy{3: 4}}},
	} {
		if got := compare(1, map[uint64]Report{1: c.own, 2: c.second, 3: c.third}).sign(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if got := compare(1, map[uint64]Report{1: {Paused: 10}}).sign(); got != "" {
		t.Errorf("a node without peers is slow: %q", got)
	}
}

func TestQuietTimeDoublesAfterARelapse(t *testing.T) {
	j, now := judge{self: 1}, time.Unix(1e9, 0)
	slowFor := func() time.Duration {
		began := now
		for sign := j.update(map[uint64]Report{1: {Paused: 10}, 2: {}}, now); sign != ""; {
			now = now.Add(time.Second)
			sign = j.update(map[uint64]Report{1: {}}, now)
		}
		return now.Sub(began)
	}
	for _, want := range []time.Duration{30 * time.Second, time.Minute, 2 * time.Minute} {
		if got := slowFor(); got != want {
			t.Fatalf("slow for %v, want %v", got, want)
		}
	}
	now = now.Add(time.Hour)
	if got := slowFor(); got != 30*time.Second {
		t.Errorf("slow for %v after a sound hour", got)
	}
}
