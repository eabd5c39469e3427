package main

import (
	"fmt"
	"slices"

	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/raftstore"
)

// retryBy says how the queues recognize a message that a caller sends again.
type retryBy uint8

const (
	neverRetry retryBy = iota // they cannot, so the caller sends a message again only if it was refused
	bySequence
	byKey
)

// callerWindow is how many messages of a caller may lack their final answer.
const callerWindow = 6

// routedWants are the requests that callers choose from. The zero Want asks each queue for its own durability.
var routedWants = []wire.Want{
	{},
	{},
	wire.Accepted(), wire.Stored(wire.Written), wire.Stored(wire.Flushed), wire.Replicated(2, wire.Flushed),
	wire.Replicated(3, wire.Flushed),
}

// caller is a client that publishes to an exchange, through one node after another.
type caller struct {
	*cluster
	exchange string
	client   [32]byte
	retry    retryBy
	stride   uint64 // between its sequences; with a large one, a queue sees gaps that are wider than its window
	namesLow bool   // its messages name its lowest open sequence

	router *router // nil between connections
	seq    uint64
	open   []*routedMessage // without a final answer, in order
}

// routedMessage is one message of a caller.
type routedMessage struct {
	caller          *caller
	seq             uint64
	routingKey      string
	allowUnroutable bool
	original        *message // has the body, the headers and the want

	sending *routedAttempt // nil unless the caller waits for an answer
	retryAt micros
	routedLedger
}

// routedAttempt is one PUBLISH frame of a caller.
type routedAttempt struct {
	m       *routedMessage
	low     uint64
	node    raftstore.NodeID
	applied int // the entries of the control log that the node had applied when the frame was sent
}

// routedAnswer is what a node says about an attempt.
type routedAnswer struct {
	outcome  copies.Outcome
	evidence wire.Evidence
	refusal  wire.Code // if the node has sent no copy
}

func (c *cluster) startCaller(exchange string, client byte, retry retryBy) {
	p := &caller{
		cluster: c, exchange: exchange, client: [32]byte{client}, retry: retry, stride: pick(c.loop, []uint64{1, 150}),
		namesLow: c.chance(2),
	}
	c.callers = append(c.callers, p)
	c.after(c.between(0, 100*millisecond), p.run)
}

func (p *caller) String() string {
	return fmt.Sprintf("caller %c/%s/%s", p.client[0], p.exchange, [...]string{"once", "id", "key"}[p.retry])
}

func (m *routedMessage) String() string { return fmt.Sprintf("%v/%d", m.caller, m.seq) }

func (p *caller) finished() bool { return p.calm && len(p.open) == 0 }

// run takes the caller's next step and schedules the one after it.
func (p *caller) run() {
	if p.finished() {
		p.disconnect()
		return
	}
	p.after(p.between(p.o.pace/2, p.o.pace*2), p.run)
	waiting := slices.ContainsFunc(p.open, func(m *routedMessage) bool { return m.sending != nil })
	if p.router != nil && (p.router.givenUp(waiting) || !p.calm && p.chance(20)) {
		p.disconnect()
	}
	if p.router == nil {
		p.router = newRouter(p.node(p.anyNode()), p)
	}
	for range pick(p.loop, []int{1, 1, 3}) {
		if !p.calm && (len(p.open) == 0 || p.seq < p.open[0].seq+(callerWindow-1)*p.stride) {
			p.add()
		}
	}
	for _, m := range p.open {
		if m.sending == nil && m.retryAt <= p.now && !p.router.broken() {
			p.send(m)
		}
	}
}

func (p *caller) add() {
	p.seq += p.stride
	p.instances++
	size := p.rng.IntN(600)
	if p.rng.IntN(1000) < p.o.largePerMille {
		size += 70_000
	}
	m := &routedMessage{
		caller: p, seq: p.seq, routingKey: pick(p.loop, routingKeys), allowUnroutable: p.chance(2),
		original: newMessage(0, "", p.instances, p.seq, size),
	}
	m.original.want = pick(p.loop, routedWants)
	m.original.headers = wire.Headers{{Key: wire.HeaderRoutingKey, Value: m.routingKey}}
	m.original.prioritize()
	p.open = append(p.open, m)
	p.check.routed = append(p.check.routed, m)
}

func (p *caller) send(m *routedMessage) {
	r := p.router
	a := &routedAttempt{m: m, node: r.n.id, applied: r.n.controlApplied}
	if p.namesLow {
		a.low = p.open[0].seq
	}
	m.sending = a
	p.check.attempted(a)
	r.toNode(func() { r.publish(a) })
}

// answered takes the answer to an attempt. The caller sends the message again until every queue has it, or a node has
// a lasting reason to send no copy.
func (p *caller) answered(a *routedAttempt, answer routedAnswer) {
	m := a.m
	p.check.routedAnswer(a, answer)
	m.sending, m.retryAt = nil, p.now+p.between(0, 500*millisecond)
	incomplete := answer.outcome == copies.Partial || answer.outcome == copies.Indeterminate
	lasting := answer.refusal == wire.Unroutable || answer.refusal == wire.NotOffered
	if incomplete && p.retry != neverRetry || answer.outcome == copies.Refused && !lasting {
		return
	}
	p.open = slices.DeleteFunc(p.open, func(o *routedMessage) bool { return o == m })
}

// disconnect leaves the node, which may go on to store the copies of the unanswered messages.
func (p *caller) disconnect() {
	r := p.router
	if r == nil {
		return
	}
	for _, m := range slices.Clone(p.open) {
		if m.sending != nil {
			p.answered(m.sending, routedAnswer{outcome: copies.Indeterminate})
		}
	}
	r.closed, p.router = true, nil
}
