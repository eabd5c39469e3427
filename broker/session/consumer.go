package session

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/slowlock"
)

const (
	// deliverPiece is how many bytes of small deliveries are gathered into one write.
	deliverPiece = 64 << 10
	// drained is the kind of the event that replaces a queue.Withdrawn which answers a DRAIN. Count is the ready messages.
	drained queue.EffectKind = math.MaxUint8
	// drainedKeeping is the same for any other drainKind than drainReturns.
	drainedKeeping = drained - 1
)

// consumer is one stream that consumes from one queue.
type consumer struct {
	session  *session
	queue    *engine.Queue
	term     *engine.LeaderTerm
	engine   *engine.Consumer
	out      *outbox // responses to settles; deliveries are written between them
	requests requests
	notices  bool // the client takes POLICY and TIMED_OUT

	stream     channel.Stream
	reader     *wire.Reader
	sessionCtx context.Context
	ctx        context.Context // ends with sessionCtx, or with the reading
	cancel     context.CancelFunc
	deliverer  sync.WaitGroup
	cleanup    cleanup

	withdraws       bool            // the client takes SUBSCRIBED
	decompresses    bool            // the client takes DELIVER_COMPRESSED
	resumable       bool            // the subscription has a token
	attachedAnew    atomic.Bool     // the stream is attached, and has not resumed an earlier one
	held            atomic.Bool     // see HoldEvents
	forwarderSilent atomic.Bool     // leaveForwarder has ended the stream
	withdrawing     atomic.Bool     // the client has sent WITHDRAW_CREDIT
	creditWithdrawn context.Context // ends when the queue has taken back the credit
	markWithdrawn   context.CancelFunc
	readErr         error // why the client's frames ended; nil if this node ended them

	window   sendWindow
	limit    atomic.Uint64 // the client's credit limit
	dropped  atomic.Uint64 // deliveries that timed out or were withdrawn before they were written
	refunded uint64        // used only by deliver; the dropped deliveries whose credit was given back
	policy   wire.Policy   // used only by deliver; what the client was told last
	opened   bool          // used only by deliver; the client has got SUBSCRIBED and OPENED

	mu        sync.Mutex
	wakeup    chan struct{}     // signals that events is not empty
	events    []queue.Effect    // guarded by mu; at most eventsMax
	drains    []drainKind       // guarded by mu; those that the queue has not applied; they precede WITHDRAW_CREDIT
	assigned  uint64            // guarded by mu; all deliveries of the subscription
	open      int               // guarded by mu; deliveries that no successful settle and no timeout has ended
	unsent    int               // guarded by mu; the open deliveries that the client cannot have seen yet
	late      int               // guarded by mu; deliveries that timed out, and whose stale settle may still come
	timedOut  map[attempt]bool  // guarded by mu; the deliveries whose TimedOut event deliver has not handled yet
	returning map[attempt]int   // guarded by mu; the unanswered settles of withdrawUnsent; they count as unsent
	charged   int               // guarded by mu; the open deliveries that the key was charged for
	debt      deliveryDebt      // guarded by mu
	settling  int               // guarded by mu; unanswered settles and extensions
	uncounted int               // guarded by mu; those of them that withdraw or repeat, and so settle no message
	resumed   []wire.DeliveryID // guarded by mu; the open deliveries at the Resumed event, until they are written
	settled   *sync.Cond        // on mu: settling fell, or ended or failure was set
	ended     bool              // guarded by mu
	failure   *wire.Error       // guarded by mu; why the stream ends
	later     []queue.Effect    // used only by deliver; messages whose damaged body is being repaired from another replica

	runDeliver func() // guarded by mu; what the goroutine that writes deliveries runs; nil before prepare
	delivering bool   // guarded by mu; that goroutine runs or has failed
}

// consume serves a consumer's stream. The consumer takes over the stream's cleanup.
func (s *session) consume(
	ctx context.Context, stream channel.Stream, r *wire.Reader, open wire.OpenConsumer, end *cleanup,
) {
	opening, opened := openingContext(ctx, stream, &open)
	c, refused := s.openConsumer(opening, open)
	abandoned := opening.Err() != nil
	if opened(); refused != nil || abandoned {
		s.refuse(stream, refused)
		return
	}
	q := c.queue
	if !q.Enter() {
		s.refuse(stream, s.server.locator.gone(q))
		return
	}
	end.add(q.Leave)
	c.stream, c.reader, c.sessionCtx = stream, r, ctx
	c.ctx, c.cancel = context.WithCancel(ctx)
	end.addStop(s.forwarder.afterSilence(func() { c.leaveForwarder(stream) }))
	end.addStop(context.AfterFunc(ctx, c.stop))
	end.addStop(context.AfterFunc(q.Context(), func() { c.fail(s.server.locator.gone(q)) }))
	end.addStop(context.AfterFunc(c.term.Context(), func() { c.fail(s.server.locator.moved(q)) }))
	end.addStop(context.AfterFunc(s.revoked(), func() {
		c.fail(s.denial())
		c.cancel() // ends a large body that is being delivered
	}))
	c.cleanup = end.take()
	switch err := q.RetryWhileFull(c.ctx, func() error { return c.engine.Attach(open.Credit) }); {
	case s.denial() != nil:
		c.finish(s.denial())
	case q.LedElsewhere(err):
		c.finish(s.server.locator.nextLeader(c.ctx, q))
	case err != nil:
		c.finish(s.server.locator.refusal(q, err))
	default:
		c.prepare()
		c.run()
	}
}

// prepare lets two goroutines start on demand, and write whole frames. One writes deliveries. The other writes the
// responses to settles, which must not wait for a large body that the client reads later.
func (c *consumer) prepare() {
	if ch, ok := c.stream.(channel.Direct); ok {
		ch.SetReceiver(func(data []byte) (int, bool) { return c.receiveNow(c.reader, data) })
	}
	if stream, ok := c.stream.(bodystream.Pollable); ok {
		stream.SetNonblocking()
	}
	out := &sharedWriter{stream: c.stream, memory: c.session.server.o.Memory.Outgoing.NewHolder()}
	c.out.start(c.stream, out)
	c.mu.Lock()
	c.runDeliver = func() {
		if !c.deliver(c.ctx, out) {
			c.stop()
		}
	}
	c.mu.Unlock()
	c.wake()
}

// run reads the client's frames, and ends the stream after the last. While a stream in memory has nothing to read, run
// returns, and the stream calls it again.
func (c *consumer) run() {
	err := c.read(c.ctx, c.reader)
	if err == nil && errors.Is(c.readErr, bodystream.ErrWouldBlock) {
		c.readErr = nil
		c.stream.(bodystream.Pollable).AfterReadable(c.run)
		return
	}
	c.stop()
	c.cancel()
	limitWrites(c.stream) // its deliveries return to the queue even if the client does not read
	c.out.close()
	c.deliverer.Wait()
	c.finish(cmp.Or(c.failed(), err, c.session.whyNoWork()))
}

// finish ends the stream with an error, which may be nil.
func (c *consumer) finish(why *wire.Error) {
	c.queue.ProposeDelayed() // the client may be gone, so that only this node has its accepts
	c.session.refuse(c.stream, why)
	c.cancel()
	c.close(c.sessionCtx, why)
	c.cleanup.run()
}

// sharedWriter serializes the writes of several goroutines. A failed write may leave a partial frame, so it resets the
// stream.
type sharedWriter struct {
	mu     slowlock.Mutex
	stream channel.Stream
	memory *memory.Holder // counts what waits for the client to read
}

func (s *sharedWriter) Write(b []byte) (int, error) {
	s.memory.Add(int64(len(b)))
	defer s.memory.Release(int64(len(b)))
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.stream.Write(b)
	if err != nil {
		s.stream.CancelWrite(0)
	}
	return n, err
}

func (s *session) openConsumer(ctx context.Context, open wire.OpenConsumer) (*consumer, *wire.Error) {
	q, term, refused := s.server.locator.findBacklog(ctx, open.Queue)
	if refused != nil {
		return nil, refused
	}
	c := &consumer{session: s, queue: q, term: term, out: newOutbox(), wakeup: make(chan struct{}, 1)}
	c.settled, c.notices = sync.NewCond(&c.mu), open.Notices
	if c.engine, refused = q.NewConsumer(term, open.Subscription, c); refused != nil {
		return nil, refused
	}
	c.withdraws, c.resumable, c.decompresses = open.Withdraws, open.Token != 0, open.Decompresses
	c.creditWithdrawn, c.markWithdrawn = context.WithCancel(context.Background())
	c.engine.SetIdentity(s.owner)
	c.engine.SetToken(open.Token)
	if open.DelaysAccepts {
		c.engine.DelayAccepts()
	}
	if open.Exclusive {
		c.engine.SetExclusive()
	}
	if open.Type() == wire.TypeOpenPaced {
		if open.Subscription != wire.PullSubscription || open.Owner == "" { // basic.get only names its owner
			c.window.start(open.Window)
			c.requests.mayLower = open.Owner != ""
		}
		c.engine.SetPriority(open.Priority)
		c.engine.SetOwner(open.Owner)
		// Only a consumer on another node can repeat its accepts if this one fails.
		if open.DelaysLonger && s.forwarder != nil {
			c.engine.DelayAcceptsLonger(s.server.o.DiskBusy)
		}
		c.engine.SetHandsOver(open.HandsOver)
	}
	if !s.resumesForNode(&open) { // thousands may resume at once
		s.server.endRestarted(q)
	}
	s.server.endBlockers(ctx, q, &queue.Command{
		Kind: queue.Attach, Subscription: c.engine.Subscription(), Identity: s.owner, Token: open.Token,
		Exclusive: open.Exclusive,
	})
	c.watchOwners()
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
	c.stream.CancelRead(0)
	limitWrites(c.stream)
}

func (c *consumer) failed() *wire.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// stop ends the reading, and starts no further writer of deliveries.
func (c *consumer) stop() {
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	c.settled.Broadcast()
	c.stream.CancelRead(0)
}

// Event implements engine.ConsumerStream.
func (c *consumer) Event(e queue.Effect) (waiting int) {
	var resumed []queue.Delivery
	switch e.Kind {
	case queue.Superseded:
		c.mu.Lock()
		c.events = nil // the new consumer has these deliveries
		c.mu.Unlock()
		c.chargeOpen()
		c.fail(&wire.Error{Code: wire.Superseded}) // even if nothing can be written to the client
		return 0
	case queue.ResumedElsewhere: // the other stream may be one that the client has given up
		c.fail(&wire.Error{Code: wire.LeaderChanged, Detail: "Another stream of this consumer has resumed"})
		return 0
	case queue.Ended:
		if e.Reason == queue.ByAdmin { // a consumer that hangs may read nothing
			c.fail(&wire.Error{Code: wire.Unsubscribed, Detail: "An operator has closed this consumer; its messages have " +
				"used no attempt"})
			return 0
		}
	case queue.Attached:
		c.attachedAnew.Store(true)
	case queue.Resumed:
		resumed = c.engine.OpenDeliveries()
	case queue.Withdrawn:
		e.Count = c.ready()
	default:
	}
	c.mu.Lock()
	if len(c.events) >= eventsMax && (e.Kind != queue.Withdrawn || len(c.drains) > 0) {
		c.mu.Unlock()
		c.fail(&wire.Error{Code: wire.Overloaded, Detail: "The consumer does not read its deliveries"})
		return eventsMax
	}
	switch e.Kind {
	case queue.Attached:
		c.assigned = e.Delivered
	case queue.Withdrawn:
		e.Kind = c.noteWithdrawnLocked()
	case queue.Assigned:
		c.assigned++
		c.open++
		c.unsent++
	case queue.TimedOut:
		c.noteTimeoutLocked(&e)
	case queue.Resumed:
		c.assigned = e.Delivered
		c.noteResumedLocked(resumed)
	case queue.Repeated: // its answer ends a delivery, like that of any other settle
		c.open++
		c.late = max(c.late-1, 0)
		c.uncounted++
	default:
	}
	c.events = append(c.events, e)
	waiting = len(c.events)
	c.mu.Unlock()
	c.wake()
	return waiting
}

// HoldEvents implements engine.ConsumerStream. No event is written while hold is set.
func (c *consumer) HoldEvents(hold bool) {
	c.held.Store(hold)
	if !hold {
		c.wake()
	}
}

// Revoked implements engine.ConsumerStream.
func (c *consumer) Revoked() bool { return c.session.denial() != nil }

// From implements engine.ConsumerStream.
func (c *consumer) From() string { return c.session.from }

// ready counts the queue's ready messages.
func (c *consumer) ready() (n uint64) {
	c.queue.Read(func(s *queue.State) { n = s.Counts().Ready })
	return n
}

// PolicyChanged implements engine.ConsumerStream. A handler that runs needs to know of a new ack timeout.
func (c *consumer) PolicyChanged() {
	if c.withdraws {
		c.Event(queue.Effect{})
	}
}

// chargeOpen charges the key for the open deliveries, which must be delivered again. Each is charged only once.
func (c *consumer) chargeOpen() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session.throttle.chargeLater(redeliveryCost * time.Duration(c.open-c.charged))
	c.charged = c.open
}
