// Package cpuusage reads how much processor time this process and its cores use.
package cpuusage

import (
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"weida/broker/api/status"
	"weida/broker/cluster/cgroup"
	"weida/fsync"
)

var processStart = time.Now()

// Read returns the present counts. Outside Linux, it leaves Cores and all counts at zero.
func Read() status.CPUUsage {
	u := status.CPUUsage{Seconds: time.Since(processStart).Seconds(), Machine: fsync.KernelID()}
	if runtime.GOOS != "linux" {
		return u
	}
	if err := readCores(&u); err != nil {
		return status.CPUUsage{Seconds: u.Seconds, Machine: u.Machine}
	}
	u.Periods, u.ThrottledPeriods = ownQuotas.read(func() map[string]cgroup.Throttling {
		return cgroup.CPUThrottling(cgroup.Root, cgroup.Own())
	})
	return u
}

// quotas counts the periods of nested CPU quotas as those of one. Between two readings, only the quota counts that was
// used up most often. A sum would hide it among the periods of the others.
type quotas struct {
	mu                 sync.Mutex
	last               map[string]cgroup.Throttling
	periods, throttled int64
}

var ownQuotas quotas

func (q *quotas) read(groups func() map[string]cgroup.Throttling) (periods, throttled int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := groups()
	for group, t := range now {
		t.Periods -= q.last[group].Periods
		t.ThrottledPeriods -= q.last[group].ThrottledPeriods
		if t.Periods > 0 && t.ThrottledPeriods*periods >= throttled*t.Periods {
			periods = t.Periods
			throttled = t.ThrottledPeriods
		}
	}
	q.last = now
	q.periods += periods
	q.throttled += throttled
	return q.periods, q.throttled
}

func readCores(u *status.CPUUsage) error {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return err
	}
	machine, err := proc.Stat()
	if err != nil {
		return err
	}
	self, err := proc.Self()
	if err != nil {
		return err
	}
	own, err := self.Stat()
	if err != nil {
		return err
	}
	allowed, err := self.NewStatus()
	u.ProcessSeconds = own.CPUTime()
	for _, number := range allowed.CpusAllowedList {
		if core, online := machine.CPU[int64(number)]; online {
			u.Cores++
			u.IdleSeconds += core.Idle + core.Iowait
		}
	}
	return err
}
