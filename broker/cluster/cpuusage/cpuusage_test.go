package cpuusage

import (
	"testing"

	"weida/broker/cluster/cgroup"
)

func TestTheTightestOfNestedQuotasCounts(t *testing.T) {
	var q quotas
	read := func(own, pod, node cgroup.Throttling) (periods, throttled int64) {
		return q.read(func() map[string]cgroup.Throttling {
			return map[string]cgroup.Throttling{"own": own, "pod": pod, "node": node}
		})
	}
	of := func(throttled, periods int64) cgroup.Throttling {
		return cgroup.Throttling{Periods: periods, ThrottledPeriods: throttled}
	}
	periods, throttled := read(of(0, 10), of(900, 1000), of(0, 5000))
	for _, step := range []struct{ own, pod, node, want cgroup.Throttling }{
		{of(91, 107), of(900, 1097), of(3, 5970), of(91, 97)},
		{of(91, 107), of(940, 1147), of(3, 6470), of(40, 50)}, // the own quota was removed
	} {
		p, n := read(step.own, step.pod, step.node)
		if got := of(n-throttled, p-periods); got != step.want {
			t.Errorf("got %+v, want %+v", got, step.want)
		}
		periods, throttled = p, n
	}
}
