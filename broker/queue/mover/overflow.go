package mover

import (
	"context"

	"weida/broker/control"
	"weida/broker/queue"
)

// Dead messages count towards their queue's limits. If all queues of a retry loop are full, each would wait for room in
// the next. A move within a loop may therefore exceed the limits of a target that has dead messages itself.
//
// A queue's fill is the share of its limits that it uses. Around any loop, some queue is at least as full as the next,
// and can pass on one message. That evens the fills out, and publishers get room only in a queue whose fill is below 1.
// The loop thus goes on, and does not grow.

const (
	// overflowFill is the fill up to which a target takes more than one message at a time.
	overflowFill = 1.25
	// overflowFillMax ends the overflow of a loop that multiplies its messages through an exchange.
	overflowFillMax = 4
)

// fill returns the share of its limits that a queue uses. bytes includes queue.MessageCost for each message.
func fill(limits control.QueueLimits, messages, bytes uint64) (share float64) {
	if limits.Messages != 0 {
		share = float64(messages) / float64(limits.Messages)
	}
	if limits.Bytes != 0 {
		share = max(share, float64(bytes)/float64(limits.Bytes))
	}
	return share
}

// overflow returns how many messages, from the first on, may exceed the limits of a full target.
func (m *Mover) overflow(ctx context.Context, target *control.Queue, list []queue.Message) (int, *moveFailure) {
	counts := m.q.Counts()
	own, loop := fill(m.q.Spec().Limits, counts.Present(), counts.Bytes), false
	if own > 0 {
		m.port.Registry(func(s *control.State) { loop = s.DeadLettersReach(target.Metadata.UID, uint64(m.q.ID())) })
	}
	if !loop {
		return 0, nil
	}
	if f := m.open(ctx, m.producerOn(target, &queue.MoveStamp{Overflow: true})); f != nil {
		return 0, f
	}
	messages, bytes, err := m.stream.Room(ctx)
	if err != nil {
		return 0, targetFailure(target.Metadata.Name, err)
	}
	bytes += messages * queue.MessageCost
	theirs := fill(target.Spec.Limits, messages, bytes)
	if target.Metadata.UID == uint64(m.q.ID()) { // the two counts may be of different moments
		own = theirs
	}
	if own < min(theirs, 1) || theirs >= overflowFillMax {
		return 0, nil
	}
	for i := range list {
		messages, bytes = messages+1, bytes+list[i].Length+queue.MessageCost
		if fill(target.Spec.Limits, messages, bytes) > overflowFill && (i > 0 || own < theirs) {
			return i, nil
		}
	}
	return len(list), nil
}
