// Package capacity checks the target of a replay, a move or a redrive. It says whether the queue has room for the
// messages, and how it can lose them or others.
package capacity

import (
	"fmt"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// Load is a number of messages, and the bytes of their headers and bodies.
type Load struct {
	Messages, Bytes uint64
	HeaderBytes     uint64 // of Bytes, as far as they are known; a maximum length does not count them
	Grouped         uint64 // of Messages: those that are known to have a message group
}

// Plus returns the sum of two loads.
func (l Load) Plus(more Load) Load {
	return Load{
		l.Messages + more.Messages, l.Bytes + more.Bytes, l.HeaderBytes + more.HeaderBytes, l.Grouped + more.Grouped,
	}
}

// WithBodyBytes returns the load with all of its other bytes counted as headers.
func (l Load) WithBodyBytes(n uint64) Load {
	l.HeaderBytes = l.Bytes - min(n, l.Bytes)
	return l
}

// Cost returns the bytes that count against limits.bytes and history.bytes.
func (l Load) Cost() uint64 { return l.Bytes + l.Messages*control.MessageOverhead }

// Contents is what a queue has.
type Contents struct {
	// All messages of Backlog count as ready, because held ones may return and delayed ones become due.
	Backlog Load
	History status.History
}

// ContentsOf returns the contents that a queue's leader has reported.
func ContentsOf(live *status.Live) Contents {
	c := Contents{Backlog: Load{Messages: live.Present(), Bytes: live.Bytes}}
	if live.History != nil {
		c.History = *live.History
	}
	return c
}

// Target is a queue that gets messages from an operator.
type Target struct {
	Queue *control.Queue
	// AllowDrops lets the queue's policy drop messages.
	AllowDrops bool
	// InParts says that the queue may take only the first messages. A maximum length at which it refuses the others is
	// then left to the queue, which knows how many are ready.
	InParts bool
}

// IsBounded reports whether Check looks at the contents.
func (t Target) IsBounded() bool {
	s := &t.Queue.Spec
	return s.Limits.Messages != 0 || s.Delivery.HasMaxLength() || t.CountsBytes()
}

// CountsBytes reports whether Check looks at the bytes.
func (t Target) CountsBytes() bool {
	return t.CountsHeaders() || t.Queue.Spec.Delivery.MaxLengthBytes != 0
}

// CountsHeaders reports whether an added load must include the headers. A maximum length counts only bodies.
func (t Target) CountsHeaders() bool {
	s := &t.Queue.Spec
	return s.Limits.Bytes != 0 || s.History.Bytes != 0
}

// Check returns why the queue would refuse some of the added messages, or would drop messages for them.
func (t Target) Check(has Contents, added Load) *wire.Error {
	s, all := &t.Queue.Spec, has.Backlog.Plus(added)
	full := exceeds(all.Messages, s.Limits.Messages) || exceeds(all.Cost(), s.Limits.Bytes)
	rejects := !t.InParts && t.refusesAtLength() && t.beyondLength(all) > 0
	if added.Messages > 0 && !s.Stream && (full || rejects) {
		return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("The queue %q is full, or has no room for all; "+
			"consume its messages, raise its limits or its maximum length, or take fewer", t.Queue.Metadata.Name)}
	}
	return t.CheckDrops(has, added)
}

// CheckDrops is the part of Check that the queue does not enforce by itself.
func (t Target) CheckDrops(has Contents, added Load) *wire.Error {
	if t.AllowDrops || added.Messages == 0 {
		return nil
	}
	refuse := func(code wire.Code, why string) *wire.Error {
		return &wire.Error{Code: code, Detail: fmt.Sprintf("The queue %q %s; --allow-drops goes on all the same",
			t.Queue.Metadata.Name, why)}
	}
	switch s := &t.Queue.Spec; {
	case s.Delivery.TTLZero:
		return refuse(wire.OutOfRange, "has a ttl of 0, so the messages would expire at once")
	case t.dropped(has, added) > 0:
		return refuse(wire.QueueFull, "has no room for all within its maximum length, and would drop messages")
	case exceeds(t.neededHistory(has.History)+added.Cost(), s.History.Bytes) && (s.Stream || has.History.MaxLag > 0):
		return refuse(wire.QueueFull, "would cut history that its readers may need; raise its history.bytes")
	}
	return nil
}

// neededHistory returns the bytes of history that must stay. A stream has no other copy of its messages. In a work
// queue, those count that a named reader has not read, at the average size.
func (t Target) neededHistory(h status.History) uint64 {
	if t.Queue.Spec.Stream || h.MaxLag >= h.Messages {
		return h.Bytes
	}
	return h.Bytes / h.Messages * h.MaxLag
}

// refusesAtLength reports whether the queue stores no message beyond its maximum length, not even as a dead letter.
func (t Target) refusesAtLength() bool {
	p := &t.Queue.Spec.Delivery
	return p.RejectPublish || (p.RejectPublishDLX && !p.KeepsDeadLetters())
}

// dropped returns about how many messages the maximum length drops.
func (t Target) dropped(has Contents, added Load) uint64 {
	if t.refusesAtLength() {
		return 0
	}
	return t.beyondLength(has.Backlog.Plus(added))
}

// beyondLength returns about how many messages of a load exceed the maximum length.
func (t Target) beyondLength(l Load) uint64 {
	p := &t.Queue.Spec.Delivery
	if p.MaxLengthZero || p.MaxLengthBytesZero {
		return l.Messages
	}
	bodies := l.Bytes - min(l.HeaderBytes, l.Bytes)
	return max(beyond(l.Messages, l.Messages, p.MaxLength), beyond(l.Messages, bodies, p.MaxLengthBytes))
}

// beyond returns how many messages of the average size must go, so that their total size is within a bound.
func beyond(messages, total, bound uint64) uint64 {
	if !exceeds(total, bound) || messages == 0 {
		return 0
	}
	average := (total + messages - 1) / messages
	return messages - bound/average
}

// exceeds reports whether n is above a bound. A bound of 0 is none.
func exceeds(n, bound uint64) bool { return bound != 0 && n > bound }
