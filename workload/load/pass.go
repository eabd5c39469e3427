package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"weida/internal/host/wait"
)

const (
	// backlogMax limits the messages that are published and not settled, beyond those in flight. It keeps producers from
	// running ahead of consumers, so that a pass measures a rate that can last.
	backlogMax = 2048
	// streamedMin is the body size from which Send may block while it transmits. Each queue then has its own sender.
	streamedMin = 64 << 10
	// timeout limits each wait for the broker.
	timeout = time.Minute
	// warmUpMax limits the messages for which a warm-up waits.
	warmUpMax = 20_000
)

// pass is one run of a Spec. In a closed loop, each answer allows the next message.
type pass struct {
	spec    Spec
	queues  int
	body    func(k int64) []byte
	session Session
	fail    context.CancelCauseFunc

	// turns has one channel per sender, which holds the messages to send next. It is nil in an open loop.
	turns []chan turn
	// backlog holds one element per unsettled message. It is nil without consumers.
	backlog chan struct{}
	// pace is nil in a closed loop.
	pace *pacer
	// partEnded gets a value for each three tenths of Spec.MessagesMax that were sent.
	partEnded chan struct{}

	sent, acknowledged, settled atomic.Int64

	mu      sync.Mutex
	latency *hdrhistogram.Histogram // guarded by mu; in microseconds
	// from and to are the start and the end of the measured part. They are guarded by mu, and zero before that time.
	from, to time.Time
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
	p := &pass{spec: s, queues: queues, body: s.source(), fail: fail, latency: newHistogram()}
	p.partEnded = make(chan struct{}, 3)
	if s.Consume {
		p.backlog = make(chan struct{}, s.InFlight+backlogMax)
	}
	if p.session, err = c.Open(ctx, s, Events{Settled: p.settle, Failed: fail}); err != nil {
		return r, err
	}
	defer func() {
		if err != nil {
			fail(err) // a broker that has stalled would never answer the closing
		}
		err = cmp.Or(err, p.session.Close())
	}()
	stop := p.start(ctx)
	r, err = p.measure(ctx, mark)
	stop()
	if err == nil {
		err = p.finish(ctx)
		p.summarize(&r)
	}
	if cause := context.Cause(ctx); cause != nil {
		return r, cause
	}
	return r, err
}

// start starts the senders. stop waits until each has finished its current message.
func (p *pass) start(ctx context.Context) (stop func()) {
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
	if p.spec.Rate > 0 {
		p.pace = newPacer(p.spec.Rate, senders)
		running.Go(func() { p.pace.run(sending) })
	}
	for i := range senders {
		running.Go(func() {
			for k := int64(0); ; k++ {
				t, ok := p.next(sending, i, k)
				if !ok {
					p.recordUnsent(i, k)
					return
				}
				p.send(ctx, t, p.body(k))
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

// next waits until a sender may send its message number k. It returns false when ctx has ended.
func (p *pass) next(ctx context.Context, sender int, k int64) (t turn, ok bool) {
	if p.pace != nil {
		t = turn{sender, p.pace.await(ctx, sender, k)}
	} else {
		select {
		case t = <-p.turns[sender]:
		case <-ctx.Done():
		}
	}
	if p.backlog != nil {
		wait.Acquire(ctx, p.backlog)
	}
	return t, ctx.Err() == nil && p.reserve()
}

// reserve counts a message that is about to be sent. It returns false if the pass has had all its messages.
func (p *pass) reserve() bool {
	sent, most := p.sent.Add(1), p.spec.MessagesMax
	if most == 0 {
		return true
	}
	if sent > most {
		p.sent.Add(-1)
		return false
	}
	if sent%max(most*3/10, 1) == 0 {
		wait.Notify(p.partEnded)
	}
	return true
}

func (p *pass) send(ctx context.Context, t turn, body []byte) {
	if err := p.session.Send(ctx, t.queue, body, func(err error) { p.answer(t.queue, t.since, err) }); err != nil {
		p.fail(fmt.Errorf("publish to queue %d: %w", t.queue+1, err))
	}
}

// answer counts an acknowledgement and schedules the next message, for the next queue in turn. If its queue depended on
// the acknowledged one, messages that meet in a queue would stay together, and the rate would keep rising.
func (p *pass) answer(queue int, began time.Time, err error) {
	if err != nil {
		p.fail(fmt.Errorf("publish to queue %d: %w", queue+1, err))
		return
	}
	p.record(began)
	earlier := int(p.acknowledged.Add(1) - 1)
	if p.turns != nil {
		p.schedule((earlier + p.spec.InFlight) % p.queues)
	}
}

// record counts the latency of a message that is answered now. A closed loop counts the answers that arrive in the
// measured part. An open loop counts the messages that were due in it, so that a stall at its end shows too.
func (p *pass) record(since time.Time) {
	now := time.Now()
	at := now
	if p.pace != nil {
		at = since
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.from.IsZero() && !at.Before(p.from) && (p.to.IsZero() || at.Before(p.to)) {
		_ = p.latency.RecordValue(min(now.Sub(since), timeout).Microseconds()) // cannot fail: the value is clamped
	}
}

// recordUnsent counts the messages of an open loop that a sender was too late for, from its number k on. Each counts
// with the time that it has waited so far.
func (p *pass) recordUnsent(sender int, k int64) {
	for end := time.Now(); p.pace != nil && p.pace.due(sender, k).Before(end); k++ {
		p.record(p.pace.due(sender, k))
	}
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

// measure waits for the warm-up and for the measured part. The warm-up of a closed loop lasts until the queues have had
// two messages each on average, because a queue's first message costs more than the others.
func (p *pass) measure(ctx context.Context, mark func() error) (r Result, err error) {
	warmUp := min(2*int64(p.queues), warmUpMax)
	if p.pace != nil {
		warmUp = 0
	}
	if p.spec.MessagesMax > 0 {
		warmUp = min(warmUp, p.spec.MessagesMax*3/10)
	}
	if _, err := countUntil(ctx, p.spec.Warm, p.partEnded, warmUp, p.completed); err != nil {
		return r, err
	}
	if err := mark(); err != nil {
		return r, err
	}
	p.setNow(&p.from)
	if r, err = p.countHalves(ctx); err != nil {
		return r, err
	}
	p.setNow(&p.to)
	return r, mark()
}

// countHalves counts the messages of the measured part, and compares its halves.
func (p *pass) countHalves(ctx context.Context) (Result, error) {
	half := p.spec.Duration / 2
	first, err := countUntil(ctx, half, p.partEnded, 1, p.completed)
	if err != nil {
		return Result{}, err
	}
	second, err := countUntil(ctx, half, p.partEnded, 1, p.completed)
	if err != nil {
		return Result{}, err
	}
	return Result{
		Messages: first.Messages + second.Messages, Took: first.Took + second.Took, Drift: second.Rate() / first.Rate(),
	}, nil
}

func (p *pass) setNow(bound *time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*bound = time.Now()
}

// summarize sets the latencies of a result.
func (p *pass) summarize(r *Result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.P50 = time.Duration(p.latency.ValueAtQuantile(50)) * time.Microsecond
	r.P99 = time.Duration(p.latency.ValueAtQuantile(99)) * time.Microsecond
	r.Mean = time.Duration(p.latency.Mean() * float64(time.Microsecond))
	r.Max = time.Duration(p.latency.Max()) * time.Microsecond
}

// finish waits for the remaining messages and has the nodes confirm the counts.
func (p *pass) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sent := p.sent.Load()
	err := Await(ctx, func() error {
		if n := p.completed(); n < sent {
			return fmt.Errorf("only %d of %d messages were complete within %v", n, sent, timeout)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return p.session.Verify(ctx, sent)
}
