package session

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/channel"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// exchangeProducer is one stream that publishes to one exchange. Any node serves it, so it is never forwarded.
type exchangeProducer struct {
	session   *session
	publisher *exchange.Publisher
	out       *outbox
	reading   context.Context // ends when the stream takes no more messages
	memory    *memory.Holder  // counts the unanswered messages
	pending   sync.WaitGroup  // the unanswered messages

	mu    sync.Mutex
	count int   // guarded by mu; unanswered messages
	bytes int64 // guarded by mu; the size of their inline bodies
}

// exchangeStreams lets a node end its streams to exchanges before the streams that carry their copies.
type exchangeStreams struct {
	ctx  context.Context // ends when the streams take no more messages
	stop context.CancelFunc
	mu   sync.Mutex // orders stop and open.Add
	open sync.WaitGroup
}

// enter counts a stream, unless the node takes no more.
func (e *exchangeStreams) enter() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() == nil {
		e.open.Add(1)
		return true
	}
	return false
}

// DrainExchanges ends the streams to exchanges, and refuses further ones. It waits up to StopTimeout for the answers to
// the messages that they have read. Their clients go to another node.
func (s *Server) DrainExchanges() {
	e := &s.exchanges
	e.mu.Lock()
	e.stop()
	e.mu.Unlock()
	idle := make(chan struct{})
	go func() { e.open.Wait(); close(idle) }()
	wait.Within(idle, StopTimeout)
}

// produceToExchange serves a stream that starts with OPEN_EXCHANGE. This goroutine reads, and a second one writes the
// responses.
func (s *session) produceToExchange(ctx context.Context, stream channel.Stream, r *wire.Reader, f wire.OpenExchange) {
	streams := &s.server.exchanges
	if !streams.enter() {
		s.refuse(stream, stopping())
		return
	}
	answered := sync.OnceFunc(streams.open.Done)
	defer answered()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(s.work(), stop)()
	defer context.AfterFunc(streams.ctx, func() {
		stop()
		stream.CancelRead(quic.StreamErrorCode(wire.Stopping))
	})()
	p := &exchangeProducer{session: s, out: newOutbox(), reading: reading, memory: s.server.o.Memory.Incoming.NewHolder()}
	if refused := p.open(f); refused != nil {
		s.refuse(stream, refused)
		return
	}
	p.out.start(stream, stream)
	p.out.add(&wire.Opened{
		Offer: wire.Accepted(), MessageMax: uint64(min(wire.RoutedBodyMax, s.server.o.MessageMax)),
		InFlight: ExchangeInFlightMax, InFlightSize: InFlightBytesMax,
	})
	p.out.flush()
	err := p.read(r)
	p.pending.Wait()
	answered()
	if err == nil {
		err = p.whyEnded()
	}
	if err != nil {
		p.out.add(s.lastFrame(err))
	}
	p.out.close()
}

func (p *exchangeProducer) open(f wire.OpenExchange) (refused *wire.Error) {
	s := p.session
	s.server.o.Access.AwaitClients(p.reading) // the registry has been read by then
	p.publisher, refused = s.server.o.Exchanges.Open(p.reading, f, s.owner)
	if why := p.whyEnded(); why != nil {
		return why
	}
	return refused
}

// whyEnded returns the reason why this node ends the stream, or nil.
func (p *exchangeProducer) whyEnded() *wire.Error {
	if why := p.session.whyNoWork(); why != nil || p.session.server.exchanges.ctx.Err() == nil {
		return why
	}
	return stopping()
}

// read reads messages until the stream ends. It returns an error if the client violated the protocol.
func (p *exchangeProducer) read(r *wire.Reader) *wire.Error {
	for refusals := 0; ; {
		if !inProcess(p.session.conn) { // see takeMemory
			_ = p.memory.Take(p.reading, 0, 0) // it fails when the stream is about to end
		}
		p.out.await()
		f, err := r.Next()
		if err != nil {
			return readError(err)
		}
		m, ok := f.(*wire.Publish)
		if !ok {
			return &wire.Error{Code: wire.Malformed, Detail: "A producer's stream carries only PUBLISH frames"}
		}
		if !p.session.withinRates(m) && !p.session.awaitRates(p.reading, m) {
			return nil
		}
		why := p.publish(m)
		if why == nil {
			continue
		}
		p.out.add(p.session.refusal(m.Seq, why))
		p.out.flush()
		if refusals++; refusals%noopFrames == 0 {
			p.session.throttle.pay(p.reading, noopFrames*noopCost)
		}
	}
}

// publish sends the copies of a message, or returns why it sends none.
func (p *exchangeProducer) publish(f *wire.Publish) *wire.Error {
	s, seq, size := p.session, f.Seq, int64(len(f.Body))
	cost := size + int64(f.Length) + 2*int64(len(f.Headers)) + routedCost // the router parses and encodes them
	m, refused := p.route(f)
	if refused == nil {
		cost += m.CopyBytes()
		refused = p.takeMemory(f, cost)
	}
	if refused != nil {
		if f.Large {
			s.refuseBody(p.reading, f.Stream, refused.Code)
		}
		return refused
	}
	body, refused := p.body(f)
	if refused != nil {
		p.memory.Release(cost)
		return refused
	}
	p.reserve(size)
	s.limits.ChargeCopies(s.costOf(f), m.Copies())
	opened := m.Send(body, func(results []wire.Copy) {
		p.memory.Release(cost)
		p.answer(seq, size, results)
	})
	if opened > 0 {
		s.throttle.pay(p.reading, time.Duration(opened)*streamCost)
	}
	return nil
}

// route admits a message before its large body is read.
func (p *exchangeProducer) route(f *wire.Publish) (*exchange.Message, *wire.Error) {
	p.mu.Lock()
	full := p.count >= ExchangeInFlightMax || p.bytes+int64(len(f.Body)) > InFlightBytesMax
	p.mu.Unlock()
	switch length, limit := max(f.Length, uint64(len(f.Body))), p.session.server.o.MessageMax; {
	case full:
		return nil, &wire.Error{Code: wire.InFlightExceeded}
	case length > uint64(limit):
		return nil, &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It has %d bytes; the limit is %d (messageMax in the node file)", length, limit)}
	}
	if refused := p.session.checkUserID(f); refused != nil && !p.session.isOwn() {
		return nil, refused
	}
	return p.publisher.Route(f)
}

// routedCost is about what a message takes in memory until it is answered, beyond its body and headers.
const routedCost = 1 << 10

// takeMemory counts a message. It waits before a large body is read, unless a front end of this node sends that. The
// front end has waited for the body, and a second wait could be one for itself.
func (p *exchangeProducer) takeMemory(f *wire.Publish, cost int64) *wire.Error {
	if !f.Large || inProcess(p.session.conn) {
		p.memory.Add(cost)
		return nil
	}
	if memory.TakeInTurn(p.reading, p.memory, cost, 0) == nil {
		return nil
	}
	return cmp.Or(p.whyEnded(), &wire.Error{Code: wire.Overloaded, Detail: "The node is at its memory budget"})
}

// body returns the body of a message in memory of its own.
func (p *exchangeProducer) body(f *wire.Publish) (body []byte, refused *wire.Error) {
	if !f.Large {
		return bytes.Clone(f.Body), nil
	}
	refused = p.session.receive(p.reading, p.whyEnded, f, func(in *bodyStream) *wire.Error {
		if err := in.readHead(); err != nil {
			return err
		}
		body = make([]byte, f.Length)
		return in.readAll(body)
	})
	return body, refused
}

// reserve counts a message against the stream's in-flight limit.
func (p *exchangeProducer) reserve(size int64) {
	p.pending.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count++
	p.bytes += size
}

// answer queues the answer to a message and releases the message from the in-flight limit, in one step.
func (p *exchangeProducer) answer(seq uint64, size int64, results []wire.Copy) {
	defer p.pending.Done()
	defer p.out.flush()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count--
	p.bytes -= size
	if len(results) == 0 {
		p.out.add(p.session.refusal(seq, &wire.Error{Code: wire.Unroutable, Detail: "Its queues are being deleted"}))
		return
	}
	outcome, _ := copies.Combine(results)
	p.session.server.counters.routed(outcome)
	for len(results) > 0 {
		n := min(len(results), wire.RoutedCopiesMax)
		p.out.add(&wire.Routed{Seq: seq, More: n < len(results), Copies: results[:n]})
		results = results[n:]
	}
}
