// Package latency measures what a well-behaved client sees while something else disturbs its node.
//
// A Probe publishes to one queue at a fixed rate and consumes its own messages. Latency runs from the time when a
// message was due, so a stall counts against every message that it delays.
package latency

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/internal/host/wait"
)

// BytesMin is the smallest body. A body starts with the message's number.
const BytesMin = 8

// errorsMax limits the errors that a probe keeps.
const errorsMax = 20

// Options configure a probe.
type Options struct {
	Queue    string
	Rate     float64 // messages per second
	Bytes    int     // of each body; at least BytesMin
	Producer client.ProducerOptions
	Consumer client.ConsumerOptions
	// Redelivery allows a message to be delivered again, as it is after a reconnect. Its first delivery is timed.
	Redelivery bool
}

// Probe is one producer and one consumer.
type Probe struct {
	o        Options
	producer *client.Producer
	consumer *client.Consumer
	began    time.Time // when message 0 was due
	interval time.Duration

	cancel  context.CancelFunc // interrupts the sender and the receiver
	stop    chan time.Time     // receives the time from which no more messages are due
	sender  sync.WaitGroup
	arrived chan struct{} // signals a delivery; closed when the receiver has returned

	mu      sync.Mutex
	samples Samples // by message number; 0 until the answer arrives
	missing int     // messages that were sent, did not fail and are not yet accepted
	errs    []error
}

// Start starts a probe. It runs until End is called or the client is closed.
func Start(ctx context.Context, c *client.Client, o Options) (_ *Probe, err error) {
	p := &Probe{
		o: o, interval: time.Duration(float64(time.Second) / o.Rate),
		stop: make(chan time.Time, 1), arrived: make(chan struct{}, 1),
	}
	if p.producer, err = c.Producer(ctx, o.Queue, o.Producer); err != nil {
		return nil, err
	}
	if p.consumer, err = c.Consumer(ctx, o.Queue, o.Consumer); err != nil {
		return nil, err
	}
	ctx, p.cancel = context.WithCancel(ctx)
	p.began = time.Now()
	p.sender.Go(func() { p.fail(p.send(ctx)) })
	go p.receive(ctx)
	return p, nil
}

func (p *Probe) due(message int) time.Time { return p.began.Add(time.Duration(message) * p.interval) }

// send publishes each message when it is due, without waiting for the answers to earlier ones.
func (p *Probe) send(ctx context.Context) error {
	body := make([]byte, p.o.Bytes)
	var end time.Time
	for k := 0; ; k++ {
		if end.IsZero() {
			select {
			case <-time.After(time.Until(p.due(k))):
			case end = <-p.stop:
			}
		}
		if !end.IsZero() && !p.due(k).Before(end) {
			return nil
		}
		p.mu.Lock()
		p.samples.Confirmed = append(p.samples.Confirmed, 0)
		p.samples.Delivered = append(p.samples.Delivered, 0)
		p.missing++
		p.mu.Unlock()
		binary.LittleEndian.PutUint64(body, uint64(k))
		if err := p.producer.Send(ctx, client.Message{Bytes: body}, func(r client.Result) { p.confirm(k, r) }); err != nil {
			p.resolve()
			return fmt.Errorf("message %d: %w", k, err)
		}
	}
}

func (p *Probe) confirm(k int, r client.Result) {
	took := max(time.Since(p.due(k)), 1)
	if r.Outcome != client.OK {
		p.fail(fmt.Errorf("message %d: %s: %w", k, r.Outcome, r.Err))
		p.resolve()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.samples.Confirmed[k] = took
}

// receive accepts every delivery until the consumer is closed.
func (p *Probe) receive(ctx context.Context) {
	defer close(p.arrived)
	for d, err := range p.consumer.Deliveries(ctx) {
		if err != nil {
			if !errors.Is(err, client.ErrClosed) {
				p.fail(fmt.Errorf("consume: %w", err))
			}
			return
		}
		first, err := p.record(d)
		if err == nil {
			err = d.Accept(ctx)
		}
		if err != nil {
			p.fail(fmt.Errorf("delivery of offset %d: %w", d.Offset, err))
		}
		if first {
			p.resolve() // not before the accept, because End closes the consumer once nothing is missing
		}
		wait.Notify(p.arrived)
	}
}

// record checks a delivery. If it is the message's first, record notes its latency and returns true.
func (p *Probe) record(d *client.Delivery) (first bool, err error) {
	body, err := io.ReadAll(d.Body())
	if err != nil {
		return false, err
	}
	if len(body) != p.o.Bytes || d.Attempt != 1 && !p.o.Redelivery {
		return false, fmt.Errorf("%d bytes at attempt %d", len(body), d.Attempt)
	}
	k := binary.LittleEndian.Uint64(body)
	took := max(time.Since(p.due(int(k))), 1)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case k >= uint64(len(p.samples.Delivered)):
		return false, fmt.Errorf("message %d was never sent", k)
	case p.samples.Delivered[k] == 0:
		p.samples.Delivered[k] = took
		return true, nil
	case !p.o.Redelivery:
		return false, fmt.Errorf("message %d came twice", k)
	}
	return false, nil
}

// resolve counts a message for which End need not wait any longer.
func (p *Probe) resolve() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missing--
}

func (p *Probe) undelivered() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.missing
}

// fail records err unless it is nil.
func (p *Probe) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && len(p.errs) < errorsMax {
		p.errs = append(p.errs, err)
	}
}

// Errors returns the first failures of publishes, deliveries and settles.
func (p *Probe) Errors() []error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.errs)
}

// End sends the messages that are already due, and waits for their answers and deliveries until ctx ends. It returns
// the error of closing the producer, and adds other failures to Errors.
func (p *Probe) End(ctx context.Context) error {
	defer p.cancel()
	defer context.AfterFunc(ctx, p.cancel)()
	p.stop <- time.Now()
	p.sender.Wait()
	err := p.producer.Close(ctx)
	for receiving := true; receiving && p.undelivered() > 0; {
		_, receiving = <-p.arrived
	}
	if n := p.undelivered(); n > 0 {
		p.fail(fmt.Errorf("%d messages were not delivered", n))
	}
	stale, flushErr := p.consumer.Flush(ctx)
	p.fail(flushErr)
	if len(stale) > 0 && !p.o.Redelivery {
		p.fail(fmt.Errorf("%d settles had no effect", len(stale)))
	}
	p.consumer.Close()
	for range p.arrived { // until the receiver has returned
	}
	return err
}
