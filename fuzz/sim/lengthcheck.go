package main

import "weida/broker/queue"

// firstDrop returns the index of a command's first effect that removes a message because the queue was too long. Such
// effects are its last.
func (m *model) firstDrop(effects []queue.Effect) int {
	return len(effects) - int(m.l.state.Counts().Dropped-m.counts.Dropped)
}

func (m *model) drops() bool { return m.policy.HasMaxLength() && !m.policy.RejectPublish }

// checkRejection checks that a queue refuses a publish for its length only at that length, and stores none beyond it.
// before is the number of messages that were ready. A scheduled message is never refused for the length.
func (m *model) checkRejection(e queue.Effect, before uint64, scheduled bool) {
	full := m.policy.RejectPublish && !scheduled && before >= m.policy.MaxLength
	if e.Kind == queue.Published && full || e.Reason == queue.TooLong && !full {
		m.k.fail("W12 g%d: a publish has the effect %+v; %d messages were ready, and the policy is %+v", m.g, e, before,
			m.policy)
	} else if e.Reason == queue.TooLong {
		m.count(refusedAtLength)
	}
}

// checkDrop checks that a message was dropped only to make the queue as long as its policy allows.
func (m *model) checkDrop(t *tracked) {
	ready, most := m.l.state.Counts().Ready, m.policy.MaxLength
	if t.holder != nil || t.move != nil || !m.drops() || ready < most || ready > most+m.spared {
		m.k.fail("W12 g%d: %v is dropped; %d messages are ready, and the maximum length is %d", m.g, t.m, ready,
			m.policy.MaxLength)
	}
	m.count(droppedOldest)
}

// checkLength checks that a queue is too long only while a consumer is about to take messages, or by what a
// close has returned. A close drops nothing.
func (m *model) checkLength(c *appliedCommand) {
	counts := m.l.state.Counts()
	ready, most := counts.Ready, m.policy.MaxLength
	beyond := max(ready+counts.Unsettled, most) - most
	spares := c.Kind == queue.CloseConsumer || c.Kind == queue.DetachSparing
	if m.spared = min(m.spared, beyond); spares && m.drops() {
		if m.spared = beyond; counts.Dropped != m.counts.Dropped {
			m.k.fail("O2 g%d: closing %q has dropped messages", m.g, c.Subscription)
		}
	}
	if m.drops() && ready > most+m.spared && !m.l.state.CanAssign() {
		m.k.fail("W12 g%d: %d messages are ready, and the maximum length is %d", m.g, ready, most)
	}
}
