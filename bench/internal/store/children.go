package store

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/fuzz/testbed/usage"
)

// Memory is the memory and disk cost of messages and idle groups.
type Memory struct {
	Messages       int     `json:"messages"`
	MessageBytes   int     `json:"message_bytes"`
	HeapPerMessage float64 `json:"heap_bytes_per_message"`
	DiskPerMessage float64 `json:"disk_bytes_per_message"`
	Groups         int     `json:"groups"`
	RSSOne         int64   `json:"rss_one_bytes"`
	RSSMany        int64   `json:"rss_many_bytes"`
	DiskMany       int64   `json:"disk_many_bytes"`
	RSSPerGroup    float64 `json:"rss_bytes_per_group"`
	DiskPerGroup   float64 `json:"disk_bytes_per_group"`
}

// footprint is a child's measurement of its own resources.
type footprint struct {
	RSS      int64 `json:"rss"`
	Heap     int64 `json:"heap"`
	HeapUsed int64 `json:"heap_used"`
	Files    int   `json:"files"`
}

// benchMemory compares one idle group with many, each holding one message, and an empty group with a full one.
func benchMemory(dir string, sz Sizes) (*Memory, error) {
	one, _, err := childFootprint(dir, "idle", 1)
	if err != nil {
		return nil, err
	}
	many, diskMany, err := childFootprint(dir, "idle", sz.IdleGroups)
	if err != nil {
		return nil, err
	}
	heap, disk, err := childFootprint(dir, "heap", sz.HeapMessages, appendBytes)
	if err != nil {
		return nil, err
	}
	m := &Memory{Messages: sz.HeapMessages, MessageBytes: appendBytes, Groups: sz.IdleGroups, DiskMany: diskMany}
	m.RSSOne, m.RSSMany = one.RSS, many.RSS
	m.RSSPerGroup = float64(many.RSS-one.RSS) / float64(sz.IdleGroups)
	m.DiskPerGroup = float64(m.DiskMany) / float64(sz.IdleGroups)
	m.HeapPerMessage = float64(heap.HeapUsed) / float64(sz.HeapMessages)
	m.DiskPerMessage = float64(disk) / float64(sz.HeapMessages)
	return m, nil
}

// childFootprint runs a child in a temporary directory, and returns its usage and the disk space of its files.
func childFootprint(dir, child string, args ...int) (u footprint, disk int64, err error) {
	err = runner.InDir(dir, child, func(dir string) (err error) {
		if u, err = runner.RunChild[footprint](dir, child, args...); err == nil {
			disk, err = runner.Allocated(dir)
		}
		return err
	})
	return u, disk, err
}

// ChildIdle opens n[0] groups, stores one message in each, and waits until they have closed their files.
func ChildIdle(dir string, n []int) (footprint, error) {
	nd, err := openHost(dir, n[0], true)
	if err != nil {
		return footprint{}, err
	}
	if err := nd.fill(1, appendBytes); err != nil {
		return footprint{}, err
	}
	const idleFiles = 32
	for range 600 {
		if u, err := measureSelf(); err != nil || u.Files <= idleFiles {
			return u, err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return footprint{}, errors.New("idle groups still hold descriptors after a minute")
}

// ChildHeap stores n[0] messages of n[1] bytes in one group and reports the growth of the heap.
func ChildHeap(dir string, n []int) (footprint, error) {
	nd, err := openHost(dir, 1, true)
	if err != nil {
		return footprint{}, err
	}
	before, err := measureSelf()
	if err != nil {
		return footprint{}, err
	}
	if err := nd.fill(n[0], n[1]); err != nil {
		return footprint{}, err
	}
	after, err := measureSelf()
	after.HeapUsed = after.Heap - before.Heap
	runtime.KeepAlive(nd)
	return after, err
}

// measureSelf collects garbage, returns free memory to the system and measures this process.
func measureSelf() (footprint, error) {
	debug.FreeOSMemory()
	var ms runtime.MemStats
	runtime.ReadMemStats(&ms)
	p, err := usage.Of(os.Getpid())
	if err != nil {
		return footprint{}, err
	}
	fds, err := os.ReadDir("/proc/self/fd")
	return footprint{RSS: p.RSS, Heap: int64(ms.HeapAlloc), Files: len(fds)}, err
}

// Reopen is how long a store takes to open after its process was killed.
type Reopen struct {
	Groups       int           `json:"groups"`
	Messages     int           `json:"messages"`
	MessageBytes int           `json:"message_bytes"`
	Seconds      report.Sample `json:"seconds"`
}

// benchReopen fills a store, kills its process, and times how long a new process takes to open and replay every group.
// That process is killed too, so that every sample recovers from a kill.
func benchReopen(dir string, sz Sizes) (*Reopen, error) {
	if _, err := runner.RunChild[bool](dir, "fill", sz.ReopenGroups, sz.ReopenMessages, appendBytes); err != nil {
		return nil, err
	}
	var times []float64
	for range sz.Samples {
		seconds, err := runner.RunChild[float64](dir, "reopen", sz.ReopenGroups, sz.ReopenMessages)
		if err != nil {
			return nil, err
		}
		times = append(times, seconds)
	}
	return &Reopen{
		Groups: sz.ReopenGroups, Messages: sz.ReopenMessages, MessageBytes: appendBytes, Seconds: report.Summarize(times),
	}, nil
}

// ChildFill creates n[0] groups and stores n[1] messages of n[2] bytes in each.
func ChildFill(dir string, n []int) (bool, error) {
	nd, err := openHost(dir, n[0], true)
	if err != nil {
		return false, err
	}
	return true, nd.fill(n[1], n[2])
}

// ChildReopen opens n[0] existing groups and checks that each has replayed n[1] messages.
func ChildReopen(dir string, n []int) (seconds float64, err error) {
	began := time.Now()
	nd, err := openHost(dir, n[0], false)
	if err != nil {
		return 0, err
	}
	took := time.Since(began).Seconds()
	for i, c := range nd.counters {
		if got := c.applied.Load(); got != int64(n[1]) {
			return 0, fmt.Errorf("group %d replayed %d of %d messages", i+1, got, n[1])
		}
	}
	return took, nil
}
