package slownode

import (
	"time"

	"weida/broker/cluster/cgroup"
)

// throttle follows the CPU limits of the process's control groups. Timers alone miss such a limit: a sleep that ends
// late ends at the start of a period, so the next ones fall into step with the periods.
type throttle struct {
	last map[string]cgroup.Throttling
	at   time.Time
}

// readThrottling looks the groups up each time, because a process can be moved to another.
func readThrottling() map[string]cgroup.Throttling {
	return cgroup.CPUThrottling(cgroup.Root, cgroup.Own())
}

// update takes new counts, and reports whether a group has waited for pausedPercent of the time since the last ones.
// That must hold for its periods too, because the waits of many processors add up to more than the time that passed.
func (t *throttle) update(counts map[string]cgroup.Throttling, now time.Time) (paused bool) {
	for group, c := range counts {
		was, known := t.last[group]
		paused = paused || known && 100*(c.Time-was.Time) >= pausedPercent*now.Sub(t.at) &&
			100*(c.ThrottledPeriods-was.ThrottledPeriods) >= pausedPercent*(c.Periods-was.Periods)
	}
	t.last, t.at = counts, now
	return paused
}
