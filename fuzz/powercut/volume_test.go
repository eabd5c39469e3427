//go:build full

package powercut

import (
	"testing"
	"time"
)

func TestThrottle(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		limits       Limits
		size, stride int
		want         time.Duration // for the last of 128 requests that arrive together
	}{
		"no limit":  {Limits{}, 4096, 8192, 0},
		"latency":   {Limits{Latency: time.Millisecond}, 4096, 8192, time.Millisecond},
		"scattered": {Limits{Requests: 128}, 4096, 8192, time.Second - burstTime},
		"adjacent":  {Limits{Requests: 4}, mergedMax / 32, mergedMax / 32, time.Second - burstTime},
		"bytes":     {Limits{Requests: 1000, Bytes: 128 << 12}, 4096, 8192, time.Second - burstTime},
	} {
		v := throttle{limits: c.limits}
		var got time.Duration
		for i := range 128 {
			got = v.delay(now, int64((1+i)*c.stride), c.size)
		}
		if got != c.want {
			t.Errorf("%s: the last request takes %v, want %v", name, got, c.want)
		}
		got = v.delay(now.Add(2*time.Second), 0, c.size)
		if got > c.limits.Latency && name != "adjacent" {
			t.Errorf("%s: a request after a pause takes %v", name, got)
		}
	}
}
