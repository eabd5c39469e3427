package engine

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/internal/host/wait"
	"weida/raftstore"
)

const (
	// acceptDelay is the longest time for which an accept is held.
	acceptDelay = 5 * time.Millisecond
	// longAcceptDelay replaces acceptDelay; see Consumer.DelayAcceptsLonger.
	longAcceptDelay = time.Second
	// heldAcceptsMax limits the accepts that are held for one consumer.
	heldAcceptsMax = BatchMax / 4
)

// heldAccepts keeps the accepts for whose answers nobody waits until the queue's next proposal. They then share its
// entry, which saves a flush on every replica. No proposal overtakes them.
type heldAccepts struct {
	any atomic.Bool // list is not empty; it changes under mu

	mu   sync.Mutex
	list []consumerAccepts // guarded by mu
	stop func() bool       // guarded by mu; of the timer, while list is not empty
	long bool              // guarded by mu; the timer has longAcceptDelay
}

type consumerAccepts struct {
	consumer *Consumer
	commands []queue.Command
}

// DelayAccepts lets the consumer's accepts wait briefly for the queue's next entry. It is called before Attach.
func (c *Consumer) DelayAccepts() { c.delaysAccepts = true }

// DelayAcceptsLonger extends that wait to a second whenever busy returns true, unless the accepts could let the queue
// go on. busy must not block.
//
// It is for an AMQP consumer with acks on another node, which sends an unanswered accept to the next leader. Credit is
// never held. The wait ends with the consumer's stream, and when this node begins to stop.
func (c *Consumer) DelayAcceptsLonger(busy func() bool) {
	if busy != nil {
		c.diskBusy = &busy
	}
}

// ProposeDelayed ends that wait for the accepts so far.
func (c *Consumer) ProposeDelayed() { c.q.ProposeDelayed() }

// ProposeDelayed proposes the accepts that wait for the queue's next entry, and reports whether there were any.
func (q *Queue) ProposeDelayed() bool {
	held := q.proposer.held.any.Load()
	_ = q.proposer.proposeHeld() // after an error, the timer tries again
	return held
}

// HasProposals reports whether this node may have taken a command that it has not applied yet.
func (q *Queue) HasProposals() bool {
	return q.proposer.held.any.Load() || q.appliedTag.Load() < q.proposer.tags.Load()
}

// mayHold reports whether commands may wait. In a queue with limits, a publisher may be waiting for their space.
func (c *Consumer) mayHold(commands []queue.Command) bool {
	limits := &c.q.spec.Load().Limits
	urgent := func(c queue.Command) bool { return c.Kind != queue.Settle || c.Verb != queue.Accept }
	return c.delaysAccepts && limits.Messages|limits.Bytes == 0 && !slices.ContainsFunc(commands, urgent)
}

// mayHoldLong reports whether accepts may wait for longAcceptDelay. They may not if they could let the next message of
// a group or the next consumer have its turn, make room, or end the queue. An ack timeout could pass meanwhile.
// With fewer than three replicas, no other leader could take them after a failure of this one.
func (c *Consumer) mayHoldLong() bool {
	spec := c.q.spec.Load()
	p := &spec.Delivery
	awaited := p.GroupConcurrency > 0 || spec.Limits.GroupMessages > 0 || p.SingleActiveConsumer || p.HasMaxLength() ||
		spec.Lifetime != control.Lifetime{} || c.q.closing.Load()
	return c.diskBusy != nil && !awaited && p.AckTimeout == 0 && spec.Replicas >= 3 && (*c.diskBusy)()
}

// hold reports whether it has taken a consumer's accepts.
func (r *proposer) hold(c *Consumer, commands []queue.Command) bool {
	h, long := &r.held, c.mayHoldLong()
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.list, func(a consumerAccepts) bool { return a.consumer == c })
	switch {
	case len(h.list) > 0 && h.long && !long:
		return false
	case i >= 0 && len(h.list[i].commands)+len(commands) <= heldAcceptsMax:
		h.list[i].commands = append(h.list[i].commands, commands...)
		return true
	case i >= 0 || len(h.list) == heldAcceptsMax:
		return false
	}
	h.list = append(h.list, consumerAccepts{c, slices.Clone(commands)})
	if !h.any.Swap(true) {
		delay := acceptDelay
		if h.long = long; long {
			delay = longAcceptDelay
		}
		h.stop = r.clock.AfterFunc(delay, r.heldDue)
	}
	return true
}

func (r *proposer) heldDue() { _ = r.proposeHeld() } // after an error, the timer runs again

// proposeHeld proposes the held accepts. The only error is raftstore.ErrFull, after which some are still held.
func (r *proposer) proposeHeld() error {
	h := &r.held
	if !h.any.Load() {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.list) == 0 {
		return nil
	}
	h.stop()
	for ; len(h.list) > 0; h.list = slices.Delete(h.list, 0, 1) {
		c := h.list[0].consumer
		if wait.Closed(c.term.done) { // its stream ends, and its client sends the accepts to the next leader
			continue
		}
		p := &proposal{overdue: c.overdue, dropped: c.stream.Dropped}
		items, _ := r.encode(p, h.list[0].commands) // every cluster version allows an accept
		if err := r.submit(p, items); errors.Is(err, raftstore.ErrFull) {
			h.stop = r.clock.AfterFunc(acceptDelay, r.heldDue)
			return err
		} else if err != nil {
			r.clock.AfterFunc(0, func() { c.stream.Dropped(err) }) // the caller may hold a lock of the stream
		}
	}
	h.list = nil
	h.any.Store(false)
	return nil
}
