package checker

import (
	"cmp"
	"fmt"

	"weida/broker/client"
	"weida/broker/wire"
)

// queue routes the events of one queue to the parts that check them.
type queue struct {
	*scope
	placement  placement
	retention  retention
	reports    *reports
	deliveries deliveries
	ordering   ordering
	accounting accounting
	admission  admission
	operations operations
	progress   progress

	options  *Options
	routing  *routing
	replicas int  // 0 if unknown
	moved    Time // when its replicas were last changed
	closed   Time // since when it must store no new message; 0 if it is open
	closing  mark
}

func newQueue(s *scope, o *Options, exchange *routing) *queue {
	r := &reports{scope: s}
	return &queue{
		scope: s, options: o, reports: r, routing: exchange,
		placement: placement{
			scope: s, messages: make(map[identity]*message), offsets: make(map[uint64]*message),
			producers: make(map[string]sequences), reports: r,
		},
		retention: retention{
			scope: s, reports: r, required: make(map[*message]bool), undecided: make(map[*message]bool),
		},
		deliveries: deliveries{scope: s, reports: r, sessions: make(map[sessionPriority]place)},
		ordering:   ordering{scope: s, streams: make(map[string][]*message)},
		accounting: accounting{scope: s, since: window{began: s.now()}},
		admission:  admission{scope: s},
		operations: operations{scope: s, limit: o.LinearMax},
	}
}

// publishCall is a Publish without an answer.
type publishCall struct {
	m      *message
	want   wire.Want
	ticket ticket
}

func (q *queue) publish(e *Publish) publishCall {
	p := q.send(e)
	if q.report.Counted.Published++; p.m.sends > 1 {
		q.report.Counted.Resent++
	}
	return p
}

// send records a send that may reach the queue.
func (q *queue) send(e *Publish) publishCall {
	m := q.placement.send(e)
	if m.sends == 1 {
		m.delayed = e.Delay > 0
		q.ordering.add(m)
	}
	p := publishCall{m, e.Want.Evidence, q.admission.send(m)}
	q.retention.sent(m)
	q.progress.used, q.progress.lastSend = true, q.here()
	return p
}

// unanswered ends a send to an exchange whose answer does not name the queue.
func (q *queue) unanswered(m *message, refused bool) {
	if m.open--; refused {
		m.refused++
		q.placement.checkRefused(m)
	}
}

func (q *queue) answer(c *call, e *Answer) {
	m, want, n := c.publish.m, c.publish.want, &q.report.Counted
	m.open--
	if q.options.SingleNode {
		m.limited = m.limited || q.admission.limited()
		q.admission.answer(m, want, c.publish.ticket, e, q.retention.deleting > 0)
	}
	switch e.Outcome {
	case client.OK, client.BelowRequest:
		q.checked(Held)
		if !want.IsZero() && e.Evidence.Covers(want) != (e.Outcome == client.OK) {
			q.violate(Held, m.shown(c.mark), "%v asked for %v and got %v with outcome %s", m, want, e.Evidence, e.Outcome)
		}
		if e.Outcome == client.OK {
			n.Confirmed++
			m.level = want
		} else {
			m.level = e.Evidence.Evidence
			n.Below++
		}
		if e.Repeat {
			n.Repeats++
		}
		if e.Committed {
			q.confirm(c, e)
			return
		}
		n.Uncommitted++
		m.accepted = true
		q.operations.record(c.began, op{kind: opPublish, m: m, fate: Unknown})
	case client.Refused:
		if n.Refused++; e.Code == wire.QueueFull || e.Code == wire.TooLarge {
			n.OverLimit++
		}
		if m.refused++; m.alwaysRefused() {
			q.admission.release(1)
		}
		q.placement.checkRefused(m)
	case client.Indeterminate:
		n.Unknown++
		q.operations.record(c.began, op{kind: opPublish, m: m, fate: Unknown})
	default:
		q.violate(Form, m.shown(c.mark), "%v has the unknown outcome %q", m, e.Outcome)
	}
}

// confirm handles an answer that says that the message is committed.
func (q *queue) confirm(c *call, e *Answer) {
	m := c.publish.m
	q.operations.record(c.began, op{kind: opPublish, m: m, fate: Done, offset: e.Offset, term: e.Term})
	// A written queue with several replicas answers "stored" while it counts only one of them, and is no owner then.
	q.owned = q.owned || e.Evidence.Level() == "stored" && (!q.written || q.fewest <= 1)
	if q.closed > 0 && c.began > q.closed {
		q.checked(Linear)
		q.violate(Linear, m.shown(c.mark, q.closing), "%v is confirmed although it was sent after the queue's deletion", m)
		return
	}
	own := proofs{written: proof{int(e.Evidence.Replicas), c.began}}
	if e.Evidence.Persistence == wire.Flushed {
		own.flushed = own.written
		q.report.Counted.Flushed++
	} else {
		q.report.Counted.Written++
	}
	// The position is checked first: only earlier evidence decides whether the message may have moved.
	evicted := q.locate(m, e.Offset, e.Term, q.mayLose(own))
	if !m.confirmed || own.written.n > m.written.n || own.flushed.n > m.flushed.n {
		m.claims = append(m.claims, claim{own, q.now()})
	}
	m.written.raise(own.written)
	m.flushed.raise(own.flushed)
	if !m.confirmed {
		m.confirmed, m.answered, m.answer = true, q.now(), q.here()
		q.retention.require(m)
	}
	if evicted == m { // the answer arrived after its offset was seen with another message
		q.reports.lost(m, place{e.Offset, e.Term, q.now(), q.here()})
	}
	if evicted != nil {
		q.retention.evicted(evicted)
	}
}

// locate records a reported position of m and returns the message that a fault took from that offset, if any.
func (q *queue) locate(m *message, offset, term uint64, stale bool) *message {
	added, evicted := q.placement.locate(m, place{offset, term, q.now(), q.here()}, stale)
	q.ordering.changed = true
	if added && q.accounting.located(offset) {
		audit := q.retention.audit
		if m.began > q.retention.audited {
			q.violate(Offsets, m.shown(audit), "%v is at offset %d, which was assigned before it was sent", m, offset)
		}
		m.missed = &audit // it was stored and removed before that audit
	}
	return evicted
}

// show checks a message that a delivery, an audit or a dump shows. It returns nil if no such message was published.
func (q *queue) show(s *Stored, how string) *message {
	if !q.routing.mayHold(q, s, how) {
		return nil
	}
	m := q.placement.identify(s, how)
	if m == nil {
		return nil
	}
	if evicted := q.locate(m, s.Offset, s.Term, q.mayRewind(m.began)); evicted != nil && evicted != m {
		q.retention.evicted(evicted)
	}
	q.retention.require(m)
	return m
}

func (q *queue) deliver(e *Deliver) {
	if q.report.Counted.Delivered++; e.Attempt > 1 {
		q.report.Counted.Redelivered++
	}
	if m := q.show(&e.Stored, "delivers"); m != nil {
		if e.Priority != m.priority {
			q.violate(Phantom, m.shown(), "%v has priority %d, but is delivered with %d", m, m.priority, e.Priority)
		}
		q.retention.checkNotBack(m)
		q.deliveries.deliver(m, e)
		q.operations.record(m.began, op{kind: opDeliver, m: m, fate: Done, offset: e.Offset, attempt: e.Attempt})
	}
}

// settleCall is a Settle without an answer. d is nil if the delivery is not known.
type settleCall struct {
	op
	d *delivery
}

func (q *queue) settle(e *Settle) (s settleCall) {
	m := q.placement.offsets[e.Offset]
	if m != nil {
		s.d = m.delivery(e.Attempt, e.Term)
	}
	if s.d == nil {
		// The delivery itself may have been a violation, or a fault may have given its offset to another message.
		if q.report.OK() && (m == nil || m.first().term <= e.Term || !q.mayRewind(0)) {
			q.violate(Form, nil, "%v: offset %d, attempt %d is settled but was not delivered", q.scope, e.Offset, e.Attempt)
		}
		return s
	}
	s.op = op{kind: opSettle, m: m, fate: Unknown, offset: e.Offset, attempt: e.Attempt, verb: e.Verb}
	if q.accounting.settles(e.Verb).possible++; e.Verb != Release {
		s.d.unanswered++
	}
	return s
}

func (q *queue) settled(c *call, e *Settled) {
	s, n := c.settle, &q.report.Counted
	if s.fate = e.Fate; e.Fate != Refused {
		q.operations.record(c.began, s.op)
	}
	if e.Fate != Unknown && s.verb != Release {
		s.d.unanswered -= min(s.d.unanswered, 1)
	}
	switch e.Fate {
	case Unknown:
		n.SettlesUnknown++
	case Refused:
		q.accounting.settles(s.verb).resolve(1, 0)
		if e.Exclusive && q.retention.deleting == 0 {
			q.violate(Errors, s.m.shown(c.mark), "%v: the settle of attempt %d is refused although no other consumer had "+
				"the subscription", s.m, s.attempt)
		}
	case Done:
		q.accounting.settles(s.verb).resolve(1, 1)
		n.Settled++
		switch s.verb {
		case Release:
			n.Released++
			return
		case Accept:
			n.Accepted++
		case Reject:
			n.Rejected++
		}
		if s.m.gone == nil {
			q.accounting.backlog--
			q.admission.release(1)
		}
		q.deliveries.remove(s.m, s.d, s.verb, c.began)
		delete(q.retention.required, s.m)
	}
}

// purge starts a purge and returns the offset below which every message was stored before it.
func (q *queue) purge() (bound uint64) {
	q.retention.purging++
	q.operations.unmodelled = true
	q.accounting.since.purged.possible += unbounded
	return max(q.accounting.base.In, q.accounting.since.next)
}

func (q *queue) purged(bound uint64, e *Purged) {
	a := &q.accounting
	if q.retention.purging--; e.Fate == Refused {
		a.since.purged.resolve(unbounded, 0)
		return
	}
	if q.retention.purged = q.now(); e.Fate == Done {
		q.report.Counted.Purges++
		q.report.Counted.Purged += int(e.Count)
		a.since.purged.resolve(unbounded, e.Count)
		a.since.purges = append(a.since.purges, purge{bound, e.Left, q.here()})
		a.backlog -= int(e.Count)
		q.admission.release(e.Count)
	}
}

func (q *queue) failure(e *Failure) {
	if e.Corrupt {
		q.violate(Phantom, nil, "%v: %s failed: %s", q.scope, e.Doing, e.Text)
	}
	if q.options.SingleNode {
		q.admission.checkCause(e.Code, q.retention.deleting > 0, nil, fmt.Sprintf("%s failed (%s)", e.Doing, e.Text))
	}
}

func (q *queue) audit(e *Audit) {
	q.report.Counted.Audits++
	q.report.Counted.Audited += len(e.Messages)
	undelivered := false // is reported once
	for i := range e.Messages {
		s := &e.Messages[i]
		if i > 0 && s.Offset <= e.Messages[i-1].Offset {
			q.violate(Offsets, nil, "%v lists offset %d after offset %d", q.scope, s.Offset, e.Messages[i-1].Offset)
		}
		m := q.show(s, "lists")
		if m == nil {
			continue
		}
		q.retention.listed(m)
		q.reports.listed(m, s)
		if n, ok := e.Attempts[s.Offset]; ok {
			q.deliveries.counted(m, n)
		}
		if e.Final && !undelivered && (e.Since == "" || s.Producer != e.Since) {
			undelivered = true
			q.checked(Liveness)
			q.violate(Liveness, m.shown(), "%v and %d more were never delivered, although consumers drained the queue", m,
				len(e.Messages)-1)
		}
	}
	q.ordering.check(func(m *message) bool {
		return q.retention.removable(m) || q.admission.limited() || q.mayRewind(m.began)
	})
	q.accounting.audit(e, q.retention.unseenCopies())
	q.retention.endAudit()
	q.reports.check()
	if q.options.SingleNode {
		q.admission.audit(uint64(len(e.Messages)))
	}
	if q.progress.drained = 0; e.Final {
		q.progress.drained = q.now()
	}
	if q.options.ResendWindow > 0 {
		q.ordering.prune(q.placement.prune(q.options.ResendWindow))
		clear(q.deliveries.sessions)
	}
}

// requested records a spec whose Change has started. It may take effect before the Change ends.
func (q *queue) requested(e *Change) {
	q.node = e.Node
	q.written = q.written || e.Durability == "written"
	q.flushed = q.flushed || e.Durability == "flushed"
	if e.Replicas > 0 {
		q.fewest = min(cmp.Or(q.fewest, e.Replicas), e.Replicas)
	}
}

// reshape records a spec that is or may be in effect.
func (q *queue) reshape(e *Change) {
	q.requested(e)
	q.owned = q.owned || e.Replicas == 1
	if e.Replicas > 0 {
		if q.replicas > 0 { // even with the same factor the replicas may be on other disks now
			q.moved = q.now()
		}
		q.replicas = e.Replicas
	}
}

// close records that the queue must store no message that is sent from now on.
func (q *queue) close() {
	if q.closed == 0 {
		q.closed, q.closing = q.now(), q.here()
	}
}
