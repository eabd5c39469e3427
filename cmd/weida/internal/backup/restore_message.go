package backup

import (
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
	"weida/cmd/weida/internal/archive"
)

// This file decides how a message of a backup is published. The plan and the load both use it, so they agree.

// delayMax is the longest delay or time to live of a message.
const delayMax = wire.LongTimeMaxMS * time.Millisecond

// restoreTarget is what decides that for one queue.
type restoreTarget struct {
	ttl       time.Duration // the queue's
	keepsDead bool          // otherwise a dead message is restored as ready
	bounded   bool          // the queue has a maximum length, which restored messages may exceed
	scheduled bool          // the queue gets scheduled messages
}

func (r *restoreRun) targetOf(s *restoreStep) restoreTarget {
	policy := policyOf(s.spec())
	t := restoreTarget{ttl: time.Duration(policy.TTL), bounded: policy.HasMaxLength(), scheduled: s.queue.Scheduled}
	// Dead messages also wait in a queue that has lost its dead-letter queue. A queue that an operator has created without
	// one gets them as ready.
	t.keepsDead = policy.KeepsDeadLetters() || !policyOf(s.queue.Spec).KeepsDeadLetters()
	return t
}

// message returns a message without its body.
func (t *restoreTarget) message(p *archive.Properties) client.Message {
	m := client.Message{Headers: p.Headers, Delay: min(p.Delay, delayMax), TTL: min(p.TTL, delayMax)}
	if p.TTL > delayMax+time.Second {
		m.TTL = 0 // only a queue's ttl is this long, and the queue applies it again
	}
	restored := wire.Restored{Age: uint64(p.Age.Milliseconds()), UntrustedOrigin: p.Origin == archive.OriginUntrusted}
	if p.Dead != "" && t.keepsDead {
		restored.Dead, restored.Attempts = p.Dead, p.Attempts
	}
	// With an age, it passes the queue's limits.groupMessages and its maximum length, and new messages await its arrival.
	if t.bounded || t.scheduled || p.Headers.Get(wire.HeaderGroup) != "" {
		restored.Age = max(restored.Age, 1)
	}
	if restored != (wire.Restored{}) || m.Delay > 0 || p.Headers.Get(schedule.Header) != "" {
		m.Restored = &restored
	}
	return m
}

// backlogLeft returns what the messages that remain to be stored count against the queue's limits.
func (r *restoreRun) backlogLeft(s *restoreStep) (messages, bytes uint64, _ error) {
	target, seq := r.targetOf(s), uint64(0)
	for m, err := range s.queue.All() {
		if err != nil {
			return 0, 0, err
		}
		if seq++; seq > s.stored && !m.Settled() {
			messages++
			headers := target.message(&m.Properties).Headers
			if target.scheduled { // the backup has written the header, and the queue lets it pass
				headers = headers.With(schedule.Header, "")
			}
			bytes += uint64(m.Length) + uint64(len(headers.Append(nil))) + control.MessageOverhead
		}
	}
	return messages, bytes, nil
}

// noteProperties notes what will differ in the properties of a queue's messages.
func (p *restorePlanner) noteProperties(s *restoreStep) {
	q, target := s.queue, p.targetOf(s)
	if q.DelayedInGroups > 0 && policyOf(s.spec()).GroupConcurrency != 0 {
		s.note("a delay or a backoff puts %s before the messages of delayed exchanges in the same group",
			wording.Amount(q.DelayedInGroups, "message"))
	}
	if q.Dead > 0 && !target.keepsDead {
		s.note("it has no dead-letter queue, so what was dead is ready: %s", wording.Amount(q.Dead, "message"))
	}
	if n := q.Origins[archive.OriginUnknown]; n > 0 {
		s.note("the backup does not say who wrote the origin of %s; redrive will trust it", wording.Amount(n, "message"))
	}
	switch {
	case q.Oldest == 0 && q.Extended && q.History == nil && policyOf(q.Spec).TTL > 0:
		s.note("the backup does not tell the queue's ttl from a message's own; a higher ttl will not extend its messages")
	case q.Oldest >= target.ttl && target.ttl > 0:
		s.note("some of its messages are older than its ttl of %v, and expire at once", target.ttl)
	}
}
