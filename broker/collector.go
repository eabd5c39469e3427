package broker

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"weida/internal/host/wait"
)

const (
	// collectorEvery is the interval at which the allocation rate is measured.
	collectorEvery = time.Second
	// collectorBusyBytes is how much a process allocates in one interval when it is under load.
	collectorBusyBytes = 4 << 20
	// collectorExtraBytes is how much further the heap may grow between collections under load.
	collectorExtraBytes = 32 << 20
	// collectorScannedBytes is the memory with pointers beyond which only half counts towards the heap's growth.
	collectorScannedBytes = 32 << 20
	// collectorRestIntervals is after how many intervals without load the extra memory is returned.
	collectorRestIntervals = 2
	// defaultGCPercent is Go's default, and heapMinBytes the heap size below which Go does not collect at that value.
	defaultGCPercent = 100
	heapMinBytes     = 4 << 20
	// minGCPercent is the lowest value that is set.
	minGCPercent = 25
)

// TuneCollector paces Go's garbage collector while the process is under load: between two collections, the heap grows
// by 32 MiB and by up to the size of the memory with pointers. Free memory returns to the operating system when the
// load ends. That affects the whole process, so only a program whose work is to run a node should call it. It does
// nothing if GOGC or GOMEMLIMIT is set.
//
// stop restores the default.
func TuneCollector() (stop func()) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { tuneCollector(done) })
	return sync.OnceFunc(func() {
		close(done)
		running.Wait()
	})
}

func tuneCollector(done <-chan struct{}) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/scan/stack:bytes"},
		{Name: "/gc/scan/total:bytes"},
	}
	var policy collectorPolicy
	wait.Every(done, collectorEvery, func() {
		metrics.Read(samples)
		live := samples[1].Value.Uint64() + samples[2].Value.Uint64()
		percent, release := policy.next(samples[0].Value.Uint64(), live, samples[3].Value.Uint64())
		if percent != 0 {
			debug.SetGCPercent(percent)
		}
		if release {
			debug.FreeOSMemory()
		}
	})
	debug.SetGCPercent(defaultGCPercent)
}

// collectorPolicy chooses the value of GOGC. Under load, the heap may grow by collectorExtraBytes and by the memory
// with pointers. Memory without pointers costs a collection almost no time, and most of a backlog's index has none.
type collectorPolicy struct {
	allocated uint64 // bytes since the start of the process, at the last interval
	live      uint64 // at the last interval
	scanned   uint64 // the part of live that has pointers, or somewhat more
	restLeft  int    // intervals without load until the default applies again; 0 while it does
}

// next is called once in each interval, with the bytes allocated so far, the bytes that the last collection has kept,
// and the bytes with pointers. It returns the new value of GOGC or 0 to keep it, and whether to return free memory.
func (p *collectorPolicy) next(allocated, live, scannable uint64) (percent int, release bool) {
	if live != p.live { // scannable includes the garbage since the last collection, so it is read soon after one
		p.live, p.scanned = live, min(scannable, live)
	}
	busy := allocated-p.allocated >= collectorBusyBytes
	p.allocated = allocated
	if busy {
		p.restLeft = collectorRestIntervals
		growth := max(min(p.scanned, (p.scanned+collectorScannedBytes)/2), heapMinBytes) + collectorExtraBytes
		return max(int(100*growth/max(live, heapMinBytes)), minGCPercent), false
	}
	if p.restLeft == 0 {
		return 0, false
	}
	if p.restLeft--; p.restLeft > 0 {
		return 0, false
	}
	return defaultGCPercent, true
}
