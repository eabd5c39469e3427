package closer

import (
	"maps"
	"sync"
	"time"
)

// A leader opens again if a follower cannot close, which costs its group an election. It then waits longer before its
// next attempt.

const (
	closeBackoffMin = 10 * time.Second
	closeBackoffMax = time.Hour
	// closeBackoffKept is how long after its last failure a queue's backoff is forgotten.
	closeBackoffKept = 2 * closeBackoffMax
)

// closeBackoffs has the queues whose followers have lately failed to close. The zero value is empty.
type closeBackoffs struct {
	mu    sync.Mutex
	byUID map[uint64]closeBackoff // guarded by mu
}

type closeBackoff struct {
	pause    time.Duration
	failedAt time.Time
}

// failed doubles the pause of a queue.
func (b *closeBackoffs) failed(uid uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byUID == nil {
		b.byUID = make(map[uint64]closeBackoff)
	}
	b.byUID[uid] = closeBackoff{min(max(2*b.byUID[uid].pause, closeBackoffMin), closeBackoffMax), time.Now()}
}

// pause returns how much longer than others a queue has to be unused before it closes.
func (b *closeBackoffs) pause(uid uint64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.byUID[uid].pause
}

func (b *closeBackoffs) forgetOld(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.byUID, func(_ uint64, one closeBackoff) bool { return now.Sub(one.failedAt) > closeBackoffKept })
}
