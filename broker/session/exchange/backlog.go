package exchange

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// Patience is how long a queue may leave all its copies unanswered. It then counts as unavailable.
	Patience = 4500 * time.Millisecond
	// stallTime is how long a queue may leave all its copies unanswered before its backlog is limited.
	stallTime = time.Second
	// openingTime is added to the patience for each queue of a wide message, until the queue has answered once. The
	// nodes open a producer for each, and perhaps its dormant replicas.
	openingTime = 50 * time.Millisecond
	// StalledCopiesMax and StalledBytesMax are those limits. They leave a client's stream room for other queues.
	StalledCopiesMax, StalledBytesMax = 1024, 8 << 20
)

// timing has the times of one target.
type timing struct {
	stall, patience, idle time.Duration
	// waitsForLeader says that a silent queue has not stalled while its leader answers. It is only slow.
	waitsForLeader bool
}

// streamTiming is for the copies from a client's stream.
var streamTiming = timing{stall: stallTime, patience: Patience, idle: idleTime}

// stalled is the refusal of a copy beyond the limits of a stalled queue.
func (t timing) stalled() *wire.Error {
	return &wire.Error{Code: wire.Overloaded, Detail: fmt.Sprintf(
		"The queue has not answered for %v, and many copies wait", t.stall)}
}

// unavailable is the refusal of a copy that was not sent to an unavailable queue.
func (t timing) unavailable() *wire.Error {
	return &wire.Error{Code: wire.NoQuorum, Detail: fmt.Sprintf("The queue has not answered for %v", t.patience)}
}

// backlog holds the copies for one target that have no result yet. Its methods may be called from any goroutine.
type backlog struct {
	timing
	added  chan struct{} // capacity 1; a copy may be waiting
	listed atomic.Bool   // the waker will signal added

	mu       sync.Mutex
	waiting  []messageCopy // guarded by mu; not yet given to the producer, oldest first
	count    int           // guarded by mu; those, and the copies that the producer has
	bytes    int           // guarded by mu; their size
	grace    time.Duration // guarded by mu; the longest messageCopy.grace since count was 0
	opening  time.Duration // guarded by mu; see openingTime
	progress time.Time     // guarded by mu; the last answer, or the arrival of the first copy after it
	probed   time.Time     // guarded by mu; the first probe since the last answer of the queue or its leader; or zero
	used     time.Time     // guarded by mu; the arrival of the last copy
	wide     *Message      // guarded by mu; the last wide message, until closeIfUnused has seen it complete
	refusal  *wire.Error   // guarded by mu; the answer to new copies while the queue is unavailable
	closed   bool          // guarded by mu
}

// add takes a copy, or refuses it at once. It does neither and returns false if the backlog is closed.
func (b *backlog) add(c messageCopy) bool {
	b.mu.Lock()
	closed, refusal := b.closed, b.refusal
	b.used = c.began
	if refusal == nil && b.count > 0 && b.overfullLocked(c.began, 1, c.size()) {
		refusal = b.stalled()
	}
	if !closed && refusal == nil {
		if b.count == 0 {
			b.progress, b.grace, b.probed = c.began, 0, time.Time{}
		}
		b.waiting = append(b.waiting, c)
		b.count++
		b.bytes += c.size()
		b.grace = max(b.grace, c.grace())
		if len(c.queues) >= wideMin {
			b.wide = c.Message
		}
	}
	b.mu.Unlock()
	switch {
	case closed:
		return false
	case refusal != nil:
		c.refuse(refusal)
	case c.isWide():
		c.router.waker.add(b)
	default:
		b.wake()
	}
	return true
}

// wake tells the target that a copy may be waiting.
func (b *backlog) wake() {
	wait.Notify(b.added)
}

// overfullLocked reports whether the queue has stalled, and the backlog with further copies would exceed its limits.
func (b *backlog) overfullLocked(now time.Time, count, bytes int) bool {
	if b.waitsForLeader && (b.probed.IsZero() || now.Sub(b.probed) < b.stall/2) {
		return false
	}
	return (b.count+count > StalledCopiesMax || b.bytes+bytes > StalledBytesMax) && now.Sub(b.progress) > b.stall+b.grace
}

// beginProbe reports whether the queue's leader has to be probed, because the backlog may soon be limited.
func (b *backlog) beginProbe(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	due := b.waitsForLeader && (b.count >= StalledCopiesMax || b.bytes >= StalledBytesMax) &&
		now.Sub(b.progress) > b.stall/4
	if due && b.probed.IsZero() {
		b.probed = now
	}
	return due
}

// noteLeader records that the queue's leader has answered.
func (b *backlog) noteLeader() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probed = time.Time{}
}

// isSilent reports whether the queue has left its copies unanswered for a while.
func (b *backlog) isSilent(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.count > 0 && now.Sub(b.progress) > b.stall/8
}

// renewPatience has the effect of an answer from the queue.
func (b *backlog) renewPatience(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.progress, b.probed = now, time.Time{}
}

// next removes the oldest waiting copy. It counts until release is called.
func (b *backlog) next() (c messageCopy, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return c, false
	}
	c, b.waiting[0] = b.waiting[0], messageCopy{}
	b.waiting = b.waiting[1:]
	return c, true
}

// putBack undoes next.
func (b *backlog) putBack(c messageCopy) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append([]messageCopy{c}, b.waiting...)
}

// release ends the count of a copy that next has returned. answered says that its result is the queue's answer.
func (b *backlog) release(c messageCopy, answered bool) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count--
	b.bytes -= c.size()
	if answered {
		b.opening = 0
		b.progress, b.probed = now, time.Time{}
	}
}

// hasWaiting reports whether next would return a copy.
func (b *backlog) hasWaiting() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting) > 0
}

// refuseNewest refuses the newest waiting copies while more returns true. more is called with the lock held.
func (b *backlog) refuseNewest(why func() *wire.Error, more func() bool) {
	var refused []messageCopy
	b.mu.Lock()
	for last := len(b.waiting) - 1; last >= 0 && more(); last-- {
		refused = append(refused, b.waiting[last])
		b.count--
		b.bytes -= b.waiting[last].size()
		b.waiting[last] = messageCopy{}
		b.waiting = b.waiting[:last]
	}
	b.mu.Unlock()
	for _, c := range slices.Backward(refused) {
		c.refuse(why())
	}
}

// refuseWaiting refuses all waiting copies.
func (b *backlog) refuseWaiting(why *wire.Error) {
	b.refuseNewest(func() *wire.Error { return why }, func() bool { return true })
}

// refuseNew sets the answer to further copies. With nil they are taken again.
func (b *backlog) refuseNew(why *wire.Error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refusal = why
}

// review refuses the copies beyond the limits of a stalled queue. It returns how much of the patience is left.
func (b *backlog) review(now time.Time) time.Duration {
	b.refuseNewest(b.stalled, func() bool { return b.overfullLocked(now, 0, 0) })
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count == 0 {
		return b.patience
	}
	return b.patience + b.grace + b.opening - now.Sub(b.progress)
}

// closeIfUnused closes an empty backlog at which no copy has arrived for a time, and reports whether it is closed.
// That time begins when a wide message is complete, because its publisher may wait for that before it sends the next.
func (b *backlog) closeIfUnused(d time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.wide != nil {
		b.used = time.Now()
		if b.wide.left.Load() == 0 {
			b.wide = nil
		}
	}
	b.closed = b.closed || b.count == 0 && time.Since(b.used) >= d
	return b.closed
}
