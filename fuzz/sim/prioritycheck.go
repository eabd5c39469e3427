package main

import (
	"strconv"

	"weida/broker/wire"
)

// prioritize gives some messages of every second producer a priority, or a header of that name that is none.
func (m *message) prioritize() {
	values := [...]string{"", "1", "", "31", "1", "0", "256", "200", "32"}
	if v := values[m.seq%uint64(len(values))]; v != "" && m.instance%2 == 0 {
		m.headers = append(m.headers, wire.Header{Key: wire.HeaderPriority, Value: v})
	}
}

// priority returns the priority that a message's headers ask for.
func (m *message) priority() uint8 {
	n, err := strconv.ParseUint(m.headers.Get(wire.HeaderPriority), 10, 8)
	if err != nil {
		return 0
	}
	return uint8(n)
}

// notePriority checks the priority with which a message is stored.
func (m *model) notePriority(c *appliedCommand, t *tracked) {
	if t.priority = c.Priority; t.priority != t.m.priority() {
		m.k.fail("W9 g%d: %v has the priority %d, and is stored with %d", m.g, t.m, t.m.priority(), t.priority)
	}
	m.prioritized = m.prioritized || t.priority > 0
}

// checkPriority checks that a message that is assigned passes none that should come first. It compares with those that
// are certainly ready: they have no delay and no time to live. A stalled consumer gets only first attempts, so a first
// attempt may pass a message that has had one.
func (m *model) checkPriority(t *tracked) {
	if !m.prioritized || m.policy.TTL != 0 || m.policy.TTLZero {
		return
	}
	for _, other := range m.all() {
		switch {
		case other.holder != nil || other.move != nil || other.dead != 0 || other.doomed != 0 || other.immediate:
		case other.group != "" || t.group != "" && other.priority == t.priority: // it may be blocked, and groups take turns
		case other.m.delay+other.m.ttl > 0 || other.wait.length > 0 || other.attempts > 0 && (t.attempts == 0 || m.k.o.work):
		case other.priority > t.priority || other.priority == t.priority && other.offset < t.offset:
			m.k.fail("W9 g%d: %v of priority %d is assigned before %v of priority %d", m.g, t.m, t.priority, other.m,
				other.priority)
		case other.offset < t.offset:
			m.count(priorityPasses)
		}
	}
}
