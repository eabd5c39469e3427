package broker

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
)

const (
	// deliverPiece is how many bytes of small deliveries are gathered into one write.
	deliverPiece = 64 << 10
	// aheadFree is how many deliveries of a stream are free before it has settled any.
	aheadFree = 8
)

// consumer is one stream that consumes from one queue.
type consumer struct {
	session *session
	queue   *engine.Queue
	term    *engine.LeaderTerm
	engine  *engine.Consumer
	out     *outbox // answers to settles; deliveries are written between them

	mu       sync.Mutex
	bell     chan struct{}  // holds one: events wait
	events   []queue.Effect // guarded by mu; at most UnsettledMax deliveries and a few more
	open     int            // guarded by mu; deliveries of this stream whose settle is not known to have had effect
	unsent   int            // guarded by mu; of open, those that the client cannot have seen
	owed     int            // guarded by mu; of open, those that the key owes for
	ahead    int            // guarded by mu; deliveries that were free, less two for each that was settled
	settling int            // guarded by mu; settles without an answer
	room     *sync.Cond     // of mu: settling fell, ended, or failure
	ended    bool           // guarded by mu
	failure  *wire.Error    // guarded by mu; why the stream ends
	abort    func()         // ends the reading
	later    []queue.Effect // deliver's: messages whose body is damaged here and comes again from another replica
}

func (s *session) consume(ctx context.Context, stream *quic.Stream, r *wire.Reader, open wire.OpenConsumer) {
	c, refused := s.openConsumer(ctx, open)
	if refused != nil {
		s.refuse(stream, refused)
		return
	}
	q := c.queue
	if !q.Enter() {
		s.refuse(stream, s.node.gone(q))
		return
	}
	defer q.Leave()
	c.abort = func() {
		stream.CancelRead(0)
		hurry(stream)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() { // ends with ctx
		select {
		case <-q.Gone():
			c.fail(s.node.gone(q))
		case <-c.term.Done():
			c.fail(s.node.moved(q))
		case <-ctx.Done():
		}
	}()
	err := q.RetryWhileFull(ctx, func() error { return c.engine.Attach(open.Credit) })
	switch {
	case q.LedElsewhere(err):
		s.refuse(stream, s.passed(ctx, q))
	case err != nil:
		s.refuse(stream, s.told(q, err))
	default:
		s.refuse(stream, c.run(ctx, cancel, stream, r))
	}
	cancel()
	c.engine.Close()
	c.oweForOpen()
}

// run reads the client's frames while two goroutines write: one deliveries, one the answers to
// settles, which do not wait for a body that the client will read later. They write whole frames.
func (c *consumer) run(ctx context.Context, cancel func(), stream *quic.Stream, r *wire.Reader) *wire.Error {
	out := &sharedWriter{stream: stream}
	var writers sync.WaitGroup
	writers.Go(func() { c.deliver(ctx, out); stream.CancelRead(0) })
	writers.Go(func() {
		if err := c.out.run(out); err != nil {
			stream.CancelRead(0) // the client is gone; the reader ends, too
		}
	})
	err := c.read(ctx, r)
	c.end()
	cancel()
	c.out.close()
	hurry(stream) // what it has goes back to the queue, whether it reads or not
	writers.Wait()
	if failure := c.failed(); failure != nil {
		return failure
	}
	if err == nil && c.session.node.work.Err() != nil {
		return stopping()
	}
	return err
}

// sharedWriter lets several goroutines write; each Write is whole. Behind one that failed nothing can be
// understood, so it ends the stream.
type sharedWriter struct {
	mu     sync.Mutex
	stream *quic.Stream
}

func (s *sharedWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.stream.Write(b)
	if err != nil {
		s.stream.CancelWrite(0)
	}
	return n, err
}

func (s *session) openConsumer(ctx context.Context, open wire.OpenConsumer) (*consumer, *wire.Error) {
	q, r, refused := s.find(ctx, open.Queue)
	if refused != nil {
		return nil, refused
	}
	c := &consumer{session: s, queue: q, term: r, out: newOutbox(), bell: make(chan struct{}, 1)}
	c.room = sync.NewCond(&c.mu)
	if c.engine, refused = q.NewConsumer(r, open.Subscription, c); refused != nil {
		return nil, refused
	}
	return c, nil
}

// Dropped implements engine.ConsumerStream.
func (c *consumer) Dropped(err error) { c.fail(c.told(err)) }

// Overdue implements engine.ConsumerStream.
func (c *consumer) Overdue(why *wire.Error) { c.fail(why) }

// PendingSettles implements engine.ConsumerStream.
func (c *consumer) PendingSettles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settling
}

// told is why the stream ends on which a command was not taken. One that was served here, and whose leadership has just
// moved, is not told that nobody can serve it: who comes back by its patience finds the next leader.
func (c *consumer) told(err error) *wire.Error { return c.session.told(c.queue, err) }

// fail ends the stream with a reason; the first one counts.
func (c *consumer) fail(err *wire.Error) {
	c.mu.Lock()
	if c.failure == nil {
		c.failure = err
	}
	c.mu.Unlock()
	c.room.Broadcast()
	c.abort()
}

func (c *consumer) failed() *wire.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

func (c *consumer) end() {
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	c.room.Broadcast()
}

// Event implements engine.ConsumerStream.
func (c *consumer) Event(e queue.Effect) (waiting int) {
	if e.Kind == queue.Superseded {
		c.mu.Lock()
		c.events = nil // another has them now
		c.mu.Unlock()
		c.oweForOpen()
		c.fail(&wire.Error{Code: wire.Superseded}) // also if nothing can be written to the client
		return 0
	}
	c.mu.Lock()
	c.events = append(c.events, e)
	if e.Kind == queue.Assigned {
		c.open++
		c.unsent++
	}
	waiting = len(c.events)
	c.mu.Unlock()
	c.ring()
	return waiting
}

// oweForOpen makes the consumer's key owe for what somebody will be given once more. It does so once.
func (c *consumer) oweForOpen() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session.brake.owe(againCost * time.Duration(c.open-c.owed))
	c.owed = c.open
}

func (c *consumer) ring() {
	select {
	case c.bell <- struct{}{}:
	default:
	}
}

// deliver writes what the queue assigned until the stream or ctx ends.
func (c *consumer) deliver(ctx context.Context, stream io.Writer) {
	defer c.end()
	var buf []byte
	for {
		var again <-chan time.Time
		if len(c.later) > 0 {
			again = time.After(laterAgain)
		}
		var events []queue.Effect
		select {
		case <-c.bell:
			c.mu.Lock()
			events, c.events = c.events, nil
			c.mu.Unlock()
		case <-again:
			events, c.later = c.later, nil
		case <-ctx.Done():
			return
		}
		buf = buf[:0]
		for i, e := range events {
			giveWay(i)
			if wait := c.chargeAhead(&e); wait > 0 {
				if err := write(stream, buf); err != nil { // it can settle these meanwhile
					return
				}
				buf = buf[:0]
				if linger(ctx, wait); ctx.Err() != nil {
					return
				}
			}
			var err error
			if buf, err = c.eventFrame(ctx, stream, buf, e); err != nil {
				c.queue.Log().Debug("delivery ended", "subscription", c.engine.Subscription(), "err", err)
				return
			}
		}
		if err := write(stream, buf); err != nil {
			return
		}
	}
}

func write(w io.Writer, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	_, err := w.Write(b)
	return err
}

// eventFrame appends an effect's frame to buf, which it writes when it is large.
func (c *consumer) eventFrame(ctx context.Context, stream io.Writer, buf []byte, e queue.Effect) ([]byte, error) {
	switch e.Kind {
	case queue.Attached:
		return wire.Append(buf, &wire.Opened{
			Offer: c.queue.Offer(), MessageMax: uint64(c.queue.MessageMax(c.session.node.c.MessageMax)),
			Delivered: e.Delivered, Limit: e.Limit,
		}), nil
	case queue.Crowded:
		c.fail(&wire.Error{Code: wire.TooManySubs, Detail: fmt.Sprintf("The limit is %d", queue.SubscriptionsMax)})
		return buf, nil
	case queue.Ended:
		c.fail(&wire.Error{Code: wire.Unsubscribed, Detail: "Its id was " + quote(c.engine.Subscription())})
		return buf, nil
	case queue.Assigned:
	default:
		return buf, nil
	}
	f := &wire.Deliver{Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term, Producer: e.Producer, Seq: e.Seq}
	d := delivery{session: c.session, queue: c.queue, stream: stream, length: e.Length}
	c.countUnsent(-1) // before: the settle may come while the body is being written
	buf, err := d.append(ctx, buf, f, e.Ref, e.Large)
	if d.later {
		c.countUnsent(1)
		c.later = append(c.later, e)
	}
	return buf, err
}

func (c *consumer) countUnsent(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsent += n
}

// chargeAhead makes a delivery cost what a look at its message does, on a stream that takes far more than it settles,
// and returns how long it has to wait. One that settles earns two for each, and is soon free whatever its credit.
func (c *consumer) chargeAhead(e *queue.Effect) time.Duration {
	if e.Kind != queue.Assigned {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ahead < aheadFree {
		c.ahead++
		return 0
	}
	return c.session.brake.charge(costOf([]queue.Message{{Length: e.Length, Large: e.Large}}))
}
