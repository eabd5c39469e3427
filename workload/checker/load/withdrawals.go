package load

import (
	"sync"

	"weida/workload/checker"
)

// withdrawals knows when the consumers of one queue may withdraw deliveries. A consumer does that when it closes in
// order, and when it resumes after a lost connection. It is safe for concurrent use.
type withdrawals struct {
	mu      sync.Mutex
	periods map[string]period // guarded by mu; by subscription
}

type period struct {
	open  int          // consumers that may withdraw now
	ended checker.Time // of the latest one that has closed
}

// begin notes that a consumer of a subscription may withdraw until end is called.
func (w *withdrawals) begin(subscription string) (end func()) {
	add := func(n int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.periods[subscription] = period{w.periods[subscription].open + n, checker.Now()}
	}
	add(1)
	return func() { add(-1) }
}

// latest returns the latest time after since at which any but the given subscription may have withdrawn, or 0.
// All subscriptions without an id count as others.
func (w *withdrawals) latest(but string, since checker.Time) (latest checker.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for subscription, p := range w.periods {
		if p.open > 0 {
			p.ended = checker.Now()
		}
		if (subscription != but || but == "") && p.ended > since {
			latest = max(latest, p.ended)
		}
	}
	return latest
}
