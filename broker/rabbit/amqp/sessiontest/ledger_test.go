//go:build full

package sessiontest

import (
	"bytes"
	"slices"
)

// entry is a message in one queue. It leaves the ledger at the end of the round in which it has left the queue.
type entry struct {
	*message
	queue      *queue
	credit     credits     // that its publish was promised to find; nil after that round
	stored     bool        // a client or the observer has seen it
	delivered  bool        // a client has seen it
	mayLag     bool        // it may have been assigned to one consumer while another got later messages
	deliveries []*delivery // those of this round, and the one that was open before

	place place  // where the observer has last seen it
	death string // the reason in its dead letter

	attempts       int // that it had used when the observer last saw it
	attemptsBefore int // the same when the round began
}

type place string

const (
	absent place = "absent"
	ready  place = "ready"
	held   place = "held"
)

func (e *entry) String() string { return e.name + " of " + e.queue.name }

func (e *entry) expires() bool { return e.immediate || e.queue.ttl != unlimited }

// deliveriesIn returns those that are in one of some states.
func (e *entry) deliveriesIn(states ...state) []*delivery {
	return filter(e.deliveries, func(d *delivery) bool { return slices.Contains(states, d.state) })
}

func (e *entry) possibly(states ...state) bool { return len(e.deliveriesIn(states...)) > 0 }

func (e *entry) certainly(states ...state) bool {
	return slices.ContainsFunc(e.deliveriesIn(states...), (*delivery).certain)
}

// mayHaveFailed reports whether the message may have returned because its settle was lost.
func (e *entry) mayHaveFailed() bool {
	return slices.ContainsFunc(e.deliveries, func(d *delivery) bool { return d.ch.uncertain() && !d.ch.spared() })
}

func (q *queue) ready() int {
	return len(filter(q.entries, func(e *entry) bool { return e.place == ready }))
}

// enter adds a message that is on its way to its queues.
func (s *session) enter(m *message) {
	s.round.messages = append(s.round.messages, m)
	for _, q := range m.queues {
		q.entries = append(q.entries, &entry{message: m, queue: q, credit: s.promisedCredit(q, m.from.conn)})
	}
	if m.streamed {
		s.stream.published[m.name] = m
	}
}

// sighted returns the entry of a body that has come from a queue.
func (s *session) sighted(q *queue, body []byte) *entry {
	name := nameIn(body)
	i := slices.IndexFunc(q.entries, func(e *entry) bool { return e.name == name })
	if i < 0 {
		s.failf("%s has %s, which it has given up or was never sent", q.name, name)
	}
	e := q.entries[i]
	if !bytes.Equal(body, e.body()) {
		s.failf("the body of %s has changed", e)
	}
	e.stored = true
	return e
}

func (s *session) recordDelivery(q *queue, d *delivery, body []byte) {
	e := s.sighted(q, body)
	d.entry = e
	// A delivery to a channel that is ending may arrive after the next delivery of its message.
	if d.certain() && !d.ch.closing {
		if e.certainly(open, acked, rejected) {
			s.failf("%s is repeated, although no client has returned it", e)
		}
		if e.delivered && !d.redelivered {
			s.failf("%s is repeated without the mark redelivered", e)
		}
	}
	if q.paused && !q.round.pausing {
		s.failf("%s is delivered during a pause", e)
	}
	if d.consumer != nil && !d.redelivered {
		latest := d.consumer.latest[e.from]
		if latest != nil && e.precedes(latest) {
			q.round.overtaken = append(q.round.overtaken, e)
		}
		d.consumer.latest[e.from] = e.message
	}
	if d.consumer != nil && len(e.deliveries) == 0 {
		d.consumer.checkReturnedOrder(e)
	}
	e.delivered = true
	e.deliveries = append(e.deliveries, d)
	q.round.delivered++
}

// checkReturnedOrder checks that a message which has returned in an earlier round has kept its place.
func (k *consumer) checkReturnedOrder(e *entry) {
	later := func(other *entry) bool { return e.precedes(other.message) }
	if e.place == ready && slices.ContainsFunc(k.round.fresh, later) {
		e.queue.round.overtaken = append(e.queue.round.overtaken, e)
	}
	k.round.fresh = append(k.round.fresh, e)
}

// audit compares a queue's ledger with what the observer has found in the idle cluster.
func (s *session) audit(q *queue) {
	s.auditOrder(q)
	for _, e := range q.entries {
		switch {
		case e.place != held && e.certainly(open):
			s.failf("%s is %s, although a client holds it", e, e.place)
		case e.place != absent && e.death != "":
			s.failf("%s is both %s and a dead letter", e, e.place)
		case e.outcome == nacked && e.stored && len(e.queues) == 1 && !e.streamed && s.round.fault < interruption:
			s.failf("%s is stored, although its publisher got a nack", e)
		case e.place == absent:
			s.auditFate(e)
		default:
			s.auditAttempts(e)
		}
	}
}

// auditAttempts checks that a message has used an attempt only if the application has returned it.
func (s *session) auditAttempts(e *entry) {
	fails := func(ch *channel) bool { return ch.closing && !ch.spared() }
	excused := e.mayHaveFailed() || slices.ContainsFunc(e.deliveries, func(d *delivery) bool { return d.failed }) ||
		slices.ContainsFunc(e.queue.round.gets, fails) ||
		slices.ContainsFunc(s.consumersOf(e.queue), func(k *consumer) bool { return fails(k.ch) })
	if e.attempts > e.attemptsBefore && !excused {
		s.failf("%s has used an attempt, although no client has returned it", e)
	}
}

func (s *session) auditOrder(q *queue) {
	consumers := s.consumersOf(q)
	returns := q.round.newLeader || slices.ContainsFunc(consumers, s.mayReturnUnseen) ||
		slices.ContainsFunc(q.round.gets, (*channel).uncertain)
	competing := len(consumers)+len(q.round.gets) > 1 && (!q.singleActive || q.round.replaced)
	if returns && competing {
		for _, e := range q.entries {
			e.mayLag = true
		}
	}
	for _, e := range q.round.overtaken {
		if !e.mayLag {
			s.failf("%s is delivered after a later message of its publisher", e)
		}
	}
}

// auditFate looks for the reason why a queue does not have a message.
func (s *session) auditFate(e *entry) {
	q := e.queue
	switch {
	case e.death != "":
		s.auditDeadLetter(e)
	case e.possibly(acked), e.possibly(rejected) && !q.deadLetters:
	case q.round.purged, s.mayLoseUnseen(q):
	case !e.stored && e.outcome == nacked && s.round.fullQuota:
	case !e.stored && q.refuses && e.outcome != confirmed && !e.from.uncertain():
		s.auditRefusal(e)
	case !e.stored && !e.due():
	case q.deadLetters:
		s.failf("%s is lost: it has no dead letter", e)
	case e.expires():
		s.auditExpiry(e)
	default:
		s.auditDrop(e)
	}
}

func (s *session) auditDeadLetter(e *entry) {
	switch {
	case e.certainly(acked):
		s.failf("%s is both acked and a dead letter", e)
	case e.death == "rejected" && e.possibly(rejected):
	case e.death == "expired" && e.expires() && !e.certainly(rejected):
		s.auditExpiry(e)
	case e.death == "maxlen" && !e.certainly(rejected):
		s.auditDrop(e)
	default:
		s.failf("%s is a dead letter with the wrong reason %q", e, e.death)
	}
}

// mayLoseUnseen reports whether a message may have gone with no-ack to a client that has not read it.
func (s *session) mayLoseUnseen(q *queue) bool {
	lost := func(ch *channel) bool { return ch.ended && ch.uncertain() }
	return slices.ContainsFunc(q.round.blindGets, lost) ||
		slices.ContainsFunc(s.consumersOf(q), func(k *consumer) bool { return k.noAck && lost(k.ch) })
}

// auditOutcomes checks the nacks of this round, and notes which messages the stream must have.
func (s *session) auditOutcomes() {
	for _, m := range s.round.messages {
		timedOut := s.round.fault >= interruption && !m.kept
		excused := m.refusable() || s.round.fullQuota || m.from.uncertain() || timedOut ||
			slices.ContainsFunc(m.queues, (*queue).abandoned)
		if m.outcome == nacked && !excused {
			s.failf("%s gets a nack without a cause", m.name)
		}
		if m.streamed && m.due() {
			s.stream.due = append(s.stream.due, m)
		}
	}
}

// beginRound keeps only the messages that the queue has, and the deliveries that it counts as open.
func (q *queue) beginRound() {
	q.round = queueRound{paused: q.paused}
	q.entries = filter(q.entries, func(e *entry) bool { return e.place != absent })
	for _, e := range q.entries {
		holders := e.deliveriesIn(open)
		if e.certainly(open) {
			holders = filter(holders, (*delivery).certain)
		}
		e.credit = nil
		e.attemptsBefore = e.attempts
		e.deliveries = nil
		if e.place == held {
			e.deliveries = holders[len(holders)-1:]
		}
	}
}
