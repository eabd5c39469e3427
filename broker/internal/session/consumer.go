package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"weida/broker/engine"
	"weida/broker/internal/channel"
	"weida/broker/queue"
	"weida/broker/wire"
)

const (
	// deliverPiece is how many bytes of small deliveries are gathered into one write.
	deliverPiece = 64 << 10
	// aheadFree is how many deliveries a stream gets without charge before it has settled any.
	aheadFree = 8
)

// consumer is one stream that consumes from one queue.
type consumer struct {
	session  *session
	queue    *engine.Queue
	term     *engine.LeaderTerm
	engine   *engine.Consumer
	out      *outbox // responses to settles; deliveries are written between them
	requests requests

	mu       sync.Mutex
	wakeup   chan struct{}  // signals that events is not empty
	events   []queue.Effect // guarded by mu; at most UnsettledMax deliveries and a few more
	open     int            // guarded by mu; deliveries that no successful settle has ended
	unsent   int            // guarded by mu; the open deliveries that the client cannot have seen yet
	charged  int            // guarded by mu; the open deliveries that the key was charged for
	ahead    int            // guarded by mu; uncharged deliveries, minus two for each settle
	settling int            // guarded by mu; unanswered settles
	settled  *sync.Cond     // on mu: settling fell, or ended or failure was set
	ended    bool           // guarded by mu
	failure  *wire.Error    // guarded by mu; why the stream ends
	abort    func()         // ends the reading
	later    []queue.Effect // used only by deliver; messages whose damaged body is being repaired from another replica
}

// consume serves a consumer's stream.
func (s *session) consume(ctx context.Context, stream channel.Stream, r *wire.Reader, open wire.OpenConsumer) {
	c, refused := s.openConsumer(ctx, open)
	if refused != nil {
		s.refuse(stream, refused)
		return
	}
	q := c.queue
	if !q.Enter() {
		s.refuse(stream, s.server.locator.gone(q))
		return
	}
	defer q.Leave()
	c.abort = func() {
		stream.CancelRead(0)
		limitWrites(stream)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() { // ends with ctx
		select {
		case <-q.Gone():
			c.fail(s.server.locator.gone(q))
		case <-c.term.Done():
			c.fail(s.server.locator.moved(q))
		case <-s.revoked().Done():
			c.fail(s.denial())
			cancel() // ends a large body that is being delivered
		case <-ctx.Done():
		}
	}()
	err := q.RetryWhileFull(ctx, func() error { return c.engine.Attach(open.Credit) })
	switch {
	case s.denial() != nil:
		s.refuse(stream, s.denial())
	case q.LedElsewhere(err):
		s.refuse(stream, s.server.locator.nextLeader(ctx, q))
	case err != nil:
		s.refuse(stream, s.server.locator.refusal(q, err))
	default:
		s.refuse(stream, c.run(ctx, cancel, stream, r))
	}
	cancel()
	c.engine.Close()
	c.chargeOpen()
}

// run reads the client's frames while two goroutines write whole frames. One writes deliveries. The other writes the
// responses to settles, which must not wait for a large body that the client reads later.
func (c *consumer) run(ctx context.Context, cancel func(), stream channel.Stream, r *wire.Reader) *wire.Error {
	if ch, ok := stream.(*channel.Channel); ok {
		c.out.use(ch)
		ch.SetReceiver(func(data []byte) (int, bool) { return c.receiveNow(r, data) })
	}
	out := &sharedWriter{stream: stream}
	var writers sync.WaitGroup
	writers.Go(func() { c.deliver(ctx, out); stream.CancelRead(0) })
	writers.Go(func() {
		if err := c.out.run(out); err != nil {
			stream.CancelRead(0) // the client is gone, so end the reader too
		}
	})
	err := c.read(ctx, r)
	c.end()
	cancel()
	c.out.close()
	limitWrites(stream) // its deliveries return to the queue even if the client does not read
	writers.Wait()
	if failure := c.failed(); failure != nil {
		return failure
	}
	if err == nil {
		return c.session.whyNoWork()
	}
	return err
}

// sharedWriter serializes the writes of several goroutines. A failed write may leave a partial frame, so it resets the
// stream.
type sharedWriter struct {
	mu     sync.Mutex
	stream channel.Stream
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
	q, term, refused := s.server.locator.find(ctx, open.Queue)
	if refused != nil {
		return nil, refused
	}
	c := &consumer{session: s, queue: q, term: term, out: newOutbox(), wakeup: make(chan struct{}, 1)}
	c.settled = sync.NewCond(&c.mu)
	if c.engine, refused = q.NewConsumer(term, open.Subscription, c); refused != nil {
		return nil, refused
	}
	return c, nil
}

// Dropped implements engine.ConsumerStream.
func (c *consumer) Dropped(err error) { c.fail(c.session.server.locator.refusal(c.queue, err)) }

// Overdue implements engine.ConsumerStream.
func (c *consumer) Overdue(why *wire.Error) { c.fail(why) }

// PendingSettles implements engine.ConsumerStream.
func (c *consumer) PendingSettles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settling
}

// fail ends the stream. Only the first reason is kept.
func (c *consumer) fail(err *wire.Error) {
	c.mu.Lock()
	if c.failure == nil {
		c.failure = err
	}
	c.mu.Unlock()
	c.settled.Broadcast()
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
	c.settled.Broadcast()
}

// Event implements engine.ConsumerStream.
func (c *consumer) Event(e queue.Effect) (waiting int) {
	if e.Kind == queue.Superseded {
		c.mu.Lock()
		c.events = nil // the new consumer has these deliveries
		c.mu.Unlock()
		c.chargeOpen()
		c.fail(&wire.Error{Code: wire.Superseded}) // even if nothing can be written to the client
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
	c.wake()
	return waiting
}

// chargeOpen charges the key for the open deliveries, which must be delivered again. Each is charged only once.
func (c *consumer) chargeOpen() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session.throttle.chargeLater(redeliveryCost * time.Duration(c.open-c.charged))
	c.charged = c.open
}

func (c *consumer) wake() {
	select {
	case c.wakeup <- struct{}{}:
	default:
	}
}

// deliver writes the queue's events to the stream until the stream or ctx ends.
func (c *consumer) deliver(ctx context.Context, stream io.Writer) {
	defer c.end()
	var buf []byte
	var events []queue.Effect
	for {
		var again <-chan time.Time
		if len(c.later) > 0 {
			again = time.After(repairRetry)
		}
		select {
		case <-c.wakeup:
			c.mu.Lock()
			events, c.events = c.events, reuse(events)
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
				if err := write(stream, buf); err != nil { // the client can settle these during the wait
					return
				}
				buf = buf[:0]
				if sleep(ctx, wait); ctx.Err() != nil {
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

// reuse returns an empty slice with the memory of events, unless that is more than an idle consumer should hold.
func reuse(events []queue.Effect) []queue.Effect {
	if cap(events) > engine.BatchMax {
		return nil
	}
	clear(events)
	return events[:0]
}

func write(w io.Writer, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	_, err := w.Write(b)
	return err
}

// eventFrame appends the frame for an event to buf, and writes buf once it is large.
func (c *consumer) eventFrame(ctx context.Context, stream io.Writer, buf []byte, e queue.Effect) ([]byte, error) {
	switch e.Kind {
	case queue.Attached:
		return wire.Append(buf, &wire.Opened{
			Offer: c.queue.Offer(), MessageMax: uint64(c.queue.MessageMax(c.session.server.o.MessageMax)),
			Delivered: e.Delivered, Limit: e.Limit,
		}), nil
	case queue.SubscriptionsFull:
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
	c.countUnsent(-1) // first, because the settle may arrive while the body is being written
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

// chargeAhead returns how long a delivery must wait. On a stream that takes far more than it settles, a delivery costs
// as much as a peek. Each settle earns two free deliveries, so a consumer that settles soon pays nothing, whatever its
// credit.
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
	return c.session.throttle.charge(costOf([]queue.Message{{Length: e.Length, Large: e.Large}}))
}

// requests is what a consumer has read and not yet proposed or paid for. Only read and receiveNow use it, and never at
// the same time.
type requests struct {
	commands []queue.Command
	granted  uint64 // by this stream
	noops    int    // frames without effect
}

// due reports whether the commands must be proposed, or the frames without effect paid for, before the next frame.
func (q *requests) due() bool { return len(q.commands) == engine.BatchMax || q.noops >= noopFrames }

// read reads settles and credit until the stream ends.
func (c *consumer) read(ctx context.Context, r *wire.Reader) *wire.Error {
	for {
		if c.requests.due() || !r.Buffered() {
			if err := c.propose(ctx); err != nil {
				return err
			}
		}
		if c.requests.noops >= noopFrames {
			c.requests.noops = 0
			c.session.throttle.pay(ctx, noopFrames*noopCost)
		}
		c.out.await()
		f, err := r.Next()
		if errors.Is(err, channel.ErrResume) || err == nil && c.take(f, false) {
			continue
		}
		if err := c.propose(ctx); err != nil { // the frames before this one
			return err
		}
		switch _, settles := f.(*wire.Settle); {
		case err != nil:
			return readError(err)
		case !settles:
			return &wire.Error{Code: wire.Malformed, Detail: "A consumer's stream carries only CREDIT and SETTLE"}
		case !c.take(f, true):
			return nil
		}
	}
}

// take handles a CREDIT or SETTLE. It returns false for any other frame, and for a settle that admitSettle leaves open.
func (c *consumer) take(f wire.Frame, wait bool) bool {
	q := &c.requests
	switch f := f.(type) {
	case *wire.Credit:
		n := len(q.commands)
		if f.Limit > q.granted {
			q.granted = f.Limit
			q.commands = grant(q.commands, f.Limit)
		}
		if len(q.commands) == n {
			q.noops++
		}
		return true
	case *wire.Settle:
		admitted, stale := c.admitSettle(wait)
		if admitted {
			q.commands = append(q.commands, queue.Command{
				Kind: queue.Settle, Offset: f.Offset, Attempt: f.Attempt, Term: f.Term, Verb: queue.Verb(f.Verb),
			})
		}
		if stale {
			c.out.add(&wire.Settled{Offset: f.Offset, Attempt: f.Attempt, Code: wire.StaleSettle})
			c.out.flush()
			q.noops++
		}
		return admitted || stale
	}
	return false
}

// propose hands the gathered commands to the engine.
func (c *consumer) propose(ctx context.Context) *wire.Error {
	commands := c.requests.commands
	if len(commands) == 0 {
		return nil
	}
	c.requests.commands = commands[:0]
	if err := c.queue.RetryWhileFull(ctx, func() error { return c.engine.Propose(commands...) }); err != nil {
		return c.session.server.locator.refusal(c.queue, err)
	}
	return nil
}

// grant appends a credit command to cmds, or raises the limit if the last command is one.
func grant(cmds []queue.Command, limit uint64) []queue.Command {
	if n := len(cmds); n > 0 && cmds[n-1].Kind == queue.Grant {
		cmds[n-1].Limit = limit
		return cmds
	}
	return append(cmds, queue.Command{Kind: queue.Grant, Limit: limit})
}

// admitSettle reports whether one more settle may enter the log, and counts it if so. Unanswered settles are limited to
// the stream's open deliveries, because the others could have no effect. With no open delivery, the settle is stale.
// Without wait, neither result may be known yet. With wait, neither means that the stream is ending.
//
// Unsent deliveries do not count as open. Otherwise a client could release them unseen, and make them pile up.
func (c *consumer) admitSettle(wait bool) (admitted, stale bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.ended:
			return false, false
		case c.open <= c.unsent && c.settling == 0:
			return false, true // no earlier settle is pending, so the responses stay in order
		case c.settling < min(c.open-c.unsent, settlesMax):
			c.settling++
			return true, false
		case !wait || c.failure != nil: // after a failure, the pending responses may never come
			return false, false
		}
		c.settled.Wait()
	}
}

// Settled implements engine.ConsumerStream.
func (c *consumer) Settled(f wire.Settled) {
	c.out.add(&f)
	if f.Code == wire.OK {
		c.session.server.counters.settled.Add(1)
	}
	c.mu.Lock()
	c.settling--
	if f.Code == wire.OK {
		c.open--
		c.ahead -= 2
	}
	c.mu.Unlock()
	c.settled.Signal()
	c.out.flush()
}
