package client

import (
	"context"
	"iter"
	"sync"
	"time"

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
	// Limit ends Deliveries after this many messages. Zero means no limit.
	Limit uint64
	// Patience is how long the consumer tries to reconnect; the default is 30 s. If it is negative, the consumer ends
	// with its stream. It also limits opening the consumer, to 30 s by default.
	//
	// Without a Subscription, the consumer ends with its connection or its node, and reconnects only when the queue's
	// leader changes. Unless Patience is set, it does that only if every delivery that the application took is settled
	// and answered, so that the application never gets a message twice without an error.
	Patience time.Duration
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

	cautious bool // Patience was not set

	mu       sync.Mutex
	changed  *sync.Cond      // on mu
	work     *sync.Cond      // on mu: there are frames to write, or the writer must stop
	stream   *consumerStream // guarded by mu; the current stream, or nil
	ready    []*Delivery     // guarded by mu; received and not yet taken; bounded by the credit
	current  *Delivery       // guarded by mu; the delivery that the application took last
	handed   uint64          // guarded by mu; deliveries that the application took
	held     uint64          // guarded by mu; those of the current stream that it has not settled
	settling []settle        // guarded by mu; unanswered settles, in order
	stale    []Stale         // guarded by mu
	err      error           // guarded by mu; why the consumer ended
	closing  bool            // guarded by mu
}

// Stale is a settle that had no effect or, with wire.ConnectionLost, one whose effect is unknown. A message that was
// not settled is delivered again.
type Stale struct {
	Offset, Attempt uint64
	Err             *wire.Error
}

// settle identifies a delivery whose settle is unanswered.
type settle struct{ offset, attempt uint64 }

// Consumer opens a consumer on a queue. The error is a *wire.Error (such as wire.UnknownQueue or wire.TooManySubs), an
// *endpoint.UnreachableError, a *ProtocolError or ctx's error.
func (c *Client) Consumer(ctx context.Context, queue string, o ConsumerOptions) (*Consumer, error) {
	if err := checkNames(queue, o.Subscription); err != nil {
		return nil, err
	}
	opening, cautious := openTimeout(o.Patience), o.Patience == 0
	o.defaults()
	k := &Consumer{c: c, queue: queue, o: o, cautious: cautious}
	first, err := c.begin(ctx, queue, opening, k.opening())
	if err != nil {
		return nil, err
	}
	k.changed, k.work = sync.NewCond(&k.mu), sync.NewCond(&k.mu)
	k.ctx, k.cancel = context.WithCancel(context.Background())
	k.attach(first)
	k.ended.Go(k.run)
	return k, nil
}

func (k *Consumer) opening() *wire.OpenConsumer {
	return &wire.OpenConsumer{Queue: k.queue, Subscription: k.o.Subscription, Notices: true}
}

// Deliveries iterates over messages until the limit is reached, ctx ends or the consumer ends. An error ends the
// iteration: a *wire.Error (such as wire.Superseded or wire.QueueDeleted), a *LostError, a *ProtocolError or ErrClosed.
// One goroutine at a time may iterate. Read a large body before requesting the next delivery.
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

// next waits for a delivery. It returns nil, nil at the limit or when ctx ends.
func (k *Consumer) next(ctx context.Context) (*Delivery, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.discardLocked()
	for {
		switch {
		case k.o.Limit > 0 && k.handed >= k.o.Limit || ctx.Err() != nil:
			return nil, nil
		case k.closing:
			return nil, ErrClosed
		case len(k.ready) > 0:
			if d := k.takeLocked(); d != nil {
				return d, nil
			}
			continue
		case k.err != nil:
			return nil, k.err
		case k.stream != nil:
			k.grantLocked(k.stream)
		}
		k.changed.Wait()
	}
}

// takeLocked takes the first delivery of ready. It returns nil for one that has timed out, which uses up no Limit.
func (k *Consumer) takeLocked() *Delivery {
	d := k.ready[0]
	k.ready[0] = nil
	if k.ready = k.ready[1:]; len(k.ready) == 0 {
		k.ready = nil
	}
	a := d.stream
	// While a delivery waits here, its deadline runs and a crash costs it an attempt. Then d's credit is renewed later.
	strict := a.policy.AckTimeout > 0 || a.policy.MaxAttempts > 0
	if strict {
		k.grantLocked(a)
	}
	a.taken++
	if d.timedOut {
		a.limit = max(a.limit, a.limit+1) // no limit stays no limit
		return nil
	}
	if !strict {
		k.grantLocked(a)
	}
	k.current = d
	k.handed++
	k.held++
	return d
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
	k.changed.Broadcast()
	k.work.Broadcast()
	k.mu.Unlock()
}

// settle queues a SETTLE frame, waiting while settlingMax settles are unanswered.
func (k *Consumer) settle(ctx context.Context, d *Delivery, v wire.Verb, delay uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := waitFor(ctx, k.changed, &k.err, func() bool {
		return len(k.settling) < settlingMax || k.closing || k.err != nil || k.stream != d.stream
	})
	switch {
	case err != nil:
		return err
	case k.closing:
		return ErrClosed
	case k.err != nil:
		return k.err
	case k.stream != d.stream:
		return streamGone()
	}
	k.settling = append(k.settling, settle{d.Offset, d.Attempt})
	if !d.settled {
		d.settled = true
		k.held--
	}
	d.stream.frame = wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: v, Delay: delay}
	d.stream.buf = wire.Append(d.stream.buf, &d.stream.frame)
	k.writeNowLocked(d.stream)
	return nil
}

// Flush waits until every settle so far is answered; accepted messages are then never delivered again. It returns the
// last 1024 settles that had no effect. The error is ctx's, or the reason why the consumer ended.
func (k *Consumer) Flush(ctx context.Context) ([]Stale, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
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

// Close ends the stream, which returns the unsettled messages to the queue. It waits at most 5 s for the broker.
func (k *Consumer) Close() {
	k.mu.Lock()
	k.closing = true
	a := k.stream
	k.clearLocked()
	k.mu.Unlock()
	k.wakeAll()
	k.cancel()
	if a != nil {
		if err := a.stream.SetDeadline(time.Now().Add(closeTimeout)); err != nil {
			abandon(a.stream)
		}
	}
	k.ended.Wait()
}

// clearLocked drops the deliveries that the application has not taken, and the body of the current one.
func (k *Consumer) clearLocked() {
	for _, d := range k.ready {
		d.discard()
	}
	k.ready = nil
	k.discardLocked()
}
