package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/internal/host/wait"
	"weida/workload/checker"
)

const (
	// incompleteSpan is how many messages a producer sends after its oldest incomplete one. A queue deduplicates more.
	incompleteSpan = 200
	// retryEvery is the time between two retries of a message while the load runs.
	retryEvery = time.Second
)

// Exchange is the target of an ExchangeProducer.
type Exchange struct {
	Name   string
	UID    uint64
	Topics []Topic
	Pace   time.Duration // the mean time between two messages of one producer
}

// Topic is a routing key, with the evidence that every queue offers which the key may reach.
type Topic struct {
	Key   string
	Wants []wire.Want
}

// ExchangeProducer publishes messages of mixed priority to an exchange, and retries each until its copies are stored.
type ExchangeProducer struct {
	g        *Generator
	exchange Exchange
	id       string
	made     uint64 // messages so far

	mu   sync.Mutex
	open []*routedMessage // guarded by mu; the messages that will be sent again, oldest first
}

// routedMessage is a message to an exchange. ExchangeProducer.mu guards the fields after onDisk.
type routedMessage struct {
	*Message
	position   uint64 // among the producer's messages, from 1
	routingKey string
	priority   uint8
	onDisk     checker.Digest // see checker.Route

	sends int
	busy  bool      // a send has no answer
	due   time.Time // of its next send
}

// ProduceToExchange starts a producer. If id is "", its messages have idempotency keys, which the queues must remember
// for the whole run.
func (g *Generator) ProduceToExchange(x Exchange, id string) *ExchangeProducer {
	p := &ExchangeProducer{g: g, exchange: x, id: id}
	g.repeat(300*time.Millisecond, func(t turn, rng *rand.Rand) {
		s := g.newSession(t, context.Background(), rng, true)
		defer s.close()
		_ = p.run(s) // the history has the result of each message, and the next session retries them
	})
	return p
}

func (p *ExchangeProducer) openProducer(ctx context.Context, c *client.Client) (*client.Producer, error) {
	return c.ExchangeProducer(ctx, p.exchange.Name, client.ProducerOptions{ID: p.id, Patience: reconnectTimeout})
}

// run sends new messages and retries until the session ends.
func (p *ExchangeProducer) run(s *session) error {
	c, err := s.dial()
	if err != nil {
		return err
	}
	prod, err := p.openProducer(s.working, c)
	if err != nil {
		return err
	}
	for pace := p.exchange.Pace; err == nil && wait.Sleep(s.working, pace/2+randomTime(s.rng, pace)); {
		p.addMessage(s.rng)
		err = p.sendDue(s.working, prod, time.Now())
	}
	s.stopOrCrash()
	_ = prod.Close(s.answering) // every message has its result
	return err
}

// Complete retries the messages that the load has left incomplete, until none remains or ctx ends. The load must have
// stopped.
func (p *ExchangeProducer) Complete(ctx context.Context, rng *rand.Rand) error {
	return wait.Poll(ctx, 50*time.Millisecond, func() error {
		if p.left() == 0 {
			return nil
		}
		c, err := client.Dial(ctx, Shuffled(p.g.Client, rng))
		if err != nil {
			return err
		}
		defer c.Close()
		prod, err := p.openProducer(ctx, c)
		if err != nil {
			return err
		}
		err = p.sendDue(ctx, prod, time.Now().Add(retryEvery))
		_ = prod.Close(ctx) // every message has its result
		if n := p.left(); err == nil && n > 0 {
			err = fmt.Errorf("%d messages are incomplete", n)
		}
		return err
	})
}

func (p *ExchangeProducer) left() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

// addMessage makes the next message, unless an incomplete one is too old.
func (p *ExchangeProducer) addMessage(rng *rand.Rand) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) > 0 && p.made >= p.open[0].position+incompleteSpan {
		return
	}
	p.made++
	x := &p.exchange
	topic := x.Topics[rng.IntN(len(x.Topics))]
	want, length := topic.Wants[rng.IntN(len(topic.Wants))], max(randomLength(rng), UniqueLength)
	m := &routedMessage{position: p.made, routingKey: topic.Key}
	m.priority = []uint8{0, 0, 1, 7, wire.PriorityMax}[rng.IntN(5)]
	if to := (checker.Queue{Name: x.Name, UID: x.UID}); p.id == "" {
		m.Message = NewMessage(p.g.History, to, "", 0, length, want)
		m.Key = fmt.Sprint("key-", m.number)
	} else {
		id := copies.ProducerID(x.UID, p.g.Client.Identity.Fingerprint(), p.id)
		m.Message = NewMessage(p.g.History, to, id, p.made, length, want)
	}
	m.Within = time.Second // a missing replica then gives the outcome below request
	m.onDisk = checker.DigestOf(append(m.storedHeaders(), m.body()...))
	p.open = append(p.open, m)
}

// storedHeaders returns the encoded headers that each copy must have.
func (m *routedMessage) storedHeaders() []byte {
	headers := wire.Headers{}.With(wire.HeaderRoutingKey, m.routingKey)
	if m.priority > 0 {
		headers = headers.With(wire.HeaderPriority, fmt.Sprint(m.priority))
	}
	encoded, _ := headers.With(wire.HeaderExchange, m.Name).Encode() // they are valid
	return encoded
}

// sendDue sends the messages that are due at a time.
func (p *ExchangeProducer) sendDue(ctx context.Context, prod *client.Producer, at time.Time) error {
	p.mu.Lock()
	due := slices.DeleteFunc(slices.Clone(p.open), func(m *routedMessage) bool { return m.busy || m.due.After(at) })
	p.mu.Unlock()
	for _, m := range due {
		if err := p.send(ctx, prod, m); err != nil {
			return err
		}
	}
	return nil
}

// send records a send and its result, and hands the message to the client.
func (p *ExchangeProducer) send(ctx context.Context, prod *client.Producer, m *routedMessage) error {
	out := m.clientMessage()
	out.RoutingKey, out.Priority = m.routingKey, m.priority
	p.mu.Lock()
	m.busy = true
	m.sends++
	out.AllowUnroutable = m.sends > 1 // a retry must succeed even if its queues were unbound meanwhile
	p.mu.Unlock()
	h := p.g.History
	ref := h.Ref()
	h.Note(&checker.Route{
		Ref: ref, Message: m.Publish.Message, RoutingKey: m.routingKey, Priority: m.priority, Key: m.Key, Want: m.Want,
		OnDisk: m.onDisk,
	})
	return sendOrRefuse(ctx, prod, out, func(r client.Result) {
		h.Note(routedOf(ref, r))
		p.answered(m, r.Outcome)
	})
}

// answered schedules the next send of a message, or forgets it. One in eight is sent again although its first send has
// stored it, and the queues must recognize that repeat.
func (p *ExchangeProducer) answered(m *routedMessage, outcome client.Outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m.busy, m.due = false, time.Now().Add(retryEvery)
	if (outcome == client.OK || outcome == client.BelowRequest) && (m.sends > 1 || m.position%8 != 0) {
		p.open = slices.DeleteFunc(p.open, func(x *routedMessage) bool { return x == m })
	}
}

func routedOf(ref uint64, r client.Result) *checker.Routed {
	e := &checker.Routed{Ref: ref, Outcome: r.Outcome, Evidence: checker.Of(r.Evidence), Code: resultCode(r.Err)}
	for _, c := range r.Copies() {
		e.Copies = append(e.Copies, checker.Copy{Queue: c.Queue, Result: checker.Answer{
			Outcome: c.Outcome, Evidence: checker.Of(c.Evidence), Committed: c.Committed, Offset: c.Offset, Term: c.Term,
			Code: resultCode(c.Err), Repeat: c.Repeat,
		}})
	}
	return e
}
