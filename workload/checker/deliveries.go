package checker

import (
	"cmp"

	"weida/internal/lists"
)

// deliveries checks Attempts, DeliveryOrder, OneHolder and the part of Settles that consumers observe.
type deliveries struct {
	*scope
	reports  *reports
	sessions map[sessionPriority]place // the last first delivery
}

type sessionPriority struct {
	session  string
	priority uint8
}

// delivery is one attempt of one message.
type delivery struct {
	attempt, term uint64
	t             Time
	mark
	unanswered int  // accepts and rejects of it whose result is unknown
	removed    bool // an accept or reject of it was confirmed
	asked      Time // when that settle was requested
	verb       Verb
	settled    mark
}

func (m *message) delivery(attempt, term uint64) *delivery {
	return lists.First(m.deliveries, func(d *delivery) bool { return d.attempt == attempt && d.term == term })
}

// deliver checks and records a delivery of m.
func (x *deliveries) deliver(m *message, e *Deliver) {
	x.checked(Settles)
	// With several consumers, an earlier attempt may be recorded after the settle of a later one.
	switch g := m.gone; {
	case g == nil || !e.Sole && (e.Attempt <= g.attempt || e.Term != g.term):
	case x.mayUnsettle(g.asked):
		x.reports.returned(m)
	default:
		m.doubled = true
		x.violate(Settles, m.shown(g.mark, g.settled), "%v is delivered as attempt %d after the %s of attempt %d was "+
			"confirmed", m, e.Attempt, g.verb, g.attempt)
	}
	x.checkOrder(m, e)
	x.checked(Attempts)
	if e.Attempt == 0 || e.Attempt <= m.attempts && !x.mayRewind(m.began) {
		x.violate(Attempts, m.shown(), "%v is delivered as attempt %d after %d deliveries", m, e.Attempt, m.attempts)
	}
	for _, d := range m.deliveries {
		if (d.attempt == e.Attempt || e.Sole && d.attempt > e.Attempt) && d.term == e.Term && !m.copied() &&
			!x.mayRewind(d.t) {
			x.violate(Attempts, m.shown(d.mark), "%v is delivered as attempt %d after attempt %d", m, e.Attempt, d.attempt)
		}
	}
	if d := m.delivery(e.Attempt, e.Term); d != nil && !m.copied() {
		d.t, d.mark = x.now(), x.here()
		return
	}
	m.deliveries = append(m.deliveries, &delivery{attempt: e.Attempt, term: e.Term, t: x.now(), mark: x.here()})
}

// checkOrder checks the first deliveries of a session. A queue that lost unconfirmed messages reuses their offsets in a
// higher term. A written queue with several replicas may also lose the first delivery of a message that it keeps.
func (x *deliveries) checkOrder(m *message, e *Deliver) {
	if e.Attempt != 1 || e.Session == "" || m.delayed {
		return
	}
	id := sessionPriority{e.Session, e.Priority}
	last, ok := x.sessions[id]
	if ok && last.offset > e.Offset && m.began < e.Withdrawn {
		return
	}
	x.checked(DeliveryOrder)
	before := m.delivery(1, e.Term)
	undone := before != nil && x.mayRewind(before.t) // as when a power cut takes back a consumer's credit
	if ok && !undone && last.offset >= e.Offset && (last.term >= e.Term || !x.mayRewind(last.at)) &&
		(x.owned || !x.blackout(last.at)) {
		x.violate(DeliveryOrder, []mark{last.mark}, "%v, session %s: the first delivery of offset %d comes after that of "+
			"offset %d", x.scope, e.Session, e.Offset, last.offset)
	}
	x.sessions[id] = place{e.Offset, e.Term, x.now(), x.here()}
}

// counted checks the number of deliveries that an audit shows for m.
func (x *deliveries) counted(m *message, n uint64) {
	x.checked(Attempts)
	least := m.attempts
	for _, d := range m.deliveries {
		least = max(least, d.attempt)
	}
	if n < least && !m.copied() && !x.mayRewind(m.began) {
		x.violate(Attempts, m.shown(), "%v has had %d deliveries, but the queue counts %d", m, least, n)
	}
	m.attempts = n
}

// remove records a confirmed accept or reject of d that was requested at a time.
func (x *deliveries) remove(m *message, d *delivery, verb Verb, asked Time) {
	x.checked(OneHolder)
	x.checked(Settles)
	d.asked, d.verb = asked, verb
	durable := !m.copied() && !x.mayUnsettle(asked)
	if durable && m.first().term != d.term {
		x.violate(Settles, m.shown(d.mark), "%v: the settle of its copy of term %d is confirmed, but that copy was lost",
			m, d.term)
	}
	for _, other := range m.deliveries {
		if !durable || other.term != d.term || other == d {
			continue
		}
		// Either settle may be the one that a fault undid, because answers can arrive out of order.
		if other.removed && !x.mayUnsettle(other.asked) {
			x.violate(OneHolder, m.shown(other.settled, d.mark), "%v was removed by both attempt %d and attempt %d", m,
				other.attempt, d.attempt)
		}
		if other.attempt > d.attempt && !x.mayRewind(other.t) {
			x.violate(Settles, m.shown(other.mark, d.mark), "%v: the settle of attempt %d is confirmed, but attempt %d was "+
				"delivered", m, d.attempt, other.attempt)
		}
	}
	d.removed, d.settled = true, x.here()
	m.gone = cmp.Or(m.gone, d)
}
