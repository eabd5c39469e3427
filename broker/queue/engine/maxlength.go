package engine

import (
	"fmt"

	"weida/broker/control"
	"weida/broker/wire"
)

// rejects reports whether a policy refuses new messages at a maximum length.
func rejects(p *control.DeliveryPolicy) bool {
	return (p.RejectPublish || p.RejectPublishDLX) && p.HasMaxLength()
}

// checkLength refuses a message before it is written, if the queue is at its maximum length and would not keep it as a
// dead letter. The state machine checks again, and also checks the bytes.
func (q *Queue) checkLength(f *wire.Publish) *wire.Error {
	p := &q.spec.Load().Delivery
	if !p.RejectPublish || p.MaxLength == 0 && !p.MaxLengthZero || f.Restored != nil || q.creditUnderWay() {
		return nil
	}
	if ready := q.Counts().Ready; ready >= p.MaxLength {
		return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("It has %d ready messages of %d", ready, p.MaxLength)}
	}
	return nil
}

// Sync makes the credit that was proposed so far count for all later messages, although it may not be applied yet.
func (c *Consumer) Sync() { c.q.syncedTag.Store(c.q.proposer.tags.Load()) }

// creditUnderWay reports whether credit from before a Consumer.Sync may still shorten the queue.
func (q *Queue) creditUnderWay() bool { return q.appliedTag.Load() < q.syncedTag.Load() }
