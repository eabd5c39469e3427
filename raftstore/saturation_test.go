package raftstore

import (
	"testing"
	"time"

	"weida/fsync"
)

func TestSaturation(t *testing.T) {
	var s saturation
	var rounds fsync.Histogram
	var tick int64
	for _, c := range []struct {
		name      string
		perSecond uint64
		each      time.Duration
		want      time.Duration
	}{
		{"short rounds without a pause", 500, 2 * time.Millisecond, 0},
		{"long rounds with pauses", 2, 200 * time.Millisecond, 0},
		{"long rounds without a pause", 5, 200 * time.Millisecond, 200 * time.Millisecond},
		{"idle", 0, 0, 0},
	} {
		for range saturationPolls + 1 {
			tick += ticksPerSecond
			rounds.Count += c.perSecond
			rounds.Sum += c.perSecond * uint64(c.each)
			s.add(tick, &rounds)
			s.add(tick+1, &rounds) // an early poll
		}
		if s.round != c.want {
			t.Errorf("%s: a round of %v, want %v", c.name, s.round, c.want)
		}
	}
}
