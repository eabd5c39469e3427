package engine

import (
	"sync"
	"time"

	"weida/broker/queue"
)

// tickSpacing is the least time between two Ticks of the timer, unless the first left due deadlines. Deadlines that
// are close together thus share an entry and a flush.
const tickSpacing = 10 * time.Millisecond

// deadline is the state's next deadline.
type deadline struct {
	set    bool
	passed bool   // the state's time has reached it, and the last Tick left it because of queue.FireMax
	at     uint64 // in queue time
}

// deadlineTimer makes the leader propose a Tick when the next deadline is due. While nothing is due it holds at most
// one timer of the Clock and proposes nothing, so the group can quiesce.
//
// It has one Tick in flight, and proposes the next when that one is durable. A million due messages therefore take
// turns with the other queues of the shard.
//
// A Tick that the log refuses is proposed again after a second.
type deadlineTimer struct {
	proposer *proposer

	mu sync.Mutex
	// guarded by mu
	running   bool
	run       uint64 // rises when the timer stops, so that a late answer to an earlier Tick is ignored
	next      deadline
	inFlight  bool
	failed    bool      // the last Tick was not stored
	notBefore time.Time // for the next Tick
	stopTimer func() bool
	timerAt   time.Time // valid while stopTimer is not nil
}

// start begins to serve deadlines. The commands that remove the consumers of earlier leaders must be proposed first.
func (t *deadlineTimer) start() { t.update(func() { t.running = true }) }

func (t *deadlineTimer) stop() {
	t.update(func() {
		t.running, t.inFlight, t.failed, t.notBefore = false, false, false, time.Time{}
		t.run++
	})
}

// set replaces the deadline.
func (t *deadlineTimer) set(next deadline) { t.update(func() { t.next = next }) }

// update makes a change under the lock, and then proposes a Tick if one is due.
func (t *deadlineTimer) update(change func()) {
	t.mu.Lock()
	change()
	due, run := t.planLocked(), t.run
	t.mu.Unlock()
	if !due {
		return
	}
	failed := func(error) { t.answered(run, true) }
	stored := func(queue.Effect) { t.answered(run, false) }
	p := &proposal{need: tickAlways, durable: stored, dropped: failed, unknown: failed}
	if err := t.proposer.propose(p, nil); err != nil {
		failed(err)
	}
}

// answered ends the Tick in flight. One that failed, as on a full disk or with a full inbox, is proposed again later.
func (t *deadlineTimer) answered(run uint64, failed bool) {
	t.update(func() {
		if run != t.run {
			return
		}
		if t.inFlight, t.failed = false, failed; failed {
			t.notBefore = t.proposer.clock.Now().Add(retryAfter)
		}
	})
}

// planLocked reports whether a Tick must be proposed now. Otherwise it makes the timer fire no later than that.
func (t *deadlineTimer) planLocked() (due bool) {
	if !t.running || !t.next.set {
		t.clearLocked()
		return false
	}
	if t.inFlight {
		return false
	}
	now := t.proposer.clock.Now()
	var wait time.Duration
	if !t.next.passed {
		var stopped bool
		if wait, stopped = t.proposer.time.until(t.next.at, now); stopped {
			wait = max(wait, leadMin*time.Millisecond)
		}
	}
	if !t.notBefore.IsZero() && (t.failed || !t.next.passed) {
		wait = max(wait, t.notBefore.Sub(now))
	}
	if wait <= 0 {
		t.inFlight, t.notBefore = true, now.Add(tickSpacing)
		return true
	}
	t.armLocked(now, wait)
	return false
}

// armLocked keeps a timer that fires too early, because a busy queue moves its deadline with every settle.
func (t *deadlineTimer) armLocked(now time.Time, wait time.Duration) {
	at := now.Add(wait)
	if t.stopTimer != nil && !at.Before(t.timerAt) {
		return
	}
	t.clearLocked()
	t.timerAt = at
	t.stopTimer = t.proposer.clock.AfterFunc(wait, func() {
		t.update(func() {
			if t.timerAt.Equal(at) {
				t.stopTimer = nil
			}
		})
	})
}

func (t *deadlineTimer) clearLocked() {
	if t.stopTimer != nil {
		t.stopTimer()
		t.stopTimer = nil
	}
}
