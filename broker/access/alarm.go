package access

import (
	"sync"
	"time"
)

// alarmMax limits one wait for a token's end, because the time of day may be stepped meanwhile.
const alarmMax = 10 * time.Second

// alarm is a timer that several goroutines may set. The zero value is ready.
type alarm struct {
	mu      sync.Mutex
	timer   *time.Timer // guarded by mu; nil until the first call of ringWithin
	due     time.Time   // guarded by mu
	stopped bool        // guarded by mu
}

// ringWithin calls ring after d at the latest. It never postpones a call that is due earlier.
func (a *alarm) ringWithin(d time.Duration, ring func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d = min(d, alarmMax)
	now := time.Now()
	if a.stopped || (a.due.After(now) && a.due.Before(now.Add(d))) {
		return
	}
	if a.timer != nil {
		a.timer.Stop()
	}
	a.timer, a.due = time.AfterFunc(d, ring), now.Add(d)
}

func (a *alarm) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = true
	if a.timer != nil {
		a.timer.Stop()
	}
}
