package main

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/broker/wire/routing"
	"weida/raftstore"
)

// copyPatience is how long a copy waits for a stream to its queue while the faults last.
const copyPatience = 2 * second

// router is the node's side of a caller's connection. It follows broker/session/exchange: it routes by the node's own
// registry, and publishes one copy to each queue as a client.
type router struct {
	*conn
	caller  *caller
	routes  map[string]cachedRoute // by routing key
	targets []*target
}

// cachedRoute is the queues that a key reaches in one version of the routing table.
type cachedRoute struct {
	version uint64
	queues  []routing.Target
}

// fanOut is an attempt whose copies wait for their results.
type fanOut struct {
	*routedAttempt
	results []wire.Copy
	left    int
}

func newRouter(n *node, p *caller) *router {
	r := &router{conn: dial(n), caller: p, routes: map[string]cachedRoute{}}
	n.after(0, r.poll)
	return r
}

// poll lets the targets work, until the node is down or the caller has left and all copies have their results.
func (r *router) poll() {
	if r.broken() || r.closed && !slices.ContainsFunc(r.targets, (*target).busy) {
		r.closed = true
		for _, t := range r.targets {
			t.hangUp()
		}
		return
	}
	r.n.after(r.n.between(50*millisecond, 150*millisecond), r.poll)
	for _, t := range r.targets {
		if !r.n.paused() {
			t.poll()
		}
	}
}

// route returns the uid of the caller's exchange and the queues that a key reaches. It keeps a result for as long as
// the table has the same version.
func (r *router) route(key string) (exchange uint64, _ []routing.Target) {
	table := control.RoutesOf(r.n.controller.state)
	exchange, ok := table.Exchange(r.caller.exchange)
	if !ok {
		return 0, nil
	}
	old, known := r.routes[key]
	if known && old.version == table.Version() {
		return exchange, old.queues
	}
	queues, err := table.Route(nil, exchange, key)
	if err != nil {
		r.n.fail("E1 %v cannot route %q: %v", r.n, key, err)
	}
	for _, to := range old.queues {
		if r.n.o.bug == "staleRoutes" && !slices.Contains(queues, to) {
			queues = append(queues, to)
		}
	}
	r.routes[key] = cachedRoute{table.Version(), queues}
	return exchange, queues
}

// offer returns the strongest evidence of a queue, by the node's registry.
func (r *router) offer(to routing.Target) wire.Evidence {
	q, _ := r.n.controller.state.QueueOf(to.UID)
	if q.Spec.Durability == control.Written {
		return wire.Replicated(uint32(q.Spec.Replicas), wire.Written)
	}
	return wire.Replicated(uint32(q.Spec.Replicas), wire.Flushed)
}

// publish routes an attempt. It sends all its copies, or none.
func (r *router) publish(a *routedAttempt) {
	if r.closed {
		return
	}
	exchange, queues := r.route(a.m.routingKey)
	want, answer := a.m.original.want, routedAnswer{outcome: copies.Refused}
	switch {
	case exchange == 0:
		answer.refusal = wire.UnknownExchange
	case len(queues) == 0 && a.m.allowUnroutable:
		answer.outcome = copies.OK
	case len(queues) == 0:
		answer.refusal = wire.Unroutable
	case slices.ContainsFunc(queues, func(to routing.Target) bool { return !r.offer(to).Covers(want) }):
		answer.refusal = wire.NotOffered
	default:
		f := &fanOut{routedAttempt: a, results: make([]wire.Copy, len(queues)), left: len(queues)}
		for i, to := range queues {
			r.sendCopy(f, i, exchange, to)
		}
		return
	}
	r.toClient(func() { r.caller.answered(a, answer) })
}

// sendCopy gives one copy of an attempt to the target of its queue.
func (r *router) sendCopy(f *fanOut, index int, exchange uint64, to routing.Target) {
	m := *f.m.original
	m.group, m.want = raftstore.GroupID(to.UID), cmp.Or(m.want, wire.Stored(r.offer(to).Persistence))
	m.headers = m.headers.With(wire.HeaderExchange, r.caller.exchange)
	client := r.caller.client
	if r.n.o.bug == "keyOfNode" && r.caller.retry == byKey {
		client[1] = byte(r.n.id)
	}
	switch r.caller.retry {
	case bySequence:
		m.producer = copies.ProducerID(exchange, client, "p")
	case byKey:
		m.key = copies.Key(exchange, client, fmt.Sprint("k", m.seq))
	case neverRetry:
	}
	f.results[index].Queue = to.Name
	c := &pendingCopy{fanOut: f, index: index, m: r.n.check.copyOf(f.routedAttempt, &m), frame: m.frame(), began: r.n.now}
	i := slices.IndexFunc(r.targets, func(t *target) bool { return t.g.id == m.group })
	if i < 0 {
		i = len(r.targets)
		r.targets = append(r.targets, &target{router: r, g: &group{id: m.group}, producer: m.producer, next: r.n.id})
	}
	t := r.targets[i]
	t.waiting = append(t.waiting, c)
	t.send()
}

// finish records the result of a copy. The last one completes the attempt.
func (r *router) finish(c *pendingCopy, answer wire.Type, e wire.Evidence) {
	c.results[c.index].Answer, c.results[c.index].Evidence = answer, e
	if c.left--; c.left > 0 {
		return
	}
	outcome, evidence := copies.Combine(r.n.o.bug.copyResults(c.results))
	r.toClient(func() { r.caller.answered(c.routedAttempt, routedAnswer{outcome: outcome, evidence: evidence}) })
}

// pendingCopy is a copy without a result.
type pendingCopy struct {
	*fanOut
	index int
	m     *message
	frame *wire.Publish
	began micros
}

// target sends a router's copies to one queue, with one stream after another. It leaves every retry to the caller.
type target struct {
	router   *router
	g        *group
	producer string
	next     raftstore.NodeID // that it dials

	waiting []*pendingCopy
	stream  *producerStream // nil between streams
	open    bool
	sending map[uint64]*pendingCopy // by their sequence on the wire
	frames  uint64
}

func (t *target) String() string {
	return fmt.Sprintf("the router of %v for %v to g%d", t.router.n, t.router.caller, t.g.id)
}

func (t *target) busy() bool { return len(t.waiting)+len(t.sending) > 0 }

// poll gives up a stream that has failed, refuses the copies that have waited too long, and sends the others.
func (t *target) poll() {
	n := t.router.n
	if t.stream != nil && (!t.stream.reachableFrom(n) || t.stream.givenUp(t.busy())) {
		t.end(false)
	}
	for len(t.waiting) > 0 && !n.calm && n.now-t.waiting[0].began > copyPatience {
		n.stats.rule(copyUnsent)
		t.router.finish(t.waiting[0], wire.TypeRefused, wire.Evidence{})
		t.waiting = t.waiting[1:]
	}
	t.send()
}

// connect opens a stream. All nodes are the same client of a queue, and share its producer ids.
func (t *target) connect() {
	n := t.router.n
	s := newProducerStream(n.node(t.next), t.g, t, engine.Claim{ID: t.producer, Instance: wire.SharedInstance})
	if t.next = n.anyNode(); s.reachableFrom(n) {
		t.stream, t.sending, t.frames = s, map[uint64]*pendingCopy{}, 0
		s.toNode(s.open)
	}
}

// send writes the waiting copies if the stream is open, and opens one if there is none.
func (t *target) send() {
	s := t.stream
	if s == nil && t.busy() {
		t.connect()
	}
	if !t.open || t.router.broken() || !s.reachableFrom(t.router.n) {
		return
	}
	for _, c := range t.waiting {
		t.frames++
		f := c.frame
		f.Seq, f.Within = t.frames, pick(s.n.loop, []uint64{1, 300, 2000})
		if t.producer != "" {
			f.Seq, f.Low = c.m.seq, max(c.low, c.m.seq-min(c.m.seq, queue.SequencesMax)+1)
		}
		c.m.sent++
		t.sending[f.Seq] = c
		s.toNode(func() { s.inbox = append(s.inbox, attempt{m: c.m, frame: f}) })
	}
	t.waiting = nil
}

// end leaves the stream. Its unanswered copies are refused or indeterminate.
func (t *target) end(refused bool) {
	for _, seq := range sortedKeys(t.sending) {
		if refused {
			t.refused(seq, &wire.Error{Code: wire.UnknownProducer})
		} else {
			t.indeterminate(seq)
		}
	}
	t.hangUp()
}

func (t *target) hangUp() {
	if s := t.stream; s != nil {
		s.leave()
		t.stream, t.open = nil, false
	}
}

func (t *target) take(seq uint64) *pendingCopy {
	c := t.sending[seq]
	delete(t.sending, seq)
	return c
}

func (t *target) opened(wire.Evidence, uint64) {
	t.open = true
	t.send()
}

func (t *target) confirmed(seq uint64, e wire.Evidence, _ uint64) {
	c, answer := t.take(seq), wire.TypeEvidence
	if !e.Covers(c.frame.Want) {
		answer = wire.TypeBelow
	}
	t.router.n.stats.acks++
	t.router.finish(c, answer, e)
}

func (t *target) refused(seq uint64, why *wire.Error) {
	n, c := t.router.n, t.take(seq)
	c.m.refused++
	n.stats.refusals[why.Code.String()]++
	switch why.Code {
	case wire.SequenceRetired, wire.SequenceTooFar, wire.SequenceConflict, wire.BadSequence, wire.KeyConflict:
		// Only an attempt that the caller has given up may be too late for its sequence.
		if why.Code != wire.SequenceRetired || c.routedAttempt.m.sending == c.routedAttempt {
			n.fail("Q9 %v follows the protocol, and g%d refuses its copy: %v", c.routedAttempt.m, t.g.id, why)
		}
	case wire.QueueFull:
		n.stats.rule(copyToFullQueue)
	default:
	}
	t.router.finish(c, wire.TypeRefused, wire.Evidence{})
}

func (t *target) indeterminate(seq uint64) {
	t.router.n.stats.unknown++
	t.router.finish(t.take(seq), wire.TypeIndeterminate, wire.Evidence{})
}

func (t *target) ended(why *wire.Error, next raftstore.NodeID) {
	// A stream that ends with these codes has answered every message that it stored.
	t.end(why != nil && (why.Code == wire.ProducerFenced || why.Code == wire.UnknownProducer))
	t.next = next
}
