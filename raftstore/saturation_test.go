package raftstore

import (
	"testing"
	"time"

	"weida/fsync"
)

func TestSaturation(t *testing.T) {
	var s saturation
	var stats fsync.Stats
	var tick int64
	for _, c := range []struct {
		name      string
		perSecond uint64
		each      time.Duration
		want      time.Duration
		busy      bool
	}{
		{"short rounds without a pause", 500, 2 * time.Millisecond, 0, true},
		{"long rounds with pauses", 2, 200 * time.Millisecond, 0, false},
		{"long rounds without a pause", 5, 200 * time.Millisecond, 200 * time.Millisecond, true},
		{"idle", 0, 0, 0, false},
	} {
		for range saturationPolls + 2 {
			tick += ticksPerSecond
			stats.Marks += c.perSecond
			stats.RoundTime.Count += c.perSecond
			stats.RoundTime.Sum += c.perSecond * uint64(c.each)
			s.add(tick, &stats)
			s.add(tick+1, &stats) // an early poll
		}
		if s.round != c.want || s.busy != c.busy {
			t.Errorf("%s: a round of %v and busy %t, want %v and %t", c.name, s.round, s.busy, c.want, c.busy)
		}
	}
}
