package peer

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// manualClock is a clock that the test advances.
type manualClock struct {
	mu     sync.Mutex
	armed  *sync.Cond
	now    time.Time
	timers []*handTimer
	asked  []time.Duration // all that were ever armed
}

type handTimer struct {
	at time.Time
	f  func()
}

func newManualClock() *manualClock {
	c := &manualClock{now: time.Unix(1000, 0)}
	c.armed = sync.NewCond(&c.mu)
	return c
}

func (c *manualClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *manualClock) AfterFunc(d time.Duration, f func()) func() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &handTimer{c.now.Add(d), f}
	c.timers = append(c.timers, t)
	c.asked = append(c.asked, d)
	c.armed.Broadcast()
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.Index(c.timers, t)
		if i >= 0 {
			c.timers = slices.Delete(c.timers, i, i+1)
		}
		return i >= 0
	}
}

// pass advances the clock and fires the timers that are due.
func (c *manualClock) pass(d time.Duration) {
	c.mu.Lock()
	c.now = c.now.Add(d)
	var due []*handTimer
	c.timers = slices.DeleteFunc(c.timers, func(t *handTimer) bool {
		if t.at.After(c.now) {
			return false
		}
		due = append(due, t)
		return true
	})
	c.mu.Unlock()
	for _, t := range due {
		t.f()
	}
}

// await waits until n timers have been armed in total, and returns their durations.
func (c *manualClock) await(t *testing.T, n int) []time.Duration {
	t.Helper()
	late := false
	timer := time.AfterFunc(testTimeout, func() { c.mu.Lock(); late = true; c.mu.Unlock(); c.armed.Broadcast() })
	defer timer.Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.asked) < n {
		if late {
			t.Fatalf("%d timers, want %d", len(c.asked), n)
		}
		c.armed.Wait()
	}
	return slices.Clone(c.asked)
}
