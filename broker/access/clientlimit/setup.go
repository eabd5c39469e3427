package clientlimit

import (
	"context"
	"time"
)

// Connections and declares can take a node as fully as messages can. A client with a rate of messages therefore has a
// second allowance of that size for them. It is apart from the first, so that a client's start delays no publish.

// Setup is what a piece of such work costs a cluster, in small messages. Only its order of magnitude matters.
type Setup int64

// The costs.
const (
	Request    Setup = 10  // a declare, a bind, a purge or a deletion
	Connection Setup = 25  // with its login
	Change     Setup = 500 // further, for a request that goes to the control group
)

const (
	// setupRateMin lets a client with a low rate of messages start in reasonable time.
	setupRateMin = 2 * uint64(Change)
	// setupBurst is what an idle client may use at once.
	setupBurst = 40 * float64(Change)
)

func setupRate(messagesPerSecond uint64) uint64 {
	if messagesPerSecond == 0 {
		return 0
	}
	return max(messagesPerSecond, setupRateMin)
}

// TrySetup counts work if that needs no wait, and reports whether it did.
func (a *Account) TrySetup(work Setup) bool {
	if !a.Limited() {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if a.setup.delay(now, 0, int64(work)) > 0 || a.setupWaiters.list.Len() > 0 {
		return false
	}
	a.setup.take(now, int64(work))
	return true
}

// AwaitSetup is Publish for work that TrySetup has not counted.
func (a *Account) AwaitSetup(ctx context.Context, work Setup) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	delay := func(now time.Time) time.Duration { return a.setup.delay(now, 0, int64(work)) }
	err := a.awaitLocked(ctx, &a.setupWaiters, Cost{}, delay)
	if err == nil {
		a.setup.take(time.Now(), int64(work))
	}
	return err
}

// ChargeSetup counts work without a wait. The client's next work waits for it.
func (a *Account) ChargeSetup(work Setup) {
	if !a.Limited() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setup.take(time.Now(), int64(work))
}
