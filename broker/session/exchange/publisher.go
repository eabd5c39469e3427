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
	"weida/broker/wire/copies"
)

// Publisher routes the messages of one client's stream to one exchange. One goroutine at a time calls its methods.
type Publisher struct {
	router *Router
	open   wire.OpenExchange
	owner  [32]byte // the client's identity
	opened time.Time

	// What the publisher has read from one version of the registry.
	version  uint64
	exchange uint64 // the uid, or 0 if there is no exchange of that name
	producer string // the id of the copies; "" if the client has none
	finder   finder

	// The last argument and result of headersOf.
	lastEncoded []byte
	lastHeaders wire.Headers
}

// Open returns a publisher for a client that has the permission to publish on the exchange.
func (r *Router) Open(ctx context.Context, open wire.OpenExchange, owner [32]byte) (*Publisher, *wire.Error) {
	p := &Publisher{router: r, open: open, owner: owner, opened: time.Now()}
	if r.o.Read(p.update); p.exchange != 0 {
		return p, nil
	}
	current := r.o.CatchUp(ctx)
	switch r.o.Read(p.update); {
	case p.exchange != 0:
		return p, nil
	case !current:
		return nil, cannotAsk("exchange", open.Exchange)
	}
	return nil, unknownExchange(open.Exchange)
}

func cannotAsk(kind, name string) *wire.Error {
	return &wire.Error{Code: wire.NoQuorum, Detail: fmt.Sprintf(
		"This node knows no %s %.80q, and the control group has no leader that it could ask", kind, name)}
}

func unknownExchange(name string) *wire.Error {
	return &wire.Error{Code: wire.UnknownExchange, Detail: fmt.Sprintf("There is no exchange %.80q", name)}
}

// update forgets what the publisher has read from an earlier version of the registry.
func (p *Publisher) update(s *control.State) {
	if p.version == s.Version() {
		return
	}
	p.version = s.Version()
	p.exchange, _ = control.RoutesOf(s).Exchange(p.open.Exchange)
	if p.open.Producer != "" {
		p.producer = copies.ProducerID(p.exchange, p.owner, p.open.Producer)
	}
}

// Route returns a message with its queues, or refuses it as a whole. It keeps nothing of f, and reads no body.
func (p *Publisher) Route(f *wire.Publish) (*Message, *wire.Error) {
	m := &Message{router: p.router, began: time.Now(), opened: p.opened, exchange: p.open.Exchange}
	key, refused := p.describe(&m.message, f)
	if refused != nil {
		return nil, refused
	}
	m.keys.First = key
	m.outdated = !p.router.AwaitRoutes(p.open.Exchange, m.began)
	m.routeHeld(func(s *control.State) {
		p.update(s)
		m.queues, refused = p.finder.route(s, m)
	})
	if refused != nil {
		return nil, p.router.refuse(refused)
	}
	m.producer = p.producer
	if f.Key != "" {
		m.message.IdempotencyKey = copies.Key(p.exchange, p.owner, f.Key)
	}
	size := max(f.Length, uint64(len(f.Body)))
	if refused := p.checkBehindDelays(m, size); refused != nil {
		return nil, refused
	}
	if refused := cmp.Or(m.RequireRoute(), m.check(size)); refused != nil {
		return nil, refused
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
	case f.InOrder:
		return &wire.Error{Code: wire.NotAllowed, Detail: "An exchange takes no PUBLISH_IN_ORDER"}
	case f.Length > wire.RoutedBodyMax:
		return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It has %d bytes; the limit for an exchange is %d", f.Length, wire.RoutedBodyMax)}
	case max(f.Delay, f.TTL) > wire.LongTimeMaxMS:
		return &wire.Error{Code: wire.OutOfRange, Detail: "A delay or a time to live must be from 0 to ten years"}
	case p.open.Producer != "" && (f.Seq == 0 || f.Low > f.Seq):
		return &wire.Error{Code: wire.BadSequence, Detail: fmt.Sprintf(
			"Sequence %d is 0 or below the lowest unresolved sequence, %d", f.Seq, f.Low)}
	case f.Key != "":
		return wire.CheckIdempotencyKey(f.Key)
	}
	return nil
}
