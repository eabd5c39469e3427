package main

import (
	"slices"

	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/raftstore"
)

// routedLedger is what the checker knows of a message to an exchange.
type routedLedger struct {
	copies map[raftstore.GroupID]*routedCopy
	first  *routedAttempt // nil until it is sent
	oldest int            // the fewest entries of the control log that the node of any attempt had applied

	incomplete []copies.Outcome // of its attempts that were partial or indeterminate
	// required are the queues that must have it, and stated is the evidence that the caller was told.
	required []raftstore.GroupID
	stated   wire.Evidence
}

// routedCopy is the copy of a message for one queue. All attempts send the same.
type routedCopy struct {
	of       *routedMessage
	m        *message
	evidence []wire.Evidence // of every confirmation by the queue
	stored   bool            // the queue's log has it
	lost     bool            // the log once lost it; Q2 and P2 judge whether it was allowed to
}

// attempted records an attempt when its caller sends it.
func (k *checker) attempted(a *routedAttempt) {
	m := a.m
	if m.first == nil {
		m.first, m.oldest, m.copies = a, a.applied, map[raftstore.GroupID]*routedCopy{}
	}
	m.oldest = min(m.oldest, a.applied)
}

// routesSince returns every route that a node may have used for a message, if it had applied some entries.
func (k *checker) routesSince(entries int, m *routedMessage) []route {
	return k.routes.since(entries, m.caller.exchange, m.routingKey)
}

// copyOf returns the checker's record of the copy that a node is about to send.
func (k *checker) copyOf(a *routedAttempt, sent *message) *message {
	c := a.m.copies[sent.group]
	if c == nil {
		c = &routedCopy{of: a.m, m: sent}
		a.m.copies[sent.group], sent.routed = c, c
		k.created(sent)
	}
	return c.m
}

// copyStored checks a copy that a queue has stored.
func (k *checker) copyStored(c *routedCopy) {
	m, g := c.of, c.m.group
	if c.stored {
		k.fail("E2 g%d stores a second copy of %v", g, m)
	}
	if !slices.ContainsFunc(k.routesSince(m.oldest, m), func(r route) bool { return slices.Contains(r.queues, g) }) {
		k.fail("E3 g%d stores a copy of %v, and was never bound for its key %q", g, m, m.routingKey)
	}
	if c.stored = true; slices.Contains(m.incomplete, copies.Partial) {
		k.stats.rule(missingCopyAdded)
	}
}

// copyRepeated counts a copy that a queue has recognized.
func (k *checker) copyRepeated(c *routedCopy) {
	m := c.of
	k.stats.rule(map[retryBy]rule{bySequence: copyRepeatedBySequence, byKey: copyRepeatedByKey}[m.caller.retry])
	if m.sending != nil && m.sending.node != m.first.node {
		k.stats.rule(copyRepeatedByOtherNode)
	}
}

// copyConfirmed records the evidence that a queue's leader gives for a copy. Q8 proves it.
func (k *checker) copyConfirmed(leader *node, c *routedCopy, e wire.Evidence) {
	if c.evidence = append(c.evidence, e); k.afterCopy != nil {
		k.afterCopy(leader)
	}
}

// routedAnswer checks an answer when the caller gets it.
func (k *checker) routedAnswer(a *routedAttempt, answer routedAnswer) {
	m := a.m
	k.note("%v through n%d is %s, with %v; code %d", m, a.node, answer.outcome, answer.evidence, answer.refusal)
	routes := k.routesSince(a.applied, m)
	switch answer.outcome {
	case copies.Partial, copies.Indeterminate:
		m.incomplete = append(m.incomplete, answer.outcome)
	case copies.Refused:
		if answer.refusal == wire.Unroutable {
			k.checkUnroutable(m, routes, unroutableRefused)
		} else if answer.refusal == wire.NotOffered {
			k.stats.rule(wantNotOffered)
		}
	case copies.OK, copies.BelowRequest:
		if answer.evidence.IsZero() {
			k.checkUnroutable(m, routes, unroutableAllowed)
			return
		}
		if want := m.original.want; !want.IsZero() && answer.evidence.Covers(want) != (answer.outcome == copies.OK) {
			k.fail("E4 %v wanted %v, and is %s with %v", m, want, answer.outcome, answer.evidence)
		}
		m.required, m.stated = boundThroughout(routes), answer.evidence
		k.checkCopies(m)
		k.countComplete(m, answer.outcome, routes)
	}
}

// boundThroughout returns the queues that all routes reach.
func boundThroughout(routes []route) []raftstore.GroupID {
	return slices.DeleteFunc(slices.Clone(routes[0].queues), func(g raftstore.GroupID) bool {
		return slices.ContainsFunc(routes, func(r route) bool { return !slices.Contains(r.queues, g) })
	})
}

// checkUnroutable checks a message of which a node says that it matches no queue.
func (k *checker) checkUnroutable(m *routedMessage, routes []route, what rule) {
	if !slices.ContainsFunc(routes, func(r route) bool { return len(r.queues) == 0 }) {
		k.fail("E1 %v counts as unroutable, and its key %q reached a queue throughout", m, m.routingKey)
	}
	k.stats.rule(what)
}

// checkCopies checks that each queue that must have a message has it, at the evidence that its caller was told.
func (k *checker) checkCopies(m *routedMessage) {
	for _, g := range m.required {
		c := m.copies[g]
		mayBeAbsent := m.stated.Replicas == 0 || c != nil && c.lost && m.stated.Persistence < wire.Flushed
		switch {
		case c == nil || len(c.evidence) == 0 || !c.stored && !mayBeAbsent:
			k.fail("E1 %v is confirmed as %v, and g%d has no copy, although it was bound for %q throughout", m, m.stated, g,
				m.routingKey)
		case !slices.ContainsFunc(c.evidence, func(e wire.Evidence) bool { return e.Covers(m.stated) }):
			k.fail("E4 %v is confirmed as %v, and g%d has confirmed only %v", m, m.stated, g, c.evidence)
		}
	}
}

// countComplete counts the cases of a message that all its queues have.
func (k *checker) countComplete(m *routedMessage, outcome copies.Outcome, routes []route) {
	count := func(what rule, happened bool) {
		if happened {
			k.stats.rule(what)
		}
	}
	count(severalCopies, len(m.required) > 1)
	count(copiesBelowRequest, outcome == copies.BelowRequest)
	count(partialCompleted, slices.Contains(m.incomplete, copies.Partial))
	count(indeterminateCompleted, slices.Contains(m.incomplete, copies.Indeterminate))
	count(evidenceDiffers, slices.ContainsFunc(m.required, func(g raftstore.GroupID) bool {
		return m.copies[g] != nil && !slices.Contains(m.copies[g].evidence, m.stated)
	}))
	differs := func(r route) bool { return !slices.Equal(r.queues, routes[0].queues) }
	count(routeChangesInAttempt, slices.ContainsFunc(routes, differs))
	count(routeChangesBeforeRetry, len(m.incomplete) > 0 && differs(k.routesSince(m.first.applied, m)[0]))
	for _, what := range routes[0].cases {
		count(what, len(routes) == 1)
	}
}
