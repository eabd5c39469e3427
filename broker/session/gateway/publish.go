package gateway

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/wire"
)

const (
	// Window is how many of a producer's latest sequences a request may repeat, or send out of order.
	Window = queue.SequencesMax
	// AnswerTime is how long a publish waits for its result, beyond Request.Within. It is then indeterminate.
	AnswerTime = 30 * time.Second
)

// Message is a message whose body is in memory.
type Message struct {
	Body       []byte
	Headers    wire.Headers
	Delay, TTL time.Duration
	Key        string // the idempotency key; "" for none
	Priority   uint8
	Group      string
	RoutingKey string // only for an exchange
}

// Upload is a body above wire.InlineMax that is passed on while it arrives.
type Upload interface {
	io.Reader
	// Length is its size in bytes.
	Length() int64
	// Begun reports whether Read was called.
	Begun() bool
	// Interrupt makes Read fail. It is called from any goroutine.
	Interrupt()
}

// Destination is a queue or an exchange.
type Destination struct {
	Name     string
	Exchange bool
}

// Request publishes messages to one queue or exchange, in order.
type Request struct {
	Queue    string    // or the exchange
	Exchange bool      // Queue names an exchange
	Want     wire.Want // the zero value asks for the queue's durability
	Within   time.Duration
	Producer string // "" for none
	Seq      uint64 // of the first message; the others follow. It is 1 without a producer.
	Messages []Message
	Upload   Upload // if not nil, it is the body of the only message
	// AllowUnroutable makes a message to an exchange ok if it matches no queue.
	AllowUnroutable bool

	guessed bool // the last attempt took its want from the offer that an earlier request got
	tried   bool // an attempt was made
}

// shares reports whether the next attempt may use a producer together with other requests. A later attempt does not, so
// that it can open a new one.
func (r *Request) shares() bool {
	return !r.tried && r.Producer == "" && len(r.Messages) == 1 && r.purpose() == forFrames
}

// purpose returns what the request needs of its connection.
func (r *Request) purpose() purpose {
	if r.Upload != nil || slices.ContainsFunc(r.Messages, func(m Message) bool { return len(m.Body) > wire.InlineMax }) {
		return forUpload
	}
	return forFrames
}

// message returns message i for one attempt.
func (r *Request) message(i int, want wire.Want) client.Message {
	from := &r.Messages[i]
	m := client.Message{
		Want: want, Within: r.Within, Headers: from.Headers, Delay: from.Delay, TTL: from.TTL, IdempotencyKey: from.Key,
		Priority: from.Priority, Group: from.Group, RoutingKey: from.RoutingKey, AllowUnroutable: r.AllowUnroutable,
	}
	if r.Producer != "" {
		m.Seq = r.Seq + uint64(i)
		m.Low = max(m.Seq, Window) - Window + 1
	}
	switch {
	case r.Upload != nil:
		m.Body, m.Length = r.Upload, r.Upload.Length()
	case len(from.Body) > wire.InlineMax:
		m.Body, m.Length = bytes.NewReader(from.Body), int64(len(from.Body))
	default:
		m.Bytes = from.Body
	}
	return m
}

// mayResend reports whether another attempt may give message i a better result, and cannot store a second copy.
func (r *Request) mayResend(i int, res client.Result) bool {
	switch {
	case r.Upload != nil && r.Upload.Begun():
		return false
	case r.Exchange: // the node has already tried each queue again
		return res.Outcome == client.Refused && r.invalidatesProducer(res)
	case res.Outcome == client.Refused:
		return leaderMoves(res.Err) || outdated(res.Err) || res.Err.Code == wire.BodyBroken || r.guessedWrong(res.Err)
	}
	return res.Outcome == client.Indeterminate && (r.Producer != "" || r.Messages[i].Key != "") && leaderMoves(res.Err)
}

// guessedWrong reports whether a refusal may come from a change of the queue's durability.
func (r *Request) guessedWrong(e *wire.Error) bool { return r.guessed && e.Code == wire.NotOffered }

// invalidatesProducer reports whether a result shows that its producer is of no further use.
func (r *Request) invalidatesProducer(res client.Result) bool {
	if r.Exchange { // the failure of a copy, or the offer of its queue, says nothing about the producer
		return res.Err != nil && res.Copies() == nil && leaderMoves(res.Err)
	}
	return res.Err != nil && (leaderMoves(res.Err) || outdated(res.Err) || r.guessedWrong(res.Err))
}

// outdated reports whether a refusal is about the producer that carried the message, which a new one would not get.
func outdated(e *wire.Error) bool {
	return e.Code == wire.UnknownProducer || e.Code == wire.ProducerFenced || e.Code == wire.QueueDeleted
}

// Publish publishes for the holder of a key, and returns the result of each message. While the queue changes its
// leader, it resends what it safely can. A refusal means that this request did not store the message.
func (g *Gateway) Publish(ctx context.Context, caller endpoint.Fingerprint, r *Request) []client.Result {
	start := time.Now()
	results, pending := make([]client.Result, len(r.Messages)), make([]int, len(r.Messages))
	for i := range pending {
		pending[i] = i
	}
	record := func(i int, res client.Result) {
		if res.Outcome == client.Refused && results[i].Outcome == client.Indeterminate && res.Err.Code != wire.KeyConflict {
			res = results[i] // an earlier attempt may have stored it
		}
		res.Seq, res.Latency = r.Seq+uint64(i), time.Since(start)
		results[i] = res
	}
	var retry retrier
	for {
		unsent, err := g.attempt(ctx, caller, r, pending, record)
		r.tried = true
		for _, i := range unsent {
			record(i, client.Result{Outcome: client.Refused, Err: g.explain(err)})
		}
		if err != nil && (!g.isTransient(err) || r.Upload != nil && r.Upload.Begun()) {
			return results
		}
		// The unsent messages are the last ones.
		sent := slices.DeleteFunc(slices.Clone(pending[:len(pending)-len(unsent)]), func(i int) bool {
			return !r.mayResend(i, results[i])
		})
		if pending = append(sent, unsent...); len(pending) == 0 || !g.again(ctx, &retry) {
			return results
		}
	}
}

// endedError is the end of a producer that had been opened for an earlier request.
type endedError struct{ error }

func (e endedError) Unwrap() error { return e.error }

// isTransient reports whether a request that changed nothing may succeed if it is made again soon.
func (g *Gateway) isTransient(err error) bool {
	_, ended := err.(endedError) //nolint:errorlint // it is never wrapped
	e := g.explain(err)
	return ended || isLost(err) || leaderMoves(e) || outdated(e)
}

// attempt sends the pending messages once, and records their results. It returns those that it could not send, and why.
func (g *Gateway) attempt(
	ctx context.Context, caller endpoint.Fingerprint, r *Request, pending []int, record func(int, client.Result),
) (unsent []int, err error) {
	limited, cancel := context.WithTimeout(ctx, AnswerTime+r.Within)
	defer cancel()
	c, err := g.acquire(limited, caller, r.purpose())
	if err != nil {
		return pending, err
	}
	defer g.release(c, r.purpose())
	key := producerKey{c, Destination{r.Queue, r.Exchange}, r.Producer}
	if r.shares() {
		s, reused, err := g.join(limited, shareKey{key, r.Want, r.Within}, r)
		if s != nil {
			err = g.sendShared(limited, s, reused, r, record)
		}
		if err != nil {
			return pending, err
		}
		if s != nil {
			return nil, nil
		}
	}
	p, reused, err := g.takeProducer(limited, key, r.Want.IsZero())
	if err != nil {
		return pending, err
	}
	p.carry(r)
	want := cmp.Or(r.Want, p.DefaultWant())
	r.guessed = reused && r.Want.IsZero()
	sending := limited
	if r.Upload != nil {
		sending = ctx // an upload takes as long as its body does
	}
	failed := false // written by the callbacks, and read after the last one
	for unsent = pending; len(unsent) > 0; unsent = unsent[1:] {
		i := unsent[0]
		err = p.Send(sending, r.message(i, want), func(res client.Result) {
			record(i, res)
			failed = failed || r.invalidatesProducer(res)
			if r.Upload != nil && !r.mayResend(i, res) {
				r.Upload.Interrupt() // a refusal must not wait for the rest of the body
			}
		})
		if err != nil {
			break
		}
	}
	if r.Upload != nil {
		limited, cancel = context.WithTimeout(ctx, AnswerTime+r.Within)
		defer cancel()
	}
	switch {
	case p.Flush(limited) == nil && err == nil && !failed:
		g.keepProducer(p)
	case sending.Err() != nil || limited.Err() != nil:
		p.abort()
	default:
		p.abort()
		g.dropProducers(p.key)
	}
	if err != nil && reused {
		err = endedError{err}
	}
	return unsent, err
}

// sendShared sends a request's only message, records its result, and leaves the share. After an error the message was
// not sent.
func (g *Gateway) sendShared(
	ctx context.Context, s *share, reused bool, r *Request, record func(int, client.Result),
) error {
	r.guessed = reused && r.Want.IsZero()
	res, err := s.producer.Publish(ctx, r.message(0, cmp.Or(r.Want, s.producer.DefaultWant())))
	failed := err != nil || r.invalidatesProducer(res) // a message that is still unanswered has the code ConnectionLost
	g.leave(s, failed)
	if failed && ctx.Err() == nil {
		g.dropProducers(s.key.producerKey)
	}
	switch {
	case err == nil:
		record(0, res)
	case reused:
		err = endedError{err}
	}
	return err
}
