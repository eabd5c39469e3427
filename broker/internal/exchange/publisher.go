package exchange

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/copies"
	"weida/internal/routing"
)

// Publisher routes the messages of one client's stream to one exchange. One goroutine at a time calls its methods.
type Publisher struct {
	router *Router
	open   wire.OpenExchange
	owner  [32]byte // the client's identity

	// What the publisher has read from one version of the registry.
	version  uint64
	exchange uint64 // the uid, or 0 if there is no exchange of that name
	producer string // the id of the copies; "" if the client has none
	queues   map[uint64]*destination

	routed []routing.Target // reused by each message

	// The last argument and result of headersOf.
	lastEncoded []byte
	lastHeaders wire.Headers
}

// destination is a queue as the registry describes it. It never changes.
type destination struct {
	name       string
	uid        uint64
	offer      wire.Evidence
	messageMax uint64 // 0 if only the nodes limit a body
}

// Open returns a publisher for a client that has the permission to publish on the exchange.
func (r *Router) Open(ctx context.Context, open wire.OpenExchange, owner [32]byte) (*Publisher, *wire.Error) {
	p := &Publisher{router: r, open: open, owner: owner, queues: make(map[uint64]*destination)}
	if r.o.Read(p.update); p.exchange != 0 {
		return p, nil
	}
	current := r.o.CatchUp(ctx)
	switch r.o.Read(p.update); {
	case p.exchange != 0:
		return p, nil
	case !current:
		return nil, &wire.Error{Code: wire.NoQuorum, Detail: fmt.Sprintf(
			"This node knows no exchange %.80q, and the control group has no leader that it could ask", open.Exchange)}
	}
	return nil, p.unknown()
}

func (p *Publisher) unknown() *wire.Error {
	return &wire.Error{Code: wire.UnknownExchange, Detail: fmt.Sprintf("There is no exchange %.80q", p.open.Exchange)}
}

// update forgets what the publisher has read from an earlier version of the registry.
func (p *Publisher) update(s *control.State) {
	if p.version == s.Version() {
		return
	}
	p.version = s.Version()
	clear(p.queues)
	p.exchange, _ = control.RoutesOf(s).Exchange(p.open.Exchange)
	if p.open.Producer != "" {
		p.producer = copies.ProducerID(p.exchange, p.owner, p.open.Producer)
	}
}

// Route returns a message with its queues, or refuses it as a whole. It keeps nothing of f, and reads no body.
func (p *Publisher) Route(f *wire.Publish) (*Message, *wire.Error) {
	m := &Message{router: p.router, began: time.Now()}
	key, refused := p.describe(&m.message, f)
	if refused != nil {
		return nil, refused
	}
	p.router.follower.await(m.began)
	p.router.o.Read(func(s *control.State) { m.queues, refused = p.find(s, key) })
	if refused != nil {
		return nil, refused
	}
	for _, q := range m.queues {
		if refused := q.check(m.message.Want, max(f.Length, uint64(len(f.Body)))); refused != nil {
			return nil, refused
		}
	}
	m.producer = p.producer
	if f.Key != "" {
		m.message.IdempotencyKey = copies.Key(p.exchange, p.owner, f.Key)
	}
	return m, nil
}

// describe fills in what all copies of f have in common, and returns the routing key.
func (p *Publisher) describe(m *client.Message, f *wire.Publish) (key string, _ *wire.Error) {
	if refused := p.check(f); refused != nil {
		return "", refused
	}
	headers, refused := p.headersOf(f.Headers)
	if refused != nil {
		return "", refused
	}
	if key = headers.Get(wire.HeaderRoutingKey); len(key) > wire.RoutingKeyMax {
		return "", &wire.Error{Code: wire.BadRoutingKey, Detail: fmt.Sprintf("It has %d bytes", len(key))}
	}
	*m = client.Message{
		Headers: headers, Want: cmp.Or(f.Want, p.open.Want), Within: millis(f.Within), Delay: millis(f.Delay),
		TTL: millis(f.TTL),
	}
	if p.open.Producer != "" {
		m.Seq, m.Low = f.Seq, max(f.Low, f.Seq-min(f.Seq, queue.SequencesMax)+1)
	}
	return key, nil
}

// headersOf returns the headers of a message's copies. Consecutive messages with equal headers share the result.
func (p *Publisher) headersOf(encoded []byte) (wire.Headers, *wire.Error) {
	if p.lastHeaders != nil && bytes.Equal(encoded, p.lastEncoded) {
		return p.lastHeaders, nil
	}
	headers, err := wire.ParseHeaders(encoded)
	if err == nil {
		headers = headers.With(wire.HeaderExchange, p.open.Exchange)
		err = headers.Validate()
	}
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return nil, refused
	}
	p.lastEncoded, p.lastHeaders = append(p.lastEncoded[:0], encoded...), headers
	return headers, nil
}

func millis(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }

// check refuses a message that no queue would take.
func (p *Publisher) check(f *wire.Publish) *wire.Error {
	switch {
	case f.Restored != nil || f.Codec != wire.NoCodec:
		return &wire.Error{Code: wire.NotAllowed, Detail: "An exchange takes no compressed or restored message"}
	case f.Length > wire.RoutedBodyMax:
		return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It has %d bytes; the limit for an exchange is %d", f.Length, wire.RoutedBodyMax)}
	case max(f.Delay, f.TTL) > wire.DurationMax:
		return &wire.Error{Code: wire.OutOfRange, Detail: "A delay or a time to live must be from 0 to 365 days"}
	case p.open.Producer != "" && (f.Seq == 0 || f.Low > f.Seq):
		return &wire.Error{Code: wire.BadSequence, Detail: fmt.Sprintf(
			"Sequence %d is 0 or below the lowest unresolved sequence, %d", f.Seq, f.Low)}
	case f.Key != "":
		return wire.CheckIdempotencyKey(f.Key)
	}
	return nil
}

// find returns the queues that a routing key reaches.
func (p *Publisher) find(s *control.State, key string) (_ []*destination, _ *wire.Error) {
	p.update(s)
	var err error
	switch p.routed, err = control.RoutesOf(s).Route(p.routed[:0], p.exchange, key); {
	case errors.Is(err, routing.ErrTooManyTargets):
		return nil, &wire.Error{Code: wire.TooManyTargets, Detail: fmt.Sprintf("The routing key is %q", key)}
	case err != nil:
		return nil, p.unknown()
	case len(p.routed) == 0:
		return nil, &wire.Error{Code: wire.Unroutable, Detail: fmt.Sprintf(
			"The routing key %q reaches no queue from the exchange %q", key, p.open.Exchange)}
	}
	list := make([]*destination, len(p.routed))
	for i, t := range p.routed {
		if list[i] = p.queues[t.UID]; list[i] == nil {
			q, _ := s.QueueOf(t.UID) // a binding ends with its queue
			list[i] = newDestination(t, &q.Spec)
			p.queues[t.UID] = list[i]
		}
	}
	return list, nil
}

func newDestination(t routing.Target, spec *control.QueueSpec) *destination {
	offer := wire.Replicated(uint32(max(spec.Replicas, 1)), wire.Flushed)
	if spec.Durability == control.Written {
		offer.Persistence = wire.Written
	}
	return &destination{name: t.Name, uid: t.UID, offer: offer, messageMax: spec.Limits.MessageBytes}
}

// check refuses a want or a size that the queue would refuse.
func (q *destination) check(want wire.Want, size uint64) *wire.Error {
	switch {
	case !want.IsZero() && !q.offer.Covers(want):
		return &wire.Error{Code: wire.NotOffered, Detail: fmt.Sprintf(
			"Wanted %v, but the bound queue %q offers at most %v", want, q.name, q.offer)}
	case q.messageMax > 0 && size > q.messageMax:
		return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It has %d bytes; the limit of the bound queue %q is %d (its limits.messageBytes)", size, q.name, q.messageMax)}
	}
	return nil
}
