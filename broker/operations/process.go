package operations

import (
	"errors"
	"runtime"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"weida/broker/api/status"
	"weida/fsync"
	"weida/internal/lists"
)

// process returns what the node's process uses, or the zero value if the system does not tell.
func (o *Node) process() status.Process {
	self, err := procfs.Self()
	if err != nil {
		return status.Process{}
	}
	stat, statErr := self.Stat()
	open, openErr := self.FileDescriptorsLen()
	limit, limitErr := fsync.DescriptorLimit()
	if errors.Join(statErr, openErr, limitErr) != nil {
		return status.Process{}
	}
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	return status.Process{
		UptimeSeconds: time.Since(o.started).Seconds(), ResidentBytes: stat.ResidentMemory(), Descriptors: open,
		DescriptorLimit: limit, ID: self.PID, Processors: runtime.GOMAXPROCS(0), Goroutines: runtime.NumGoroutine(),
		Runnable: runnable[0].Value.Uint64(),
	}
}

// countSockets returns how many sockets the process has open, or 0 if the system does not tell. It makes a system call
// for each descriptor.
func countSockets() int {
	self, err := procfs.Self()
	if err != nil {
		return 0
	}
	targets, err := self.FileDescriptorTargets()
	if err != nil {
		return 0
	}
	return lists.Count(targets, func(target string) bool { return strings.HasPrefix(target, "socket:") })
}
