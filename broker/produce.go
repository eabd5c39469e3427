package broker

import (
	"context"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/engine"
	"weida/broker/wire"
	"weida/raftstore"
)

// producer is one stream that publishes to one queue.
type producer struct {
	session *session
	queue   *engine.Queue
	term    *engine.LeaderTerm
	engine  *engine.Producer
	out     *outbox
	reading context.Context // ends when no more bodies are read: with the session, the node's work or the queue

	mu    sync.Mutex
	count int   // guarded by mu; messages without an answer
	bytes int64 // guarded by mu

	// owned by the reading goroutine
	*parcel
	messages []engine.Message
	size     int64
	before   int // messages of the last proposal
	void     int // messages refused at once
}

// parcel is the memory of one proposal. The group gives it back when it has been written and applied.
type parcel struct {
	items  []raftstore.Item
	bodies []byte // the small ones, one behind the other
}

var parcels = sync.Pool{New: func() any { return new(parcel) }}

func (p *parcel) free() {
	clear(p.items)
	p.items, p.bodies = p.items[:0], p.bodies[:0]
	parcels.Put(p)
}

func (s *session) produce(ctx context.Context, stream *quic.Stream, r *wire.Reader, open wire.OpenProducer) {
	opening, cancel := openingContext(ctx, stream, &open)
	defer cancel()
	p, opened, refused := s.openProducer(opening, open)
	if refused != nil {
		if stream.Context().Err() == nil {
			s.refuse(stream, refused)
		}
		return
	}
	defer p.leave()
	reading, stop := context.WithCancel(ctx)
	p.reading = reading
	defer stop()
	defer context.AfterFunc(s.node.work, stop)()
	p.out.add(opened)
	p.Flush()
	var writer, watch sync.WaitGroup
	writer.Go(func() {
		if err := p.out.run(stream); err != nil {
			stream.CancelRead(0) // the client is gone; the reader ends, too
			stream.CancelWrite(0)
		}
	})
	ended := make(chan struct{})
	watch.Go(func() { p.watch(stream, stop, ended) })
	err := p.read(ctx, r)
	answered := p.drain(ctx)
	if err == nil && answered {
		err = p.whyEnded()
	}
	if err != nil {
		p.out.add(s.ending(err))
	}
	p.out.close()
	writer.Wait()
	if err == nil && !answered { // to a node that forwards, an orderly end says that everything has its answer
		stream.CancelWrite(0)
	}
	close(ended)
	watch.Wait()
}

// watch stops the reading when the stream is fenced, the leadership ends or the queue goes. What has arrived is
// answered. It returns when ended is closed, at the latest.
func (p *producer) watch(stream *quic.Stream, stopBodies func(), ended <-chan struct{}) {
	code := wire.LeaderChanged
	for closed := p.engine.Fenced(); ; closed = nil {
		select {
		case <-closed:
			// A client whose writes fail stops waiting for answers soon, and reconnects. It has to learn that it is
			// fenced, so the stream stays intact until the last answer.
			stopBodies()
			if err := stream.SetReadDeadline(time.Now()); err != nil {
				stream.CancelRead(quic.StreamErrorCode(wire.ProducerFenced))
			}
			continue
		case <-p.queue.Gone():
			code = wire.QueueDeleted
		case <-p.term.Done():
		case <-p.engine.Moved():
		case <-ended:
			return
		}
		stopBodies()
		stream.CancelRead(quic.StreamErrorCode(code))
		hurry(stream)
		return
	}
}

// hurry gives the client stopPatience to read what is written to it: it must not hold up what waits for
// the stream's end.
func hurry(stream *quic.Stream) {
	if err := stream.SetWriteDeadline(time.Now().Add(stopPatience)); err != nil {
		stream.CancelWrite(0)
	}
}

// whyEnded says why this side ended a stream on which everything that was read has its answer.
func (p *producer) whyEnded() *wire.Error {
	select {
	case <-p.queue.Gone():
		return p.session.node.gone(p.queue)
	case <-p.term.Done():
		return p.session.node.moved(p.queue)
	case <-p.engine.Moved():
		return p.session.node.moved(p.queue)
	default:
	}
	if err := p.engine.FenceErr(); err != nil {
		return err // like Stopping, it says that what has no answer was not stored
	}
	if p.session.node.work.Err() != nil {
		return stopping() // which says that what has no answer was not read
	}
	return nil
}

// openProducer admits the stream. A producer with an id is registered first, which is in the log.
func (s *session) openProducer(ctx context.Context, open wire.OpenProducer) (*producer, *wire.Opened, *wire.Error) {
	q, r, refused := s.find(ctx, open.Queue)
	if refused != nil {
		return nil, nil, refused
	}
	p := &producer{session: s, queue: q, term: r, out: newOutbox(), parcel: parcels.Get().(*parcel)}
	if p.engine, refused = q.NewProducer(r, open.Want, p); refused != nil {
		return nil, nil, refused
	}
	opened := &wire.Opened{
		Offer: q.Offer(), MessageMax: uint64(q.MessageMax(s.node.c.MessageMax)),
		InFlight: inFlightMessagesMax, InFlightSize: inFlightBytesMax,
	}
	if !q.Enter() {
		return nil, nil, s.node.gone(q)
	}
	if open.Producer != "" {
		if refused := p.register(ctx, open, opened); refused != nil {
			p.leave()
			return nil, nil, refused
		}
	}
	return p, opened, nil
}

// read takes messages off the stream until it ends; the error is what the client did wrong.
func (p *producer) read(ctx context.Context, r *wire.Reader) *wire.Error {
	for {
		if !r.Buffered() {
			p.propose(ctx)
		}
		p.out.await()
		f, err := r.Next()
		if err != nil {
			p.propose(ctx)
			return readError(err)
		}
		m, ok := f.(*wire.Publish)
		if !ok {
			p.propose(ctx)
			return &wire.Error{Code: wire.Malformed, Detail: "a producer's stream carries PUBLISH frames only"}
		}
		if err := p.engine.CheckOrder(m.Seq); err != nil {
			p.propose(ctx)
			return err
		}
		p.publish(ctx, m)
	}
}

// publish admits one message or refuses it at once.
func (p *producer) publish(ctx context.Context, m *wire.Publish) {
	msg, err := p.engine.Admit(m, p.session.node.c.MessageMax)
	if err == nil {
		err = p.reserve(msg.Size)
	}
	if err != nil {
		p.refused(msg.Seq, err)
		p.Flush()
		if p.void++; p.void%voidFrames == 0 {
			p.session.brake.pay(ctx, voidFrames*voidCost)
		}
		if m.Large {
			p.session.refuseBody(p.reading, m.Stream, err.Code)
		}
		return
	}
	item := raftstore.Item{Command: p.engine.Command(m), HasBody: true}
	if m.Large {
		p.propose(ctx) // what came before it does not wait for the body
		body, err := p.receive(m)
		if err != nil {
			p.engine.RefuseBody(msg, err)
			p.Flush()
			return
		}
		item.Large = body
	} else {
		item.Inline = m.Body // copied below, once it is clear into which parcel
	}
	cost := int64(item.Size())
	if len(p.items) == engine.BatchMax || p.size+cost > raftstore.MaxBatchBytes {
		p.propose(ctx)
	}
	if !m.Large {
		start := len(p.bodies)
		p.bodies = append(p.bodies, m.Body...) // where it moves, earlier items keep what they have
		item.Inline = p.bodies[start:len(p.bodies):len(p.bodies)]
	}
	if p.messages == nil {
		p.messages = make([]engine.Message, 0, p.before)
	}
	p.items = append(p.items, item)
	p.messages = append(p.messages, msg)
	p.size += cost
}

// reserve counts a message against the window of the stream.
func (p *producer) reserve(size int64) *wire.Error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count >= inFlightMessagesMax || p.bytes+size > inFlightBytesMax {
		return &wire.Error{Code: wire.InFlightExceeded}
	}
	p.count++
	p.bytes += size
	return nil
}

// propose hands what has gathered to the group. A full inbox is waited for: the client feels it as a
// stream that is not read.
func (p *producer) propose(ctx context.Context) {
	if len(p.items) == 0 {
		return
	}
	taken, items, messages := p.parcel, p.items, p.messages
	p.parcel, p.messages, p.size, p.before = parcels.Get().(*parcel), nil, 0, len(items)
	p.engine.Publish(ctx, engine.Batch{Messages: messages, Items: items, Free: taken.free})
}
