package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// backlogMax limits the messages that are published and not settled, beyond those in flight. It keeps producers from
	// running ahead of consumers, so that a pass measures a rate that can last.
	backlogMax = 2048
	// streamedMin is the body size from which Send may block while it transmits. Each queue then has its own sender.
	streamedMin = 64 << 10
	// timeout limits each wait for the broker.
	timeout = time.Minute
)

// pass is one run of a closed loop: each answer allows the next message.
type pass struct {
	spec    Spec
	queues  int
	session Session
	fail    context.CancelCauseFunc

	// turns has one channel per sender, which holds the messages to send next. It is nil without a limit in flight.
	turns []chan turn
	// backlog holds one element per unsettled message. It is nil without consumers.
	backlog chan struct{}

	sent, acknowledged, settled atomic.Int64

	mu      sync.Mutex
	latency *hdrhistogram.Histogram // in microseconds
}

// turn is the permission to send one message. Its latency runs from since, so it includes the time that the message
// waits behind a Send that blocks.
type turn struct {
	queue int
	since time.Time
}

// Run runs one pass on a cluster with the given number of queues. It calls mark at the start and at the end of the
// measured part. It fails unless every message was acknowledged, was stored and, with consumers, was settled.
func Run(ctx context.Context, c Cluster, queues int, s Spec, mark func() error) (r Result, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	p := &pass{spec: s, queues: queues, fail: fail, latency: hdrhistogram.New(1, timeout.Microseconds(), 3)}
	if s.Consume {
		p.backlog = make(chan struct{}, s.InFlight+backlogMax)
	}
	if p.session, err = c.Open(ctx, s, Events{Settled: p.settle, Failed: fail}); err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, p.session.Close()) }()
	stop := p.start(ctx)
	r, err = p.measure(ctx, mark)
	stop()
	if err == nil {
		r.PerRound, err = p.finish(ctx)
	}
	if cause := context.Cause(ctx); cause != nil {
		return r, cause
	}
	return r, err
}

// start starts the senders. stop waits until each has finished its current message.
func (p *pass) start(ctx context.Context) (stop func()) {
	random() // before any latency is counted
	senders := 1
	if p.spec.InFlight == 0 || p.spec.Bytes >= streamedMin {
		senders = p.queues
	}
	if p.spec.InFlight > 0 {
		p.turns = make([]chan turn, senders)
		for i := range p.turns {
			p.turns[i] = make(chan turn, p.spec.InFlight)
		}
		for i := range p.spec.InFlight {
			p.schedule(i % p.queues)
		}
	}
	sending, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i := range senders {
		running.Go(func() {
			var bodies Bodies
			for {
				t, ok := p.next(sending, i)
				if !ok {
					return
				}
				p.send(ctx, t, bodies.Next(p.spec.Bytes))
			}
		})
	}
	return func() {
		cancel()
		stuck := time.AfterFunc(timeout, func() { p.fail(fmt.Errorf("a message was not sent within %v", timeout)) })
		running.Wait()
		stuck.Stop()
	}
}

func (p *pass) schedule(queue int) { p.turns[queue%len(p.turns)] <- turn{queue, time.Now()} }

// next waits until a sender may send. It returns false when ctx has ended.
func (p *pass) next(ctx context.Context, sender int) (t turn, ok bool) {
	if p.turns == nil {
		t = turn{sender, time.Now()}
	} else {
		select {
		case t = <-p.turns[sender]:
		case <-ctx.Done():
		}
	}
	if p.backlog != nil {
		select {
		case p.backlog <- struct{}{}:
		case <-ctx.Done():
		}
	}
	return t, ctx.Err() == nil
}

func (p *pass) send(ctx context.Context, t turn, body []byte) {
	p.sent.Add(1)
	if err := p.session.Send(ctx, t.queue, body, func(err error) { p.answer(t.queue, t.since, err) }); err != nil {
		p.fail(fmt.Errorf("publish to queue %d: %w", t.queue+1, err))
	}
}

// answer counts an acknowledgement and schedules the next message. That goes to the same queue, unless there are more
// queues than messages in flight: the messages then go round all queues.
func (p *pass) answer(queue int, began time.Time, err error) {
	if err != nil {
		p.fail(fmt.Errorf("publish to queue %d: %w", queue+1, err))
		return
	}
	took := min(time.Since(began), timeout)
	p.mu.Lock()
	_ = p.latency.RecordValue(took.Microseconds()) // cannot fail: the value is clamped
	p.mu.Unlock()
	p.acknowledged.Add(1)
	if p.turns == nil {
		return
	}
	if p.queues > p.spec.InFlight {
		queue = (queue + p.spec.InFlight) % p.queues
	}
	p.schedule(queue)
}

func (p *pass) settle() {
	p.settled.Add(1)
	select {
	case <-p.backlog:
	default:
		p.fail(errors.New("more messages were settled than published"))
	}
}

// completed returns the number of messages that count towards the rate.
func (p *pass) completed() int64 {
	if p.spec.Consume {
		return min(p.acknowledged.Load(), p.settled.Load())
	}
	return p.acknowledged.Load()
}

// measure waits for the warm-up and for the measured part. The warm-up lasts until the queues have had two messages
// each on average, because a queue's first message costs more than the others.
func (p *pass) measure(ctx context.Context, mark func() error) (r Result, err error) {
	if err := p.runFor(ctx, p.spec.Warm, 2*int64(p.queues)); err != nil {
		return r, err
	}
	if err := mark(); err != nil {
		return r, err
	}
	p.mu.Lock()
	p.latency.Reset()
	p.mu.Unlock()
	began, before := time.Now(), p.completed()
	if err := p.runFor(ctx, p.spec.Duration, before+1); err != nil {
		return r, err
	}
	r.Messages, r.Took = p.completed()-before, time.Since(began)
	p.mu.Lock()
	r.P50 = time.Duration(p.latency.ValueAtQuantile(50)) * time.Microsecond
	r.P99 = time.Duration(p.latency.ValueAtQuantile(99)) * time.Microsecond
	p.mu.Unlock()
	return r, mark()
}

// runFor waits for d, and then until the given number of messages is complete.
func (p *pass) runFor(ctx context.Context, d time.Duration, messages int64) error {
	if err := Pause(ctx, d); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return p.await(ctx, messages)
}

func (p *pass) await(ctx context.Context, messages int64) error {
	return Await(ctx, func() error {
		if n := p.completed(); n < messages {
			return fmt.Errorf("only %d of %d messages were complete within %v", n, messages, timeout)
		}
		return nil
	})
}

// finish waits for the remaining messages and has the nodes confirm the counts. It returns Result.PerRound.
func (p *pass) finish(ctx context.Context) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sent := p.sent.Load()
	if err := p.await(ctx, sent); err != nil {
		return 0, err
	}
	rounds, err := p.session.Verify(ctx, sent)
	if err != nil || rounds == 0 {
		return 0, err
	}
	return float64(sent) * Nodes / rounds, nil
}
