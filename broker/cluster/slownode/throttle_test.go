package slownode

import (
	"testing"
	"time"

	"weida/broker/cluster/cgroup"
)

func TestThrottling(t *testing.T) {
	const ms = time.Millisecond
	var limits throttle
	var sum cgroup.Throttling
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		name      string
		throttled int64 // of ten periods
		waited    time.Duration
		want      bool
	}{
		{"the counts from before the start", 10, time.Hour, false},
		{"20 ms of each 100 ms", 10, 800 * ms, true},
		{"a limit that is just reached", 10, 100 * ms, false},
		{"one burst on many processors", 1, 900 * ms, false},
		{"no throttling", 0, 0, false},
	} {
		sum.Periods += 10
		sum.ThrottledPeriods += c.throttled
		sum.Time += c.waited
		now = now.Add(time.Second)
		if got := limits.update(map[string]cgroup.Throttling{"cpu.stat": sum}, now); got != c.want {
			t.Errorf("%s: paused is %t", c.name, got)
		}
	}
}
