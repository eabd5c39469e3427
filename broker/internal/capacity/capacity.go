// Package capacity says whether a queue has room for the messages that an operator moves or redrives to it.
package capacity

import (
	"cmp"

	"weida/broker/control"
)

// Target has the bounds of a queue. A bound of 0 is none.
type Target struct {
	limits control.QueueLimits
	// maxLength is nil unless the policy's maximum length counts.
	maxLength *control.DeliveryPolicy
}

// OfMove returns the bounds for selected messages. They must not push others out of the queue.
func OfMove(spec *control.QueueSpec) Target {
	t := Target{limits: spec.Limits}
	if spec.Delivery.HasMaxLength() {
		t.maxLength = &spec.Delivery
	}
	return t
}

// OfRedrive returns the bounds for dead letters. A maximum length counts only if it would delete messages.
func OfRedrive(spec *control.QueueSpec) Target {
	if p := &spec.Delivery; p.KeepsDeadLetters() || p.RejectPublish || p.RejectPublishDLX {
		return Target{limits: spec.Limits}
	}
	return OfMove(spec)
}

// IsBounded reports whether Holds can be false.
func (t Target) IsBounded() bool {
	return cmp.Or(t.limits.Messages, t.limits.Bytes) != 0 || t.maxLength != nil
}

// CountsBytes reports whether Holds looks at the bytes.
func (t Target) CountsBytes() bool {
	return t.limits.Bytes != 0 || t.maxLength != nil && t.maxLength.MaxLengthBytes != 0
}

// Holds reports whether the queue can have that many messages and bytes. All of them count as ready, because those
// that consumers hold may return.
func (t Target) Holds(messages, bytes uint64) bool {
	within := func(n, bound uint64) bool { return bound == 0 || n <= bound }
	if p := t.maxLength; p != nil && (p.MaxLengthZero || p.MaxLengthBytesZero || !within(messages, p.MaxLength) ||
		!within(bytes, p.MaxLengthBytes)) {
		return false
	}
	return within(messages, t.limits.Messages) && within(bytes+messages*control.MessageOverhead, t.limits.Bytes)
}
