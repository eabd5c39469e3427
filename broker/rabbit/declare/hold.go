package declare

import (
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
)

// A queue's x-expires counts from its last use in its log. The rest of that declare, and the bind and the publish that
// follow it, can take longer than x-expires on a busy cluster. The client that has declared the queue therefore holds
// it until x-expires has also passed on a clock that stops while the node works for that client. The queue's leader
// asks every node for its holds before it ends the queue.
//
// Such a declare is refused with 506 if no leader of the queue answers for 30 s.

const (
	// holdMin is the least time for which a declare holds a queue. It covers the network and the node's scheduling.
	holdMin = time.Second
	// firstPublishWait replaces holdMin for a queue with a dead-letter route, until the client has published to it. Such
	// a queue may delay messages, and the node cannot measure all its own pauses.
	firstPublishWait = 15 * time.Second
	// holdDelayMax limits how much the stops of a client's clock lengthen a hold.
	holdDelayMax = time.Minute
	// heldExpiryMax is the longest x-expires for which declares hold a queue. Few delays matter to a longer one.
	heldExpiryMax = time.Minute
)

// CanBeHeld reports whether declares hold the queue with a spec.
func CanBeHeld(spec *control.QueueSpec) bool {
	return spec.Lifetime.Expires != 0 && time.Duration(spec.Lifetime.Expires) <= heldExpiryMax
}

// ClientClock advances only while the node waits for a client. It is safe for concurrent use.
type ClientClock struct {
	holds atomic.Int32 // that read it

	mu      sync.Mutex
	stops   int           // guarded by mu; those that have not been resumed
	since   time.Time     // guarded by mu; of the first of them
	stopped time.Duration // guarded by mu; the sum of all earlier stops
}

func (c *ClientClock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stops > 0 {
		return c.since.Add(-c.stopped)
	}
	return time.Now().Add(-c.stopped)
}

func (c *ClientClock) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stops++; c.stops == 1 {
		c.since = time.Now()
	}
}

// StopClock stops the client's clock until Resume is called on the result. It returns nil if s is nil, or if the client
// holds no queue.
func (s *Scope) StopClock() *ClientClock {
	if s == nil || s.clock == nil || s.clock.holds.Load() == 0 {
		return nil
	}
	s.clock.stop()
	return s.clock
}

// Resume ends one stop. c may be nil.
func (c *ClientClock) Resume() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stops--; c.stops == 0 {
		c.stopped += time.Since(c.since)
	}
}

// holds are those of all clients of a node. The zero value is empty.
type holds struct {
	mu      sync.Mutex
	byQueue map[string]map[*ClientClock]*hold // guarded by mu
}

type hold struct {
	end time.Time // on the client's clock
	// patience is the end until the client's first publish to the queue, or zero.
	patience time.Time
	forget   *time.Timer
}

// put replaces a client's hold on a queue.
func (h *holds) put(queue string, clock *ClientClock, spec *control.QueueSpec) {
	length := max(time.Duration(spec.Lifetime.Expires), holdMin)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byQueue == nil {
		h.byQueue = make(map[string]map[*ClientClock]*hold)
	}
	if h.byQueue[queue] == nil {
		h.byQueue[queue] = make(map[*ClientClock]*hold)
	}
	if earlier := h.byQueue[queue][clock]; earlier != nil {
		earlier.forget.Stop()
	} else {
		clock.holds.Add(1)
	}
	one := &hold{end: clock.now().Add(length)}
	if spec.Delivery.KeepsDeadLetters() {
		one.patience = clock.now().Add(firstPublishWait)
	}
	one.forget = time.AfterFunc(length+holdDelayMax, func() { h.remove(queue, clock, one) })
	h.byQueue[queue][clock] = one
}

// remove deletes a hold, unless another has replaced it.
func (h *holds) remove(queue string, clock *ClientClock, one *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byQueue[queue][clock] != one {
		return
	}
	clock.holds.Add(-1)
	if delete(h.byQueue[queue], clock); len(h.byQueue[queue]) == 0 {
		delete(h.byQueue, queue)
	}
}

// hold makes the client hold a queue that it is about to create or renew. The caller resumes the result after that.
func (s *Scope) hold(queue string, spec *control.QueueSpec) *ClientClock {
	if s.Uses != nil {
		s.Uses(queue, spec)
	}
	if !CanBeHeld(spec) {
		return nil
	}
	if s.clock == nil {
		s.clock = new(ClientClock)
	}
	s.clock.stop()
	s.holds.put(queue, s.clock, spec)
	return s.clock
}

// Publishes says that the client sends a message to the queue with a full name. Its clock must be stopped until the
// message has its outcome. The first such message keeps the queue for that long.
func (s *Scope) Publishes(queue string) {
	s.holds.mu.Lock()
	defer s.holds.mu.Unlock()
	one := s.holds.byQueue[queue][s.clock]
	if one == nil || one.patience.IsZero() {
		return
	}
	one.patience = time.Time{}
	if stored := s.clock.now().Add(heldPoll); one.end.Before(stored) {
		one.end = stored
	}
}

// Held returns the least time for which this node's clients still hold the queue with a full name, or 0.
func (d *Declarer) Held(queue string) (left time.Duration) {
	d.holds.mu.Lock()
	defer d.holds.mu.Unlock()
	for clock, one := range d.holds.byQueue[queue] {
		left = max(left, one.end.Sub(clock.now()), min(one.patience.Sub(clock.now()), holdMin))
	}
	if left == 0 {
		return 0
	}
	return max(left, heldPoll)
}

// heldPoll keeps a leader from asking without a pause while a clock is stopped just before the end of a hold.
const heldPoll = 20 * time.Millisecond
