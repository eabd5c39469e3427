//go:build system

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// producer publishes with a producer id. Every message must end as ok, whatever happens to the nodes.
type producer struct {
	r    *rig
	l    *recorder
	id   string
	c    *client.Client // nil means its own
	want wire.Want
	// opens is the want with which the producer opens. The default is want.
	opens wire.Want
	size  int // of bodies, in bytes
	// compressible replaces size: the bodies compress, and one in 50 is large.
	compressible bool
	// most is how many messages; 0 is until the context ends.
	most int
	// every is the time from one message to the next; 0 is as many as there are places in the window.
	every time.Duration
	// meanPause replaces every: the pauses are random, with an exponential distribution.
	meanPause time.Duration
	// window is the producer's; 0 is the client's own.
	window int
	// below lets messages end as committed below request.
	below bool
	// anyOutcome lets messages end in any way. The checker still compares each outcome with the queue.
	anyOutcome bool
}

// run publishes.
func (p *producer) run(ctx context.Context) {
	if err := p.publish(ctx, p.r.clientOr(p.c)); err != nil {
		p.l.fail("producer %s: %v", p.id, err)
	}
}

func (p *producer) publish(ctx context.Context, c *client.Client) error {
	prod, err := c.Producer(p.r.ctx, p.l.queue, client.ProducerOptions{
		ID: p.id, Want: cmp.Or(p.opens, p.want), Patience: hang, Window: p.window,
	})
	if err != nil {
		return err
	}
	for i := 0; (p.most == 0 || i < p.most) && ctx.Err() == nil; i++ {
		m := p.next(i)
		err := m.Send(p.r.ctx, prod, func(res client.Result) {
			if res.Outcome != client.OK && !p.anyOutcome && (!p.below || res.Outcome != client.BelowRequest) {
				p.l.fail("%v ended as %s: %v", m, res.Outcome, res.Err)
			}
		})
		if err != nil {
			return err
		}
		if p.every > 0 {
			testbed.Sleep(ctx, p.every)
		} else if p.meanPause > 0 {
			testbed.Sleep(ctx, time.Duration(rand.ExpFloat64()*float64(p.meanPause)))
		}
	}
	return prod.Close(p.r.ctx)
}

// next makes the producer's message number i, from 0.
func (p *producer) next(i int) *load.Message {
	if p.compressible {
		return p.l.next(p.id, load.CompressibleLength(i%50), p.want).Compressible()
	}
	return p.l.next(p.id, p.size, p.want)
}

// consumer accepts every delivery of one subscription.
type consumer struct {
	r  *rig
	l  *recorder
	id string
	c  *client.Client // nil means its own
}

// run consumes until ctx ends.
func (k *consumer) run(ctx context.Context) {
	a := &load.Attachment{
		History: k.l.Recorder, Queue: k.l.id(), Sole: true,
		Options: client.ConsumerOptions{Subscription: k.id, Patience: hang},
	}
	if !k.l.rewinds { // a power cut can undo the first attempt of a message that survives
		a.Session = k.id
	}
	if err := a.AcceptAll(k.r.ctx, ctx, k.r.clientOr(k.c)); err != nil {
		k.l.fail("consumer %s: %v", k.id, err)
	}
}

// clientOr returns c, or a new client if that is nil.
func (r *rig) clientOr(c *client.Client) *client.Client {
	if c == nil {
		return r.client()
	}
	return c
}

// background runs functions until stop is called, which waits for them.
func (r *rig) background(what ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var work sync.WaitGroup
	for _, f := range what {
		work.Go(func() { f(ctx) })
	}
	return func() {
		cancel()
		work.Wait()
	}
}

// inUse runs a producer and a consumer on each queue. The function that it returns stops the producers and waits until
// all messages are accepted. It then checks that each queue is empty and has stored each message once.
func (r *rig) inUse(want wire.Want, size int, every time.Duration, queues ...*recorder) (finish func()) {
	var producers, consumers []func(context.Context)
	for _, l := range queues {
		producers = append(producers, (&producer{r: r, l: l, id: "p", want: want, size: size, every: every}).run)
		consumers = append(consumers, (&consumer{r: r, l: l, id: "k"}).run)
	}
	stopConsuming, stopProducing := r.background(consumers...), r.background(producers...)
	return func() {
		r.t.Helper()
		stopProducing()
		for _, l := range queues {
			r.await(l, "all are accepted", func(c tally) bool { return c.accepted == c.sent })
		}
		stopConsuming()
		for _, l := range queues {
			r.finish(l)
			r.checkStoredCount(l)
		}
	}
}

// awaitConfirmed waits until each queue has confirmed n more messages.
func (r *rig) awaitConfirmed(n int, queues ...*recorder) {
	r.t.Helper()
	before := make([]tally, len(queues))
	for i, l := range queues {
		before[i] = l.tally()
	}
	for i, l := range queues {
		r.await(l, fmt.Sprint(n, " more are confirmed"), func(c tally) bool { return c.confirmed >= before[i].confirmed+n })
	}
}

// awaitTraffic waits until each queue has confirmed and settled over a hundred more messages.
func (r *rig) awaitTraffic(queues ...*recorder) {
	r.t.Helper()
	for _, l := range queues {
		before := l.tally()
		r.await(l, "more are confirmed and settled", func(c tally) bool {
			return c.confirmed > before.confirmed+100 && c.settled > before.settled+100
		})
	}
}

// await waits until the recorder's tally satisfies a condition or shows a problem.
func (r *rig) await(l *recorder, what string, so func(tally) bool) {
	r.t.Helper()
	late := time.After(hang)
	for {
		c, moved := l.watch()
		if so(c) || c.problems > 0 {
			return
		}
		select {
		case <-moved:
			continue
		case <-late:
		case <-r.ctx.Done():
		}
		r.t.Fatalf("queue %s: timed out waiting until %s: %+v", l.queue, what, c)
	}
}

// peek returns an audit of the queue.
func (r *rig) peek(c *client.Client, l *recorder) (audit *checker.Audit) {
	r.t.Helper()
	r.within(hang, "queue "+l.queue+" can be looked at", func() (err error) {
		audit, err = load.Peek(r.ctx, c, l.id())
		return err
	})
	return audit
}

// finish is drain, and logs the counts.
func (r *rig) finish(l *recorder) {
	r.t.Helper()
	r.t.Logf("queue %s: %+v", l.queue, r.drain(l))
}

// drain audits the queue, drains it and audits it again. It returns the counts at the first audit.
func (r *rig) drain(l *recorder) tally {
	r.t.Helper()
	c := r.client()
	t := l.check(r.peek(c, l))
	if r.t.Failed() {
		return t
	}
	k := &consumer{r: r, l: l, id: "last"}
	stop := r.background(k.run)
	r.within(hang, "queue "+l.queue+" is empty", func() error {
		if c := l.tally(); c.left > 0 && c.problems == 0 {
			return fmt.Errorf("%d are left", c.left)
		}
		return nil
	})
	stop()
	l.check(r.peek(c, l))
	return t
}

// checkStoredCount waits until the queue's count of stored messages equals the number sent.
func (r *rig) checkStoredCount(l *recorder) {
	r.t.Helper()
	sent := uint64(l.tally().sent)
	r.awaitLive(l.queue, fmt.Sprint("counts ", sent, " messages"), func(live status.Live) bool { return live.In == sent })
}

// publishAll sends messages with a producer id, so that a change of leader stores none twice. It records nothing. It
// returns their offsets, and fails unless all end as ok.
func (r *rig) publishAll(c *client.Client, queue string, want wire.Want, messages []client.Message) ([]uint64, error) {
	p, err := c.Producer(r.ctx, queue, client.ProducerOptions{ID: "p", Want: want, Patience: hang})
	if err != nil {
		return nil, err
	}
	offsets, errs := make([]uint64, len(messages)), make([]error, len(messages))
	for i, m := range messages {
		if err := p.Send(r.ctx, m, func(res client.Result) {
			if offsets[i] = res.Offset; res.Outcome != client.OK {
				errs[i] = fmt.Errorf("message %d for %s ended as %s: %w", i, queue, res.Outcome, res.Err)
			}
		}); err != nil {
			return nil, err
		}
	}
	err = p.Close(r.ctx)
	return offsets, cmp.Or(err, cmp.Or(errs...))
}
