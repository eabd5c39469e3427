package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/internal/admin/wording"
	"weida/internal/cluster/feature"
	"weida/internal/protocol/schedule"
)

// This file decides how a message of a backup is published. The plan and the load both use it, so they agree.

// The longest delay or time to live of a message, below feature.LongTimes and from then on.
const (
	delayMax     = wire.DurationMax * time.Millisecond
	longDelayMax = feature.LongTimeMaxMS * time.Millisecond
)

// restoreTarget is what decides that for one queue.
type restoreTarget struct {
	queue     string
	ttl       time.Duration // the queue's
	keepsDead bool          // otherwise a dead message is restored as ready
	exact     bool          // the cluster takes wire.Restored
	longTimes bool          // the cluster has reached feature.LongTimes
	bounded   bool          // the queue has a maximum length, which restored messages may exceed
	scheduled bool          // the queue gets scheduled messages
}

func (r *restoreRun) targetOf(s *restoreStep) restoreTarget {
	policy := policyOf(s.spec())
	t := restoreTarget{queue: s.queue.Name, ttl: time.Duration(policy.TTL), exact: r.version >= control.MaintenanceVersion}
	t.scheduled = s.queue.Scheduled && r.version >= feature.DelayedExchanges
	t.longTimes = r.version >= feature.LongTimes
	t.bounded = policy.HasMaxLength() && r.version >= feature.RestoredSurplus
	// Dead messages also wait in a queue that has lost its dead-letter queue. A queue that an operator has created without
	// one gets them as ready.
	t.keepsDead = policy.KeepsDeadLetters() || t.exact && !policyOf(s.queue.Spec).KeepsDeadLetters()
	return t
}

// message returns a message without its body.
func (t *restoreTarget) message(p *archive.Properties) client.Message {
	most := delayMax
	if t.longTimes {
		most = longDelayMax
	}
	m := client.Message{Headers: p.Headers, Delay: min(p.Delay, most), TTL: min(p.TTL, most)}
	if p.TTL > most+time.Second {
		m.TTL = 0 // only a queue's ttl is this long, and the queue applies it again
	}
	restored := wire.Restored{Age: uint64(p.Age.Milliseconds()), UntrustedOrigin: p.Origin == archive.OriginUntrusted}
	if p.Dead != "" && t.keepsDead {
		restored.Dead, restored.Attempts = p.Dead, p.Attempts
	}
	// With an age, it passes the queue's limits.groupMessages and its maximum length, and new messages await its arrival.
	if t.bounded || t.scheduled || (t.exact && p.Headers.Get(wire.HeaderGroup) != "") {
		restored.Age = max(restored.Age, 1)
	}
	switch {
	case !t.exact:
		t.approximate(&m, &restored)
	case restored != wire.Restored{} || m.Delay > 0 || p.Headers.Get(schedule.Header) != "":
		m.Restored = &restored
	}
	return m
}

// approximate expresses what it can of r in an ordinary message.
//
// A dead message gets a delay, so that no consumer receives it, and a time to live that ends at once. Its headers tell
// the mover the original reason and attempts.
func (t *restoreTarget) approximate(m *client.Message, r *wire.Restored) {
	if r.Dead != "" {
		m.Delay, m.TTL = delayMax, time.Millisecond
		m.Headers = append(
			slices.DeleteFunc(slices.Clone(m.Headers), func(h wire.Header) bool { return wire.IsDeadLetterHeader(h.Key) }),
			wire.Header{Key: wire.HeaderOriginQueue, Value: t.queue},
			wire.Header{Key: wire.HeaderReason, Value: r.Dead},
			wire.Header{Key: wire.HeaderAttempts, Value: strconv.FormatUint(r.Attempts, 10)},
		)
	}
	// A queue refuses a delay that reaches its ttl, unless the message's own ttl ends as early. Delays are rounded up.
	if t.ttl > 0 && m.Delay+time.Millisecond > t.ttl {
		m.TTL = min(cmp.Or(m.TTL, t.ttl), t.ttl)
	}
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

// checkProperties checks that the cluster takes the properties of a queue's messages, and notes what will differ.
func (p *restorePlanner) checkProperties(s *restoreStep) error {
	q, target := s.queue, p.targetOf(s)
	if q.Extended && p.version < control.DeliveryVersion {
		return fmt.Errorf("its messages have headers, delays or times to live, which need cluster version %d; upgrade "+
			"all nodes", control.DeliveryVersion)
	}
	if q.LargeHeaders && p.version < feature.LargeHeaders {
		return fmt.Errorf("its messages have large headers, which need cluster version %d; upgrade all nodes",
			feature.LargeHeaders)
	}
	if q.Longest > delayMax+time.Second && !target.longTimes {
		s.note("at cluster version %d, a delay ends after 365 days, and a longer ttl of a message is dropped", p.version)
	}
	if q.DelayedInGroups > 0 && policyOf(s.spec()).GroupConcurrency != 0 {
		s.note("a delay or a backoff puts %s before the messages of delayed exchanges in the same group",
			wording.Amount(q.DelayedInGroups, "message"))
	}
	if q.Dead > 0 && !target.keepsDead {
		s.note("it has no dead-letter queue, so what was dead is ready: %s", wording.Amount(q.Dead, "message"))
	}
	if len(q.Copies) > 0 && p.version < feature.RestoredCopies {
		s.note("at cluster version %d, its dead messages go again to the targets that they had reached", p.version)
	}
	if n := q.Origins[archive.OriginUnknown]; n > 0 && target.exact {
		s.note("the backup does not say who wrote the origin of %s; redrive will trust it", wording.Amount(n, "message"))
	}
	if n := q.Origins[archive.OriginTrusted] + q.Origins[archive.OriginUntrusted]; n > 0 && !target.exact {
		s.note("cluster version %d cannot record who wrote the origin of %s; redrive them with --to", p.version,
			wording.Amount(n, "message"))
	}
	switch {
	case q.Oldest == 0 && q.Extended && q.History == nil && policyOf(q.Spec).TTL > 0:
		s.note("the backup does not tell the queue's ttl from a message's own; a higher ttl will not extend its messages")
	case q.Oldest > 0 && !target.exact:
		s.note("at cluster version %d, the queue's ttl starts again for its messages", p.version)
	case q.Oldest >= target.ttl && target.ttl > 0:
		s.note("some of its messages are older than its ttl of %v, and expire at once", target.ttl)
	}
	return nil
}
