package main

import "weida/broker/queue"

// firstDrop returns the index of a command's first effect that removes a message because the queue was too long. Such
// effects are its last.
func (m *model) firstDrop(effects []queue.Effect) int {
	return len(effects) - int(m.l.state.Counts().Dropped-m.counts.Dropped)
}

// checkDrop checks that a message was dropped only to make the queue as long as its policy allows.
func (m *model) checkDrop(t *tracked) {
	ready := m.l.state.Counts().Ready
	if t.holder != nil || t.move != nil || m.policy.MaxLength == 0 || ready != m.policy.MaxLength {
		m.k.fail("W12 g%d: %v is dropped; %d messages are ready, and the maximum length is %d", m.g, t.m, ready,
			m.policy.MaxLength)
	}
	m.count(droppedOldest)
}

// checkLength checks that a queue is too long only while a consumer is about to take messages.
func (m *model) checkLength() {
	ready, most := m.l.state.Counts().Ready, m.policy.MaxLength
	if most != 0 && ready > most && !m.l.state.CanAssign() {
		m.k.fail("W12 g%d: %d messages are ready, and the maximum length is %d", m.g, ready, most)
	}
}
