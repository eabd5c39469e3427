package main

import (
	"slices"

	"weida/broker/queue"
)

// This file has the model's rules for tokens and withdrawals.

// The least time that is left of a deadline after a resume, and of a lease after a change of leader. Queue time is
// rounded down to milliseconds.
const (
	resumeMargin = second - millisecond
	leaseGrace   = 5*second - millisecond
)

// attach follows an Attach or a Lease.
func (m *model) attach(c *appliedCommand, effects []queue.Effect) {
	h := m.holders[c.Subscription]
	if c.Kind == queue.Lease && m.withdrawnPolls[c.Token] {
		m.count(pollOvertaken) // W3 reports a message that is assigned to it
		return
	}
	if c.Kind == queue.Lease && c.Token == 0 {
		m.withoutTokens[c.Identity] = true
	}
	if h == nil || c.Kind == queue.Lease {
		h = new(holder)
		m.holders[c.Subscription] = h
	}
	resumes := c.Token != 0 && h.token == c.Token && h.identity == c.Identity
	if resumes != slices.ContainsFunc(effects, func(e queue.Effect) bool { return e.Kind == queue.Resumed }) {
		m.k.fail("H3 g%d: session %x has the effects %+v, and its token is known: %v", m.g, c.Session, effects, resumes)
	}
	if h.session == 0 {
		h.place = m.endOfLine()
	}
	if resumes {
		m.resume(c, h)
	} else {
		m.lose(h)
		h.priority, h.timedOut = c.ConsumerPriority, false
	}
	h.session, h.poll, h.identity, h.token = c.Session, c.Kind == queue.Lease, c.Identity, c.Token
}

func (m *model) resume(c *appliedCommand, h *holder) {
	if !h.suspended {
		m.count(resumeOvertakes)
	}
	h.suspended = false
	for _, t := range m.present {
		if t.holder == h {
			m.postpone(t, span{c.proposed, resumeMargin, restAfterResume}, deadlineWaited)
		}
	}
}

// postpone notes the least time that a delivery with a deadline has left. It counts the case if that has passed.
func (m *model) postpone(t *tracked, least span, passed rule) {
	if t.timeout.length == 0 {
		return
	}
	if t.grace = least; t.timeout.from+t.timeout.length < least.from {
		m.count(passed)
	}
}

// suspend follows a Suspend, which ends polls and keeps the deliveries of the other sessions.
func (m *model) suspend(c *appliedCommand) {
	for id, h := range m.holders {
		switch {
		case h.session == 0 || c.Subscription == "" && h.session >= c.Session:
		case c.Subscription != "" && (id != c.Subscription || h.session != c.Session):
		case h.poll:
			m.lose(h)
		default:
			h.suspended = true
		}
	}
	if c.Subscription != "" {
		m.count(streamSuspended)
		return
	}
	for _, t := range m.present {
		if h := t.holder; h != nil && h.poll && h.token != 0 {
			m.postpone(t, span{c.proposed, leaseGrace, restOfLease}, leaseWaited)
		}
	}
}

// suspends reports whether a consumer that may resume has deliveries and no stream.
func (m *model) suspends() bool {
	return slices.ContainsFunc(m.all(), func(t *tracked) bool { return t.holder != nil && t.holder.awaited() })
}

// awaited reports whether the holder's consumer has no stream, and may resume.
func (h *holder) awaited() bool { return h.suspended && h.token != 0 }

// endTokens follows a data-loss event, after which no subscription is resumed.
func (m *model) endTokens() {
	m.history.plain.RecordLoss(0)
	for _, h := range m.holders {
		if !h.poll && h.token != 0 {
			h.token = 0
			m.count(tokenLost)
		}
	}
}

// withdrawPoll follows a WithdrawPoll.
func (m *model) withdrawPoll(c *appliedCommand) {
	m.withdrawnPolls[c.Token] = true
	named := func(h *holder) bool { return h != nil && h.poll && h.token == c.Token && h.identity == c.Identity }
	for _, h := range m.holders {
		if named(h) {
			m.lose(h)
		}
	}
	for _, t := range m.all() {
		if named(t.holder) && (c.Seen == nil || !slices.Contains(*c.Seen, t.offset)) {
			m.count(pollWithdrawn)
			m.withdrawn(t)
		}
	}
}

// withdrawn ends a delivery that does not count as an attempt.
func (m *model) withdrawn(t *tracked) {
	if a := t.open; a.handled && !a.unchecked {
		m.k.fail("H2 g%d: %v is withdrawn, and a handler has seen it", m.g, a)
	}
	m.endDelivery(t, queue.Withdraw)
	t.attempts--
	t.withdrawn = true
}
