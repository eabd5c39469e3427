package powercut

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Limits make a disk behave like a cloud provider's network volume. The zero value limits nothing.
type Limits struct {
	// Requests is the number of reads and writes a second. Adjacent ones count as one, up to 256 KiB.
	Requests float64
	// Bytes is the number of bytes that are read and written a second.
	Bytes float64
	// Latency is added to each read and write.
	Latency time.Duration
}

const (
	// mergedMax bounds the bytes of adjacent requests that count as one.
	mergedMax = 256 << 10
	// burstTime is for how long an unused allowance is kept.
	burstTime = 100 * time.Millisecond
)

// Limit sets the limits for the requests from now on. Heal does not end them.
func (d *Disk) Limit(l Limits) {
	t := &d.v.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limits = l
}

// throttle delays the requests of a device. It is safe for concurrent use.
type throttle struct {
	mu              sync.Mutex
	limits          Limits
	requests, bytes allowance
	first, end      int64 // of the latest adjacent requests
}

// allowance is the time at which everything that was spent so far is earned.
type allowance struct{ earnedAt time.Time }

// spend takes n from an allowance of perSecond, and returns the time until that is earned.
func (a *allowance) spend(now time.Time, n, perSecond float64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	oldest := now.Add(-burstTime)
	if a.earnedAt.Before(oldest) {
		a.earnedAt = oldest
	}
	a.earnedAt = a.earnedAt.Add(time.Duration(n / perSecond * float64(time.Second)))
	return max(0, a.earnedAt.Sub(now))
}

// delay counts a request that arrives now, and returns how long it takes.
func (t *throttle) delay(now time.Time, off int64, size int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	requests, end := 0.0, off+int64(size)
	if off != t.end || end-t.first > mergedMax {
		t.first, requests = off, 1
	}
	t.end = end
	forRequests := t.requests.spend(now, requests, t.limits.Requests)
	forBytes := t.bytes.spend(now, float64(size), t.limits.Bytes)
	return max(forRequests, forBytes) + t.limits.Latency
}

// wait blocks for the time that a request takes. It asks the kernel, because Go's timers can be a millisecond late.
func (t *throttle) wait(off int64, size int) {
	d := t.delay(time.Now(), off, size)
	if d == 0 {
		return
	}
	left := unix.NsecToTimespec(int64(d))
	for unix.Nanosleep(&left, &left) != nil { // only a signal makes it fail
		continue
	}
}
