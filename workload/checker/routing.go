package checker

import (
	"slices"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/lists"
)

// routing follows the bindings and the messages of one exchange. It checks Routing and Completion, and passes each copy
// of a message to its queue, whose rules then apply to it.
type routing struct {
	*findings
	bindings map[string][]*binding // by routing key
	messages map[identity]*routed
	onDisk   map[Digest]*routed
	sent     []*routed // in the order of their first sends
	crashed  Time      // when a kill or a power cut last began or ended
	stored   Time      // the changes of bindings that were confirmed before it survive a crash
}

// binding is whether a routing key reaches a queue.
type binding struct {
	queue *queue
	bound bool // as last requested
	since Time // from when all nodes route accordingly; 0 while some may not
	mark
}

// boundSince reports whether every node has routed to the queue from a time until now.
func (b *binding) boundSince(t Time) bool { return b.bound && b.since > 0 && b.since <= t }

// unboundSince reports whether no node has routed to the queue from a time until now.
func (b *binding) unboundSince(t Time) bool { return !b.bound && b.since > 0 && b.since <= t }

// routed is a message to the exchange.
type routed struct {
	*Route     // its first send
	sends      []*routedSend
	incomplete client.Outcome // Partial or Indeterminate until a retry completes the message
}

// routedSend is one send of a message to the exchange.
type routedSend struct {
	message *routed
	want    Evidence
	began   Time
	mark
	open   bool
	copies map[*queue]publishCall // in the queues that it may have reached
}

func (r *routing) find(key, queue string) *binding {
	list := r.bindings[key]
	return lists.First(list, func(b *binding) bool { return b.queue.Name == queue })
}

func (r *routing) bind(e *Bind, q *queue) {
	b := r.find(e.RoutingKey, e.Name)
	if b == nil {
		b = new(binding)
		r.bindings[e.RoutingKey] = append(r.bindings[e.RoutingKey], b)
	}
	*b = binding{queue: q, bound: !e.Remove, mark: r.here()}
}

// bound ends a Bind that began at a time. A node that has crashed since then may have forgotten the change.
func (r *routing) bound(e *Bind, began Time) {
	r.report.Counted.Binds++
	if r.crashed < began {
		r.find(e.RoutingKey, e.Name).since = r.now()
		r.stored = max(r.stored, began)
	}
}

// crash makes the latest changes of bindings uncertain. A node restarts with the registry of its stored commit index,
// and it stores that index with the next entry.
func (r *routing) crash(kind FaultKind) {
	if kind != Kill && kind != PowerCut {
		return
	}
	r.crashed = r.now()
	for _, list := range r.bindings {
		for _, b := range list {
			if b.since > r.stored {
				b.since = 0
			}
		}
	}
}

func (r *routing) send(e *Route) *routedSend {
	m := r.messages[e.identity()]
	if m == nil {
		m = &routed{Route: e}
		r.messages[e.identity()], r.onDisk[e.OnDisk], r.sent = m, m, append(r.sent, m)
		r.report.Counted.Routed++
	} else if m.Message != e.Message || m.RoutingKey != e.RoutingKey {
		r.violate(Form, []mark{m.sends[0].mark}, "%v is resent with a different body or routing key", m)
	}
	s := &routedSend{
		message: m, want: e.Want, began: r.now(), mark: r.here(), open: true, copies: make(map[*queue]publishCall),
	}
	m.sends = append(m.sends, s)
	for _, b := range r.bindings[m.RoutingKey] {
		m.reach(b)
	}
	return s
}

func (m *routed) String() string { return "message " + m.label() + " with routing key " + m.RoutingKey }

// reach tells a queue about each send of m that may have reached it. That includes a send which ended before the queue
// was bound, because a node may still route an attempt that the client has given up or repeated.
func (m *routed) reach(b *binding) {
	for _, s := range m.sends {
		if _, told := s.copies[b.queue]; told || b.unboundSince(s.began) {
			continue
		}
		p := b.queue.send(&Publish{Message: m.Message, Stream: m.Key, Key: m.Key, Want: s.want})
		p.m.routed, p.m.priority = true, m.Priority
		p.m.began, p.m.published = m.sends[0].began, m.sends[0].mark
		if !s.open {
			p.m.open--
		}
		b.queue.operations.unmodelled = true
		s.copies[b.queue] = p
	}
}

// withoutHeaders returns an entry whose copies have the length and the digest that a consumer sees.
func (r *routing) withoutHeaders(e *Entry) *Entry {
	entry := *e
	entry.Adds = slices.Clone(e.Adds)
	for i := range entry.Adds {
		s := &entry.Adds[i]
		if m := r.onDisk[s.Digest]; m != nil {
			s.Length, s.Digest = m.Length, m.Digest
		}
	}
	return &entry
}

// mayHold checks a message that a queue shows. It is false only for a copy that was never routed to that queue.
func (r *routing) mayHold(q *queue, s *Stored, how string) bool {
	m := r.messages[s.identity()]
	if m == nil {
		return true
	}
	r.checked(Routing)
	shown := []mark{m.sends[0].mark}
	if b := r.find(m.RoutingKey, q.Name); b != nil {
		m.reach(b)
		shown = append(shown, b.mark)
	}
	if q.placement.messages[s.identity()] == nil {
		r.violate(Routing, shown, "%v %s %v, but was not bound to that key", q.scope, how, m)
		return false
	}
	return true
}

// answer checks the answer to a send. It passes the result of each copy to answered, with the call of that copy.
func (r *routing) answer(s *routedSend, e *Routed, answered func(*call, *Answer)) {
	m := s.message
	listed := make(map[*queue]bool)
	for i := range e.Copies {
		c := &e.Copies[i]
		r.checked(Routing)
		b := r.find(m.RoutingKey, c.Queue)
		if b == nil || b.unboundSince(s.began) || listed[b.queue] {
			r.violate(Routing, []mark{s.mark}, "%v has a copy for queue %s that no binding explains", m, c.Queue)
			continue
		}
		m.reach(b)
		listed[b.queue] = true
		r.report.Counted.Published++
		answered(&call{began: s.began, mark: s.mark, queue: b.queue, publish: s.copies[b.queue]}, &c.Result)
	}
	s.open = false
	// Otherwise the send has failed as a whole, and the answer names no queue.
	wasRouted := len(e.Copies) > 0 || e.Outcome == client.OK || e.Code == wire.Unroutable
	for _, b := range r.bindings[m.RoutingKey] {
		if p, told := s.copies[b.queue]; told && !listed[b.queue] {
			b.queue.unanswered(p.m, e.Outcome == client.Refused && len(e.Copies) == 0)
		}
		if wasRouted && b.boundSince(s.began) {
			if r.checked(Routing); !listed[b.queue] {
				r.violate(Routing, []mark{b.mark, s.mark}, "%v ended as %s without a copy for %v, which was bound throughout",
					m, e.Outcome, b.queue.scope)
			}
		}
	}
	r.checkOutcome(s, e)
	r.count(m, e.Outcome)
}

// checkOutcome compares the outcome and the evidence of an answer with those of its copies.
func (r *routing) checkOutcome(s *routedSend, e *Routed) {
	r.checked(Routing)
	n := make(map[client.Outcome]int)
	for i := range e.Copies {
		n[e.Copies[i].Result.Outcome]++
	}
	expected := client.OK
	switch {
	case len(e.Copies) == 0 && (e.Outcome == client.Refused || e.Outcome == client.Indeterminate):
		return
	case n[client.Indeterminate] > 0:
		expected = client.Indeterminate
	case n[client.Refused] > 0 && n[client.Refused] == len(e.Copies):
		expected = client.Refused
	case n[client.Refused] > 0:
		expected = client.Partial
	case n[client.BelowRequest] > 0:
		expected = client.BelowRequest
	}
	if e.Outcome != expected {
		r.violate(Routing, []mark{s.mark}, "%v ended as %s, but its copies add up to %s", s.message, e.Outcome, expected)
	}
	if expected != client.OK && expected != client.BelowRequest {
		return
	}
	for i := range e.Copies {
		if c := &e.Copies[i]; !c.Result.Evidence.Covers(e.Evidence.Evidence) {
			r.violate(Routing, []mark{s.mark}, "%v has the evidence %v, but its copy in queue %s has %v", s.message,
				e.Evidence, c.Queue, c.Result.Evidence)
		}
	}
	if len(e.Copies) > 0 && expected == client.OK && !e.Evidence.Covers(s.want.Evidence) {
		r.violate(Routing, []mark{s.mark}, "%v asked for %v and is ok with %v", s.message, s.want, e.Evidence)
	}
}

// count notes whether a message needs a retry after an outcome.
func (r *routing) count(m *routed, outcome client.Outcome) {
	n := &r.report.Counted
	tally := map[client.Outcome]*Retried{client.Partial: &n.Partial, client.Indeterminate: &n.Doubtful}
	switch {
	case m.incomplete == "" && tally[outcome] != nil:
		m.incomplete = outcome
		tally[outcome].Messages++
	case m.incomplete != "" && (outcome == client.OK || outcome == client.BelowRequest):
		tally[m.incomplete].Completed++
		m.incomplete = ""
	}
}

// checkCompletion checks that every message that needed a retry has had a successful one.
func (r *routing) checkCompletion() {
	for _, m := range r.sent {
		last := m.sends[len(m.sends)-1]
		if r.checked(Completion); m.incomplete != "" || last.open {
			r.violate(Completion, []mark{m.sends[0].mark, last.mark}, "%v is incomplete after %d sends", m, len(m.sends))
		}
	}
}
