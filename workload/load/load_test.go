package load

import (
	"testing"
	"testing/synctest"
	"time"
)

// The counter rises by one in a second, and stops at 200.
func TestCountWaitsWhileTheCounterRises(t *testing.T) {
	for least, want := range map[int64]time.Duration{150: 150 * time.Second, 201: 200*time.Second + timeout} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			counter := func() int64 { return min(200, int64(time.Since(began).Seconds())) }
			r, err := countUntil(t.Context(), time.Second, nil, least, counter)
			if r.Messages != min(least, 200) || r.Took.Truncate(time.Second) != want || (err == nil) != (least <= 200) {
				t.Errorf("at least %d: %d messages in %v: %v", least, r.Messages, r.Took, err)
			}
		})
	}
}
