package load

import (
	"context"
	"sync"
	"sync/atomic"

	"weida/broker/wire"
	"weida/workload/checker"
)

// Slot is a queue name, which successive queues may have. The zero value has no queue. It is safe for concurrent use.
type Slot struct {
	// Compressible gives half of the messages bodies that compress. It must be set before Assign.
	Compressible bool

	mu       sync.Mutex
	current  *Queue // guarded by mu; nil while no queue is ready
	sessions int    // guarded by mu; with the current and former queues
}

// Queue is one of the queues of a Slot.
type Queue struct {
	checker.Queue
	wants        []wire.Want
	limit        int64
	compressible bool
	taken        atomic.Int64 // messages that producers wanted to make
	withdrawals  withdrawals

	leaving, gone         context.Context
	stopProducers, remove context.CancelFunc
}

// Assign gives the name to a queue. Each message asks for one of wants, and producers open with the first. The queue
// gets at most limit messages, unless that is 0.
func (s *Slot) Assign(id checker.Queue, wants []wire.Want, limit int64) {
	q := &Queue{Queue: id, wants: wants, limit: limit, withdrawals: withdrawals{periods: make(map[string]period)}}
	q.compressible = s.Compressible
	q.gone, q.remove = context.WithCancel(context.Background())
	q.leaving, q.stopProducers = context.WithCancel(q.gone)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = q
}

// Current returns the queue that has the name, or nil.
func (s *Slot) Current() *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Clear takes the name from its queue, and makes the sessions with that queue end soon.
func (s *Slot) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.remove()
		s.current = nil
	}
}

// Idle reports whether no session uses the name. A session that outlasts its queue could reach the next one.
func (s *Slot) Idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions == 0
}

// use runs a session with the current queue, if there is one.
func (s *Slot) use(session func(*Queue)) {
	s.mu.Lock()
	q := s.current
	if q == nil {
		s.mu.Unlock()
		return
	}
	s.sessions++
	s.mu.Unlock()
	session(q)
	s.mu.Lock()
	s.sessions--
	s.mu.Unlock()
}

// StopProducers ends the publishing to a queue that is being deleted. Its consumers go on.
func (q *Queue) StopProducers() { q.stopProducers() }

// takes reports whether another message may be published.
func (q *Queue) takes() bool { return q.limit == 0 || q.taken.Add(1) <= q.limit }
