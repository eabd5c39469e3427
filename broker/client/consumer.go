package client

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"weida/broker/endpoint/transport"
	"weida/broker/internal/ownconsumer"
	"weida/broker/wire"
)

// ConsumerOptions configure a Consumer. The zero value is an ephemeral subscription.
type ConsumerOptions struct {
	// Subscription is a durable id of at most 64 bytes. If empty, the subscription ends with the consumer.
	Subscription string
	// Credit limits the deliveries that are sent but not yet taken from Deliveries. The default is 256. If the
	// queue has an ack timeout or a limit of attempts, the delivery that was taken last counts too, until the next is
	// requested. An ack timeout also runs while a delivery waits to be taken, so keep the credit small then.
	Credit int
	// TimedCredit, unless it is 0, replaces Credit while the queue has an ack timeout. A delivery that waits behind a
	// large body has not arrived, so it cannot be extended.
	TimedCredit int
	// Limit ends Deliveries after this many messages. Zero means no limit.
	Limit uint64
	// Patience is how long the consumer tries to reconnect; the default is 30 s. If it is negative, the consumer ends
	// with its stream. It also limits opening the consumer, to 30 s by default.
	//
	// The consumer keeps its open deliveries if it reconnects within 10 s after the queue is served again, and its
	// settles then apply. Otherwise the queue delivers those messages again. Unless Subscription or Patience is set, the
	// consumer then ends if the application had such a message, so that it never gets one twice without an error.
	Patience time.Duration
	// Manual leaves the credit to the application, which calls Allow or Pull. Credit is then not used.
	Manual bool
	// DelayAccepts lets the broker store an accept up to 5 ms later, together with the queue's next change. That saves a
	// flush on every replica. Flush ends the wait.
	DelayAccepts bool
	// Exclusive makes this the queue's only consumer. It is refused with wire.InExclusiveUse while there is another one,
	// and so are others until it ends or withdraws.
	Exclusive bool
	// Priority makes the queue prefer this consumer to those of a lower one, as long as it has credit. It may be negative.
	// It also chooses the single active consumer.
	Priority int32
	// Gate is for a node's own consumers, and needs Manual. Applications leave it nil.
	Gate ownconsumer.Gate[*Delivery]
}

const (
	defaultCredit = 256
	// closeTimeout is how long Close waits for the broker to end the stream.
	closeTimeout = 5 * time.Second
	// settlingMax limits the unanswered settles. A further settle waits.
	settlingMax = 1024
	// staleMax limits the failed settles that are kept for Flush. The oldest are dropped.
	staleMax = 1024
)

func (o *ConsumerOptions) defaults() {
	if o.Credit <= 0 {
		o.Credit = defaultCredit
	}
	if o.Patience == 0 {
		o.Patience = defaultTimeout
	}
}

// Consumer receives from one queue.
type Consumer struct {
	c      *Client
	queue  string
	o      ConsumerOptions
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	ended  sync.WaitGroup

	cautious bool                // Patience was not set
	token    uint64              // with which it resumes its subscription; 0 if it does not reconnect
	own      ownconsumer.Opening // from o.Gate
	window   uint64              // of each stream, at its start; 0 if the streams are not paced

	mu      sync.Mutex
	changed *sync.Cond // on mu
	pusher  pusher     // zero unless the gate takes the deliveries

	// guarded by mu
	stream    *consumerStream // the current stream, or nil
	policy    wire.Policy     // of the latest stream
	credit    uint64          // ConsumerOptions.Credit, unless a worker has changed it
	ready     []*Delivery     // received on stream and not yet taken; bounded by the credit
	current   *Delivery       // the delivery that the application took last
	handed    uint64          // deliveries that the application took
	allowed   uint64          // the argument of Allow
	keptUntil uint64          // handed after the last delivery that AllowKeeping has kept; the maximum until that is known
	// mayRevert is set while a power cut could bring back an earlier subscription with the same token. The queue has
	// one replica, the subscription may have begun anew, and no answer to a settle has shown that this is flushed.
	mayRevert bool
	// epoch rises when the consumer may have lost deliveries. A delivery of an earlier epoch is lost, unless it is held.
	epoch uint64
	// held has the deliveries that the application took and that are neither settled, timed out nor lost.
	held        map[settle]heldDelivery
	settling    []pendingSettle // unanswered, in order
	extending   []*extension    // unanswered, in order
	stale       []Stale
	err         error      // why the consumer ended
	cancelling  bool       // endAssignments was called
	cancelFrame wire.Frame // its argument
	withdrawing bool       // Withdraw or Close was called
	closing     bool       // Close was called
	ending      bool       // Close has withdrawn, and ends the stream
}

// Stale is a settle that had no effect or, with wire.ConnectionLost, one whose effect is unknown. A message that was
// not settled is delivered again.
type Stale struct {
	Offset, Attempt uint64
	Err             *wire.Error
}

// settle identifies a delivery.
type settle struct{ offset, attempt uint64 }

// heldDelivery is what a consumer remembers of a delivery that the application holds.
type heldDelivery struct {
	term, epoch uint64
	onTimeout   func() // may be nil
}

// holdsLocked reports whether d is in held. A later delivery of its message may have the same attempt.
func (k *Consumer) holdsLocked(d *Delivery) bool {
	h, held := k.held[d.id()]
	return held && h.epoch == d.epoch
}

// lostLocked reports whether the consumer has lost d with a stream.
func (k *Consumer) lostLocked(d *Delivery) bool { return d.epoch != k.epoch && !k.holdsLocked(d) }

// pendingSettle is a settle without an answer. A consumer that resumes sends it again.
type pendingSettle struct {
	wire.Settle
	ended    bool // the delivery was settled before or has timed out; the broker may take this for a repeat
	repeat   bool // an earlier stream ended without the answer, so the settle may have taken effect there
	doubtful bool // the broker may take it for the repeat of a settle that a power cut has undone
}

// outlivesStream reports whether the next stream must send the settle. It withdraws unseen deliveries by itself.
func (s *pendingSettle) outlivesStream() bool { return s.Verb != wire.Withdraw || s.Seen }

func (s *pendingSettle) id() settle { return settle{s.Offset, s.Attempt} }

// Consumer opens a consumer on a queue. The error is a *wire.Error (such as wire.UnknownQueue or wire.TooManySubs), an
// *endpoint.UnreachableError, a *ProtocolError or ctx's error.
func (c *Client) Consumer(ctx context.Context, queue string, o ConsumerOptions) (*Consumer, error) {
	return c.openConsumer(ctx, queue, o, openTimeout(o.Patience))
}

// openConsumer tries to open a consumer for the time opening.
func (c *Client) openConsumer(ctx context.Context, queue string, o ConsumerOptions, opening time.Duration) (
	*Consumer, error,
) {
	if err := checkNames(queue, o.Subscription); err != nil {
		return nil, err
	}
	cautious := o.Patience == 0
	o.defaults()
	k := &Consumer{c: c, queue: queue, o: o, cautious: cautious, credit: uint64(o.Credit)}
	k.held = make(map[settle]heldDelivery)
	if k.o.Gate != nil {
		k.own = k.o.Gate.Open(gated{k})
		k.allowed, k.window = k.own.Credit, k.o.Gate.Window()
	}
	if o.Priority != 0 && k.window == 0 {
		k.window = wire.InstanceMax
	}
	if o.Patience > 0 {
		k.token = newInstance()
	}
	open := k.opening()
	open.Credit = k.allowed
	first, err := c.begin(ctx, queue, opening, open)
	if err != nil {
		return nil, err
	}
	k.changed = sync.NewCond(&k.mu)
	k.ctx, k.cancel = context.WithCancel(transport.WithOrigin(context.Background(), transport.OriginOf(ctx)))
	k.attach(first, nil, nil)
	k.ended.Add(1)
	go k.run()
	return k, nil
}

func (k *Consumer) opening() *wire.OpenConsumer {
	window := k.window
	if k.o.Subscription == wire.PullSubscription && k.own.Owner != "" {
		window = wire.InstanceMax // only a frame with a window has an owner; the leader does not pace this stream
	}
	return &wire.OpenConsumer{
		Queue: k.queue, Subscription: k.o.Subscription, Notices: true, Withdraws: true, Token: k.token,
		Decompresses: true, DelaysAccepts: k.o.DelayAccepts, Exclusive: k.o.Exclusive, Window: window,
		Priority: k.o.Priority, Owner: k.own.Owner, HandsOver: k.own.HandsOver, DelaysLonger: k.own.DelaysLonger,
	}
}

// Deliveries iterates over messages until the limit is reached, ctx ends, Withdraw is called or the consumer ends. An
// error ends the iteration: a *wire.Error (such as wire.Superseded or wire.QueueDeleted), a *LostError, a
// *ProtocolError or ErrClosed. One goroutine at a time may iterate. Read a large body before requesting the next
// delivery.
func (k *Consumer) Deliveries(ctx context.Context) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		stop := context.AfterFunc(ctx, k.wakeAll)
		defer stop()
		for {
			d, err := k.next(ctx)
			if d == nil && err == nil {
				return
			}
			if !yield(d, err) || err != nil {
				return
			}
		}
	}
}

// next waits for a delivery. It returns nil, nil at the limit, when ctx ends, and after Withdraw or Cancel.
func (k *Consumer) next(ctx context.Context) (*Delivery, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.discardLocked()
	for {
		d, over, err := k.pollLocked(ctx)
		if d != nil || over {
			return d, err
		}
		k.changed.Wait()
	}
}

// pollLocked takes a delivery if one has arrived. over says that none will follow.
func (k *Consumer) pollLocked(ctx context.Context) (_ *Delivery, over bool, _ error) {
	switch {
	case (k.o.Limit > 0 && k.handed >= k.o.Limit) || ctx.Err() != nil:
		return nil, true, nil
	case k.closing:
		return nil, true, ErrClosed
	case k.withdrawing:
		return nil, true, nil
	}
	for len(k.ready) > 0 && !k.unsubscribedLocked() {
		if d := k.takeLocked(); d != nil {
			return d, false, nil
		}
	}
	if k.err != nil || k.cancelledLocked() {
		return nil, true, k.err
	}
	if k.stream != nil {
		k.grantLocked(k.stream, 0)
	}
	return nil, false, nil
}

// unsubscribedLocked reports whether an admin has ended the consumer. What it has fetched ahead has then returned.
func (k *Consumer) unsubscribedLocked() bool {
	if k.err == nil {
		return false
	}
	e, ok := errors.AsType[*wire.Error](k.err)
	return ok && e.Code == wire.Unsubscribed
}

// takeLocked takes the first delivery of ready. It returns nil for one that has timed out, which uses up no Limit.
func (k *Consumer) takeLocked() *Delivery {
	d := k.ready[0]
	k.ready[0] = nil
	if k.ready = k.ready[1:]; len(k.ready) == 0 {
		k.ready = nil
	}
	a := d.stream
	k.fetchBeyondLocked(d)
	strict := k.strictLocked() // d's credit is then renewed later
	if strict {
		k.grantLocked(a, 0)
	}
	a.taken++
	a.knowsPolicy = true
	if d.timedOut {
		k.drop(d)
		a.limit = max(a.limit, a.limit+1) // no limit stays no limit
		return nil
	}
	k.handed++
	if !strict {
		k.grantLocked(a, 0)
	}
	k.current = d
	k.held[d.id()] = heldDelivery{term: d.Term, epoch: d.epoch}
	return d
}

// strictLocked reports whether the delivery that the application took last counts against the credit. That is so if a
// delivery that waits in ready could time out, or lose an attempt in a crash.
func (k *Consumer) strictLocked() bool { return k.policy.AckTimeout > 0 || k.policy.MaxAttempts > 0 }

// setCredit replaces ConsumerOptions.Credit. It takes back no credit that was granted.
func (k *Consumer) setCredit(n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.credit = uint64(n)
}

// discardLocked cancels the body of the delivery that the application took last.
func (k *Consumer) discardLocked() {
	if k.current != nil {
		k.current.discard()
		k.current = nil
	}
}

func (k *Consumer) wakeAll() {
	k.mu.Lock()
	k.wakeLocked()
	k.mu.Unlock()
}

// settle queues a SETTLE frame with the verb and the options of f, waiting while settlingMax settles are unanswered.
func (k *Consumer) settle(ctx context.Context, d *Delivery, f wire.Settle) error {
	v := f.Verb
	k.mu.Lock()
	defer k.mu.Unlock()
	err := waitFor(ctx, k.changed, &k.err, func() bool {
		return len(k.settling) < settlingMax || k.closing || k.err != nil || k.lostLocked(d)
	})
	switch {
	case err != nil:
		return err
	case k.closing:
		return ErrClosed
	case k.err != nil:
		return k.err
	case k.lostLocked(d):
		return streamGone()
	case d.verb == wire.Withdraw: // the next delivery of the message has the same offset and attempt
		return &wire.Error{Code: wire.StaleSettle, Detail: "The delivery was withdrawn"}
	case d.verb != 0 && v == wire.Withdraw:
		return &wire.Error{Code: wire.StaleSettle, Detail: "The delivery is settled"}
	}
	f.Offset, f.Attempt, f.Term = d.Offset, d.Attempt, d.Term
	_, held := k.held[d.id()]
	s := pendingSettle{Settle: f, ended: d.verb != 0 || !held}
	d.verb = v
	delete(k.held, d.id())
	if k.stream != nil || s.outlivesStream() {
		k.sendSettleLocked(s)
	}
	return nil
}

// sendSettleLocked records a settle, and sends it if there is a stream.
func (k *Consumer) sendSettleLocked(s pendingSettle) {
	k.settling = append(k.settling, s)
	if a := k.stream; a != nil {
		a.buf = wire.Append(a.buf, &k.settling[len(k.settling)-1].Settle)
		k.writeNowLocked(a)
	}
}

// Flush waits until every settle so far is answered; accepted messages are then never delivered again. It returns the
// last 1024 settles that had no effect. The error is ctx's, or the reason why the consumer ended.
func (k *Consumer) Flush(ctx context.Context) ([]Stale, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.stream; a != nil && k.o.DelayAccepts && len(k.settling) > 0 {
		a.buf = wire.Append(a.buf, &wire.Credit{})
		k.writeNowLocked(a)
	}
	err := waitFor(ctx, k.changed, &k.err, func() bool { return len(k.settling) == 0 })
	stale := k.stale
	k.stale = nil
	return stale, err
}

// staleLocked records a failed settle for Flush.
func (k *Consumer) staleLocked(s settle, err *wire.Error) {
	if len(k.stale) == staleMax {
		k.stale = append(k.stale[:0], k.stale[1:]...)
	}
	k.stale = append(k.stale, Stale{s.offset, s.attempt, err})
}

// Close ends the consumer. It withdraws the messages that were fetched ahead, so they use up no attempt. The deliveries
// that the application took and did not settle return to the queue as failed attempts. Close waits at most 5 s for the
// broker.
func (k *Consumer) Close() {
	deadline := time.Now().Add(closeTimeout)
	k.mu.Lock()
	k.closing = true
	k.discardLocked() // later deliveries wait behind its body
	k.mu.Unlock()
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	_ = k.Withdraw(ctx) // if that fails, the messages return when the stream ends
	k.mu.Lock()
	k.ending = true
	a := k.stream
	if a != nil {
		k.startWriterLocked(a)
	}
	k.dropReadyLocked()
	k.mu.Unlock()
	k.wakeAll()
	k.cancel()
	if a != nil {
		a.cancel()
		if err := a.stream.SetDeadline(deadline); err != nil {
			abandon(a.stream)
		}
	}
	k.ended.Wait()
}

// dropReadyLocked drops the deliveries that the application has not taken.
func (k *Consumer) dropReadyLocked() {
	for _, d := range k.ready {
		k.drop(d)
	}
	k.ready = nil
}

// drop gives up a delivery of ready.
func (k *Consumer) drop(d *Delivery) {
	k.fetchBeyondLocked(d)
	d.discard()
	if k.o.Gate != nil {
		k.o.Gate.Drop(d)
	}
}
