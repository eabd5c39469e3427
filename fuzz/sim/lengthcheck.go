package main

import (
	"slices"

	"weida/broker/queue"
)

// noteDrops finds the messages that a command has removed because the queue was too long. Their effects are its last.
func (m *model) noteDrops(effects []queue.Effect) {
	left := m.l.state.Counts().Dropped - m.counts.Dropped
	for _, e := range slices.Backward(effects) {
		if t := m.present[e.Ref]; left > 0 && e.Kind == queue.Freed && t != nil {
			t.surplus = true
		}
		if left > 0 && e.Kind == queue.Freed {
			left--
		}
	}
}

// checkDrop checks that a message was dropped only to make the queue as long as its policy allows.
func (m *model) checkDrop(t *tracked) {
	ready := m.l.state.Counts().Ready
	if t.holder != nil || t.move != nil || m.policy.MaxLength == 0 || ready != m.policy.MaxLength {
		m.k.fail("W10 g%d: %v is dropped; %d messages are ready, and the maximum length is %d", m.g, t.m, ready,
			m.policy.MaxLength)
	}
	m.count(droppedOldest)
}

// checkLength checks that a queue is too long only while a consumer is about to take messages.
func (m *model) checkLength() {
	ready, most := m.l.state.Counts().Ready, m.policy.MaxLength
	if most != 0 && ready > most && !m.l.state.CanAssign() {
		m.k.fail("W10 g%d: %d messages are ready, and the maximum length is %d", m.g, ready, most)
	}
}
