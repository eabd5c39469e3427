package exchange

import (
	"context"
	"sync"

	"weida/internal/host/wait"
)

// sizeRefusals counts the messages that exceed the limits.messageBytes of a queue. They never reach its leader.
type sizeRefusals struct {
	added chan struct{} // has room for one signal

	mu    sync.Mutex
	byUID map[uint64]uint64 // guarded by mu
}

func (s *sizeRefusals) add(uid uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUID == nil {
		s.byUID = make(map[uint64]uint64)
	}
	s.byUID[uid]++
	wait.Notify(s.added)
}

// TakeTooLarge waits until a message is too large for a queue, or until ctx ends. It returns the number of such
// messages since its last call, by the uid of the queue.
func (r *Router) TakeTooLarge(ctx context.Context) map[uint64]uint64 {
	s := &r.tooLarge
	wait.For(ctx, s.added)
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.byUID
	s.byUID = nil
	return counts
}
