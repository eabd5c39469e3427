package client

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/wire"
)

// ProducerOptions configure a Producer. Want is required.
type ProducerOptions struct {
	Want wire.Want // required
	// ID is the producer id, of at most 64 bytes. It belongs to the identity that uses it first. With an ID, the queue
	// detects duplicates by their sequence, and the producer resends unanswered messages after a lost connection.
	// Without one, sequences start at 1, and a lost connection leaves the unanswered messages indeterminate.
	//
	// After a restart, a program first resends the messages whose outcome it does not know, in order and with their
	// Seq. The first message sent retires all lower sequences.
	//
	// An id has one producer at a time. Opening a producer ends an older one of the same id, in any process, with
	// wire.ProducerFenced.
	ID string
	// Shared lets several producers use ID at the same time; they end only a producer that is not shared. Each message
	// needs its Seq and Low. Sequences may repeat and come in any order: one that is not above the last waits for the
	// earlier results. A refusal then says only that this attempt stored nothing.
	Shared bool
	// UID, if not 0, binds the producer to the queue with that uid. A later queue of the same name gives
	// wire.QueueDeleted, also after a reconnect.
	UID uint64
	// Window limits the span of sequences from the oldest unanswered message to the newest, inclusive. The default is
	// 1024. The broker's limit applies if it is lower.
	Window int
	// WindowBytes limits the bytes of their inline and compressed bodies. The default is 16 MiB; a lower limit of the
	// broker applies.
	WindowBytes int64
	// Patience is how long the producer tries to reconnect, counted from when a message is waiting. The default is 30 s
	// with an ID. If it is negative, the producer ends with its stream. It also limits opening the producer, to 30 s by
	// default.
	//
	// When the leader moves or its node stops, a producer without an ID sends the small messages again that were
	// certainly not stored. With a Patience of zero it reconnects only then, for 30 s, and ends with a lost connection.
	// But while a message with an IdempotencyKey is unanswered, it reconnects after a lost connection too, and sends such
	// messages again.
	Patience time.Duration
	// StopAtLoss ends the producer with wire.UnknownProducer if it reconnects to a queue that has lost confirmed
	// messages. It has then sent nothing after the gap, so a new producer can continue at Next. See Producer.Forgotten.
	StopAtLoss bool
	// StopAtFailure keeps later messages from overtaking one that is refused or indeterminate. Those in flight behind a
	// refused one are refused too, and Send then returns an error with the same code. wire.NotOffered stops nothing. With
	// an exchange, the producer sends one message at a time.
	StopAtFailure bool
}

const (
	windowDefault         = 1024
	exchangeWindowDefault = 4096
	windowMax             = 1 << 16
	windowBytesDefault    = 16 << 20
)

func (o *ProducerOptions) defaults() {
	if o.Window <= 0 {
		o.Window = windowDefault
	}
	if o.WindowBytes <= 0 {
		o.WindowBytes = windowBytesDefault
	}
	o.Patience = cmp.Or(o.Patience, defaultTimeout)
}

// Producer publishes to one queue or exchange.
type Producer struct {
	c       *Client
	queue   string // or the exchange
	o       ProducerOptions
	offer   wire.Evidence
	offered time.Time
	first   wire.Opened     // the answer to the first stream
	ctx     context.Context // ends when the producer has ended
	cancel  context.CancelFunc
	ended   sync.WaitGroup

	exchange  bool   // it publishes to an exchange
	cautious  bool   // it has neither an id nor a Patience
	instance  uint64 // tells the broker which streams are of this producer
	inherited uint64 // sequences below it may have been stored by an earlier producer of the id

	order chan struct{} // a lock that orders the calls of Send, and can be awaited with a context
	small []byte        // guarded by order; buffer for a small body
	piece []byte        // guarded by order; buffer for copying a large body

	stopped atomic.Pointer[wire.Error] // by StopAtFailure

	confirmed confirmations
	codec     atomic.Uint32 // the queue's wire.Codec, as the node has named it last

	mu       sync.Mutex
	changed  *sync.Cond      // on mu: window, closing, err or a large body's target changed
	window   window          // guarded by mu
	stream   *producerStream // guarded by mu; the current stream, or nil
	streams  uint64          // guarded by mu; number of streams so far
	unsent   uint64          // guarded by mu; above every sequence that was written to a stream, and at least inherited
	closing  bool            // guarded by mu
	flushErr error           // guarded by mu; why messages became indeterminate since the last Flush
	err      error           // guarded by mu; why the producer ended
	frame    wire.Publish    // guarded by mu; reused for encoding
}

// Producer opens a producer on a queue. The error is a *wire.Error, an *endpoint.UnreachableError, a *ProtocolError or
// ctx's error. Common codes are wire.UnknownQueue, wire.NotOffered and wire.NoLevel for the requested evidence, and
// wire.ProducerOwned and wire.TooManyProducers for the id.
func (c *Client) Producer(ctx context.Context, queue string, o ProducerOptions) (*Producer, error) {
	return c.openProducer(ctx, destination{name: queue}, o, openTimeout(o.Patience))
}

// openProducer tries to open a producer for the time opening.
func (c *Client) openProducer(ctx context.Context, to destination, o ProducerOptions, opening time.Duration) (
	*Producer, error,
) {
	if err := o.Want.Validate(); err != nil && !(to.exchange && o.Want.IsZero()) {
		return nil, &wire.Error{Code: wire.NoLevel, Detail: err.Error()}
	}
	if err := checkNames(to.name, o.ID); err != nil {
		return nil, err
	}
	cautious := o.ID == "" && o.Patience == 0
	if to.exchange && o.ID == "" && o.Window <= 0 {
		o.Window = exchangeWindowDefault
	}
	o.defaults()
	if to.exchange {
		o.Shared = o.ID != ""
	}
	p := &Producer{c: c, queue: to.name, exchange: to.exchange, o: o, cautious: cautious, order: make(chan struct{}, 1)}
	p.instance = newInstance()
	if o.Shared && !to.exchange {
		if err := p.share(); err != nil {
			return nil, err
		}
	}
	first, err := c.begin(ctx, to.name, opening, p.opening())
	if err != nil {
		return nil, err
	}
	if err := checkOpened(first); err != nil {
		return nil, err
	}
	p.offer, p.offered = first.answer.Offer, time.Now()
	p.first = first.answer
	messages := min(uint64(o.Window), first.answer.InFlight, windowMax)
	bytes := min(uint64(o.WindowBytes), first.answer.InFlightSize)
	if to.exchange && o.ID != "" { // the queues recognize no older sequence
		messages = min(messages, windowDefault)
	}
	p.window = newWindow(int(messages), int64(bytes), max(first.answer.Next, 1))
	p.window.grows = to.exchange && o.ID == ""
	if o.ID != "" && !o.Shared {
		p.inherited = p.window.next
		p.unsent = p.inherited
	}
	p.changed = sync.NewCond(&p.mu)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.attach(first)
	p.ended.Go(p.run)
	return p, nil
}

func (p *Producer) opening() wire.Frame {
	if p.exchange {
		return &wire.OpenExchange{Exchange: p.queue, Producer: p.o.ID, Want: p.o.Want}
	}
	open := &wire.OpenProducer{
		Queue: p.queue, Producer: p.o.ID, Want: p.o.Want, Group: min(p.o.UID, wire.InstanceMax), Compresses: true,
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	open.Instance, open.Resume = p.instance, min(p.unsent, wire.InstanceMax)
	if p.o.ID == "" {
		open.Resume = p.streams
	}
	return open
}

// checkOpened closes a stream whose in-flight limit allows no message.
func checkOpened(o *opened) error {
	if o.answer.InFlight == 0 || o.answer.InFlightSize == 0 {
		o.finish()
		return protocolError("the in-flight limit is zero")
	}
	return nil
}

// Offer returns the strongest evidence that the queue gives.
func (p *Producer) Offer() wire.Evidence { return p.offer }

// MessageMax returns the largest body that the queue took when the producer was opened, in bytes.
func (p *Producer) MessageMax() uint64 { return p.first.MessageMax }

// Low returns the lowest sequence of the ID that the queue remembered when the producer was opened. See Message.Low.
func (p *Producer) Low() uint64 { return p.first.Low }

// Next returns the sequence that the next message without a Seq gets. With an ID, it is above every sequence that the
// queue has seen from that id or that was sent since.
func (p *Producer) Next() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.window.next
}

// Publish sends one message and waits for its result. If ctx ends first, the result is indeterminate and the message is
// still sent. The errors are those of Send.
func (p *Producer) Publish(ctx context.Context, m Message) (Result, error) {
	done := make(chan Result, 1)
	start := time.Now()
	seq, err := p.send(ctx, m, func(r Result) { done <- r })
	if err != nil {
		return Result{}, err
	}
	select {
	case r := <-done:
		return r, nil
	case <-ctx.Done():
		return Result{
			Seq: seq, Outcome: Indeterminate, Latency: time.Since(start),
			Err: &wire.Error{Code: wire.ConnectionLost, Detail: "The caller stopped waiting: " + ctx.Err().Error()},
		}, nil
	}
}

func (p *Producer) wakeAll() {
	p.mu.Lock()
	p.changed.Broadcast()
	p.mu.Unlock()
}

// Flush waits until every message sent so far has its result and its done callback has returned. The error is ctx's, or
// the reason why messages became indeterminate since the last Flush: a *LostError, *ProtocolError or *wire.Error.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	limit := p.window.high
	if err := waitFor(ctx, p.changed, new(error), func() bool { return !p.window.busy(limit) }); err != nil {
		return err
	}
	left := p.flushErr
	if p.err == nil {
		p.flushErr = nil
	}
	return left
}

// Close waits for the unanswered messages until ctx ends, and closes the stream. Messages that are still unanswered
// become indeterminate. The errors are those of Flush.
func (p *Producer) Close(ctx context.Context) error {
	err := p.Flush(ctx)
	p.mu.Lock()
	p.closing = true
	p.startWriterLocked()
	p.changed.Broadcast()
	p.mu.Unlock()
	stop := context.AfterFunc(ctx, p.cancel)
	late := time.AfterFunc(closeTimeout, p.cancel) // all that remains is for the broker to end the stream
	p.ended.Wait()
	late.Stop()
	stop()
	p.cancel()
	return err
}
