package server

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"weida/broker/cluster/cgroup"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// memoryLimitEvery is the interval at which the limit is read. It can change while the node runs.
const memoryLimitEvery = 10 * time.Second

// lowerLimit returns the lower of two limits, of which 0 is none.
func lowerLimit(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// machineMemory returns the bytes of the machine's memory, or 0 if the system does not tell.
func machineMemory() uint64 {
	var kib uint64
	text, _ := os.ReadFile("/proc/meminfo") // after an error, the scan fails too
	if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kib); err != nil {
		return 0
	}
	return kib << 10
}

// ownMemoryLimit returns the memory limit of this process's control group, or 0 if there is none.
func ownMemoryLimit() uint64 {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return 0
	}
	return cgroup.MemoryLimit(cgroup.Root, string(groups))
}

// followMemoryLimit keeps the soft memory limit of Go's runtime below the limit that read returns, until stop is
// called. It does nothing if GOMEMLIMIT is set.
//
// broker.TuneCollector changes only GOGC. The runtime collects at the lower of the two heap goals, so the limit wins.
func followMemoryLimit(log *slog.Logger, read func() uint64, every time.Duration) (stop func()) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	var current uint64
	update := func() {
		if limit := read(); limit != current {
			current = limit
			setMemoryLimit(log, limit)
		}
	}
	update()
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { wait.Every(done, every, update) })
	return func() {
		close(done)
		running.Wait()
		debug.SetMemoryLimit(math.MaxInt64)
	}
}

// setMemoryLimit applies the limit of the node file or the control group, in bytes. 0 means none.
func setMemoryLimit(log *slog.Logger, limit uint64) {
	if limit == 0 {
		debug.SetMemoryLimit(math.MaxInt64)
		log.Info("memory limit removed")
		return
	}
	soft := memory.RuntimeLimit(int64(limit))
	debug.SetMemoryLimit(soft)
	log.Info("memory limit set", "limit_bytes", limit, "runtime_bytes", soft)
}
