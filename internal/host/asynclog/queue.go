package asynclog

import (
	"sync"
	"time"

	"weida/internal/host/wait"
)

const (
	// queueMax is how many entries may wait for the destination.
	queueMax = 8192
	// DrainTime is how long Flush and Close wait for the destination.
	DrainTime = 2 * time.Second
)

// entry is one log entry in the queue.
type entry struct {
	write        func() error
	droppedAfter uint64 // entries that were dropped between this one and the next
}

// queue writes entries in order. Its goroutine runs only while entries wait.
type queue struct {
	report func(dropped uint64) error // writes the count of dropped entries

	// unreported counts the dropped entries that report has not written yet. It belongs to the goroutine.
	unreported uint64

	mu      sync.Mutex
	waiting []entry
	idle    chan struct{} // closed when the goroutine ends; nil if none runs
	dropped uint64
	closed  bool
}

// add queues an entry or drops it. It never waits for the destination.
func (q *queue) add(write func() error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		q.dropped++
	case len(q.waiting) == queueMax:
		q.dropped++
		q.waiting[queueMax-1].droppedAfter++
	default:
		q.waiting = append(q.waiting, entry{write: write})
		if q.idle == nil {
			q.idle = make(chan struct{})
			go q.run()
		}
	}
}

// run writes entries until none waits.
func (q *queue) run() {
	for e, ok := q.next(); ok; e, ok = q.next() {
		q.reportDropped()
		if e.write() != nil {
			q.unreported++
			q.mu.Lock()
			q.dropped++
			q.mu.Unlock()
		}
		if e.droppedAfter > 0 {
			q.unreported += e.droppedAfter
			q.reportDropped()
		}
	}
}

func (q *queue) reportDropped() {
	if q.unreported > 0 && q.report(q.unreported) == nil {
		q.unreported = 0
	}
}

// next takes the oldest entry. If there is none, the goroutine has to end.
func (q *queue) next() (entry, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		close(q.idle)
		q.idle, q.waiting = nil, nil
		return entry{}, false
	}
	e := q.waiting[0]
	q.waiting[0] = entry{}
	q.waiting = q.waiting[1:]
	return e, true
}

// Dropped returns how many entries were dropped.
func (q *queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Flush waits until the queue is empty, for at most DrainTime.
func (q *queue) Flush() {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle == nil {
		return
	}
	wait.Within(idle, DrainTime)
}

// Close flushes, and then drops what is left and all later entries. A write that is under way is not interrupted.
func (q *queue) Close() {
	q.Flush()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropped += uint64(len(q.waiting))
	q.waiting, q.closed = nil, true
}
