package main

import (
	"slices"

	"weida/broker/queue"
	"weida/broker/wire"
)

// hasGroups reports whether the queues of this run have message groups at times, in place of a maximum length.
func (c *cluster) hasGroups() bool { return c.o.seed%2 == 1 }

// noteGroup gives a message the group of its header, if the queue has groups.
func (m *model) noteGroup(t *tracked) {
	if m.policy.GroupConcurrency != 0 {
		t.group, t.concurrency = t.m.headers.Get(wire.HeaderGroup), m.policy.GroupConcurrency
	}
}

// checkGroups judges the deliveries that a command has made. The deaths of that command must be known.
func (m *model) checkGroups(effects []queue.Effect) {
	for _, e := range effects {
		if t := m.byOff[e.Offset]; e.Kind == queue.Assigned && t != nil && t.group != "" {
			m.checkGroup(t)
		}
	}
}

func (m *model) checkGroup(t *tracked) {
	members := slices.DeleteFunc(m.all(), func(x *tracked) bool { return x.group != t.group || x.dead != 0 })
	var open, allowed uint64
	for _, x := range members {
		if x.offset < t.offset && !x.scheduled && x.concurrency == 1 && t.concurrency == 1 {
			m.k.fail("W13 g%d: %v is assigned before %v of its group %q has ended", m.g, t.m, x.m, t.group)
		}
		if x.holder != nil {
			open, allowed = open+1, max(allowed, x.concurrency)
		}
	}
	switch {
	case open > allowed && allowed > 1:
		m.k.fail("W14 g%d: with %v, the group %q has %d open deliveries of %d", m.g, t.m, t.group, open, allowed)
	case open < allowed || uint64(len(members)) == open:
	case allowed > 1:
		m.count(groupAtItsCap)
	case t.attempts > 1:
		m.count(groupWaitsForRetry)
	}
}
