package cluster

import (
	"maps"
	"sync"
	"time"
)

// LossTimes holds when each of this node's replicas last learned of a data-loss event. The zero value is ready.
type LossTimes struct {
	mu    sync.Mutex
	byUID map[uint64]int64 // guarded by mu; seconds since 1970
}

// recorder returns the function that notes an event of one queue.
func (t *LossTimes) recorder(uid uint64) func() {
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.byUID == nil {
			t.byUID = make(map[uint64]int64)
		}
		t.byUID[uid] = time.Now().Unix()
	}
}

// Latest returns the latest time among the queues for which counts is true, or 0.
func (t *LossTimes) Latest(counts func(uid uint64) bool) (latest int64) {
	t.mu.Lock()
	times := maps.Clone(t.byUID) // counts locks a queue, whose shard may be waiting for mu
	t.mu.Unlock()
	for uid, at := range times {
		if at > latest && counts(uid) {
			latest = at
		}
	}
	return latest
}
