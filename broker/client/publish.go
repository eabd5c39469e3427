package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// PublishError reports a call of Client.Publish whose outcome is not ok.
type PublishError struct {
	Queue  string // or the exchange
	Result Result // its Outcome is Refused, BelowRequest, Indeterminate or Partial
	Err    error  // the cause, such as a *wire.Error or an *endpoint.UnreachableError

	exchange bool
}

func (e *PublishError) Error() string {
	var effect string
	switch e.Result.Outcome {
	case Refused:
		effect = "was not stored"
	case BelowRequest:
		effect = "is stored, but only as " + e.Result.Evidence.String()
	case Partial:
		effect = "is stored in only some of its queues"
	default:
		effect = "may or may not be stored"
	}
	kind := "queue"
	if e.exchange {
		kind = "exchange"
	}
	return fmt.Sprintf("%s: the message to %s %.80q %s: %v", e.Result.Outcome, kind, e.Queue, effect, e.Err)
}

// Unwrap returns the cause.
func (e *PublishError) Unwrap() error { return e.Err }

// Publish sends one message and waits until it is stored: on a majority of the replicas, if the queue has several, and
// flushed, unless the queue's durability is written. If the error is nil, the result has the evidence. Otherwise the
// error is a *PublishError, and the result's Outcome says whether the message may be stored.
//
// If the leader moves or its node stops before it has stored the message, Publish tries again, for up to 30 s. It never
// sends a message again that may be stored, so a lost connection makes it indeterminate. The next call connects again.
// Concurrent calls share flushes. To resend without duplicates, use PublishMessage with an IdempotencyKey.
func (c *Client) Publish(ctx context.Context, queue string, body []byte) (Result, error) {
	return c.PublishMessage(ctx, queue, Message{Bytes: body})
}

// PublishMessage is Publish for a message with headers, a delay, a time to live or its own Want. Its Bytes may have any
// size. Its Seq and Low are ignored. A large Body is tried again only if it is an io.Seeker.
//
// A message with an IdempotencyKey is also tried again while its outcome is unknown, for up to 30 s.
func (c *Client) PublishMessage(ctx context.Context, queue string, m Message) (Result, error) {
	return c.publishMessage(ctx, destination{name: queue}, m)
}

func (c *Client) publishMessage(ctx context.Context, to destination, m Message) (Result, error) {
	var doubt Result
	r, err := c.publish(ctx, to, m, &doubt)
	if doubt.Outcome != "" && r.copies != nil {
		seq, latency := r.Seq, r.Latency
		r = resultOf(*r.copies, doubt.Err.Code)
		r.Seq, r.Latency = seq, latency
	} else if doubt.Outcome != "" && (err != nil || r.Outcome == Refused && r.Err.Code != wire.KeyConflict) {
		r, err = doubt, nil // a later attempt stored nothing, but that one may have
	}
	switch {
	case err != nil:
		r = Result{Outcome: Refused}
		r.Err, _ = errors.AsType[*wire.Error](err)
	case r.Outcome == OK:
		return r, nil
	default:
		err = r.Err
	}
	return r, &PublishError{Queue: to.name, Result: r, Err: err, exchange: to.exchange}
}

// publish returns the result of the last attempt, or an error if that did not send the message. It sets doubt to the
// last indeterminate result.
func (c *Client) publish(ctx context.Context, to destination, m Message, doubt *Result) (Result, error) {
	m.Seq, m.Low = 0, 0
	if m.Body != nil && !m.large() { // read it once, although Send may be called again
		body, err := m.smallBody(new([]byte))
		if err != nil {
			return Result{}, err
		}
		m.Bytes, m.Body = body, nil
	}
	rewind, began := rewinder(m.Body), time.Now()
	for round := 0; ; round++ {
		s, err := c.shared.take(ctx, c, to)
		if err != nil {
			if doubt.Outcome != "" && retryable(err) && c.pause(ctx, began, round) {
				continue
			}
			return Result{}, err
		}
		r, err := s.publish(ctx, m)
		if r.copies != nil { // the node has already waited for each queue
			c.shared.put(s)
			return r, nil
		}
		again := err != nil && (s.producer.Ended() || m.IdempotencyKey != "" && retryable(err)) &&
			(!errors.As(err, new(*consumedError)) || rewind())
		if r.Outcome == Indeterminate && m.IdempotencyKey != "" {
			*doubt = r
			again = ctx.Err() == nil && rewind()
		}
		if r.Outcome == Refused {
			durabilityChanged := m.Want.IsZero() && r.Err.Code == wire.NotOffered
			if durabilityChanged || interrupted(r.Err) {
				c.shared.drop(s)
				again = (round == 0 || !durabilityChanged) && rewind()
			}
		}
		c.shared.put(s)
		if !again || !c.pause(ctx, began, round) {
			return r, err
		}
	}
}

// pause waits after a failed round of a publish, and reports whether to make another. The second is immediate.
func (c *Client) pause(ctx context.Context, began time.Time, round int) bool {
	if round > 0 && (time.Since(began) >= defaultTimeout || !wait.Sleep(ctx, backoff(round-1, c.o.Jitter()))) {
		return false
	}
	return ctx.Err() == nil
}

// rewinder returns a function that prepares a body to be read again, and reports whether it could. body may be nil.
func rewinder(body io.Reader) func() bool {
	if s, ok := body.(io.Seeker); ok {
		if start, err := s.Seek(0, io.SeekCurrent); err == nil {
			return func() bool {
				_, err := s.Seek(start, io.SeekStart)
				return err == nil
			}
		}
	}
	return func() bool { return body == nil }
}

// publish makes one attempt. A message without a want gets the queue's durability.
func (s *sharedProducer) publish(ctx context.Context, m Message) (Result, error) {
	if m.Body == nil && len(m.Bytes) > wire.InlineMax {
		m.Body, m.Length = bytes.NewReader(m.Bytes), int64(len(m.Bytes))
	}
	if m.Want.IsZero() {
		m.Want = s.producer.DefaultWant()
	}
	return s.producer.Publish(ctx, m)
}

// writtenOfferAge is how long DefaultWant relies on an offer of persistence written.
const writtenOfferAge = time.Second

// DefaultWant returns the evidence for a message whose sender names none: stored, with the persistence that the queue
// offered when the producer was opened. A replicated queue gives it when a majority has the message. For an exchange it
// returns the zero Want.
func (p *Producer) DefaultWant() wire.Want {
	if p.exchange {
		return wire.Want{}
	}
	if p.offer.Persistence == wire.Written {
		return wire.Stored(wire.Written)
	}
	return wire.Stored(wire.Flushed)
}

// DefaultWantExpired reports whether DefaultWant is written and older than a second. The queue's durability may be
// flushed by now, and only a new producer would learn that.
func (p *Producer) DefaultWantExpired() bool {
	return p.offer.Persistence == wire.Written && time.Since(p.offered) > writtenOfferAge
}

// Ended reports whether the producer has ended, and takes no more messages.
func (p *Producer) Ended() bool { return p.Err() != nil }

// Err returns why the producer has ended, or nil.
func (p *Producer) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// sharedMax is how many producers Client.Publish keeps open while no call uses them.
const sharedMax = 256

// sharedProducers holds the producers of Client.Publish, one for each destination. The zero value is ready.
type sharedProducers struct {
	mu     sync.Mutex
	byName map[destination]*sharedProducer // guarded by mu
}

type sharedProducer struct {
	to       destination
	lock     chan struct{} // held while the producer is opened
	producer *Producer     // set once, while lock is held
	users    int           // guarded by sharedProducers.mu
}

// take returns the destination's producer, and opens it if it is missing or has ended. The caller must put it back.
func (all *sharedProducers) take(ctx context.Context, c *Client, to destination) (*sharedProducer, error) {
	for {
		s := all.use(to)
		opened, err := s.open(ctx, c)
		if err != nil {
			all.put(s)
			return nil, err
		}
		if opened || !s.producer.Ended() && !s.producer.DefaultWantExpired() {
			return s, nil
		}
		all.drop(s)
		all.put(s)
	}
}

// drop makes later calls open another producer. The caller is a user of s.
func (all *sharedProducers) drop(s *sharedProducer) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byName[s.to] == s {
		delete(all.byName, s.to)
	}
}

func (all *sharedProducers) use(to destination) *sharedProducer {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byName[to]
	if s == nil {
		if all.byName == nil {
			all.byName = make(map[destination]*sharedProducer)
		}
		s = &sharedProducer{to: to, lock: make(chan struct{}, 1)}
		all.byName[to] = s
	}
	s.users++
	return s
}

// open opens the producer unless an earlier call has, and reports whether this call did.
func (s *sharedProducer) open(ctx context.Context, c *Client) (opened bool, err error) {
	if !wait.Acquire(ctx, s.lock) {
		return false, ctx.Err()
	}
	defer func() { <-s.lock }()
	if s.producer != nil {
		return false, nil
	}
	// Every queue offers this want. The producer does not reconnect, so no message is sent after its call has returned.
	o := ProducerOptions{Want: wire.Stored(wire.Written), Patience: -1}
	if s.to.exchange {
		o.Want = wire.Want{}
	}
	s.producer, err = c.openProducer(ctx, s.to, o, defaultTimeout)
	return err == nil, err
}

// put ends a use of s. The last user ends a producer that is not kept.
func (all *sharedProducers) put(s *sharedProducer) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.users--; s.users > 0 {
		return
	}
	if all.byName[s.to] == s {
		if s.producer != nil && len(all.byName) <= sharedMax {
			return
		}
		delete(all.byName, s.to)
	}
	if s.producer != nil {
		s.producer.cancel() // nobody waits for a result any more
	}
}
