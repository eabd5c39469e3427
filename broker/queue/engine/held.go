package engine

import (
	"iter"
	"maps"
	"sync"
	"time"

	"weida/broker/queue"
)

// Held is an open delivery, as the queue's leader sees it.
type Held struct {
	queue.Held
	For       time.Duration // since the delivery; it may be up to a second too high
	From      string        // the address of the client; "" if this leader has not learned it
	Connected bool          // its consumer has a stream on this node
}

// Held yields the open deliveries from offset first to last, one subscription after the other.
func (q *Queue) Held(first, last uint64) iter.Seq[Held] {
	return func(yield func(Held) bool) {
		v, now := q.View(), q.Time()
		for open := range v.Held(first, last) {
			if !yield(q.describeHeld(open, now)) {
				return
			}
		}
	}
}

func (q *Queue) describeHeld(open queue.Held, now uint64) Held {
	stream := q.streams.consumer(open.Session)
	h := Held{Held: open, For: elapsed(open.Since, now), Connected: stream != nil}
	if term := q.Leadership().Local; open.Leased && term != nil {
		h.From = term.leaseHosts.of(open.Offset)
	} else if stream != nil {
		h.From = stream.From()
	}
	return h
}

// leaseHosts remembers which address has leased or extended a message during one LeaderTerm. The zero value is ready.
type leaseHosts struct {
	mu       sync.Mutex
	byOffset map[uint64]string // guarded by mu; it may have messages that are no longer leased
	pruneAt  int               // guarded by mu; the size at which the messages that have left are removed
}

// leaseHostsMin is the size below which leaseHosts is not pruned.
const leaseHostsMin = 64

// note is called on the shard.
func (l *leaseHosts) note(s *queue.State, offset uint64, host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.byOffset) >= l.pruneAt {
		maps.DeleteFunc(l.byOffset, func(offset uint64, _ string) bool { return !s.Holds(offset) })
		l.pruneAt = max(2*len(l.byOffset), leaseHostsMin)
	}
	if l.byOffset == nil {
		l.byOffset = make(map[uint64]string)
	}
	l.byOffset[offset] = host
}

func (l *leaseHosts) of(offset uint64) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byOffset[offset]
}
