package exchange

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// idleTime is how long a target keeps its producer without a copy.
	idleTime = 10 * time.Second
	// unavailableTime is how long a target refuses copies at once if none arrives. The next one has the whole Patience.
	unavailableTime = time.Second
)

// targetKey names a queue, and the producer id of its copies. All clients without an id share one target.
type targetKey struct {
	uid      uint64
	producer string
	numbered bool // the target's producer numbers the copies; see Sender
}

// target sends copies to one queue, in the order in which they were added.
type target struct {
	backlog
	router  *Router
	key     targetKey
	queue   *destination
	probing atomic.Bool // a probe of check is under way
	turns   turns
	paced   bool   // run begins with takeSlot
	free    func() // frees that slot

	refusing sync.Mutex // see refuseAll
}

// newTarget returns the target for a first copy, without that copy.
func newTarget(r *Router, key targetKey, first messageCopy) *target {
	times, q := streamTiming, first.queue()
	if first.numbered {
		times = senderTiming
	}
	t := &target{
		router: r, key: key, queue: q, backlog: backlog{timing: times, added: make(chan struct{}, 1), used: time.Now()},
		free: func() {},
	}
	if n := len(first.queues); n >= wideMin {
		t.opening = min(time.Duration(n)*openingTime, copyTimeMax)
		t.paced = !q.isExclusive() // an exclusive queue is never dormant
	}
	return t
}

// errUnused and errUnavailable are the reasons for which check ends a producer.
var (
	errUnused      = errors.New("the target is unused")
	errUnavailable = errors.New("the queue is unavailable")
)

// run serves the backlog with one producer after the other, until the target is unused or the router closes.
func (t *target) run() {
	defer t.router.forget(t)
	if t.paced {
		t.free = t.takeSlot()
		defer t.free()
	}
	for t.router.ctx.Err() == nil && !t.closeIfUnused(t.idle) {
		ctx, cancel := context.WithCancelCause(t.router.ctx)
		join := wait.Repeat(ctx, 0, func() time.Duration { return t.check(ctx, cancel) })
		t.serve(ctx, cancel)
		cancel(nil)
		join()
		if errors.Is(context.Cause(ctx), errUnavailable) {
			t.awaitQueue()
		}
		if _, givenUp := t.router.keeper.state(t.queue.uid); givenUp { // check would end the next producer at once
			wait.Sleep(t.router.ctx, retryInterval)
		}
	}
	stopping := &wire.Error{Code: wire.Stopping}
	t.refuseNew(stopping)
	t.refuseWaiting(stopping)
}

// check ends the current producer if the queue has used up the patience or is given up, or the target is unused. It
// returns the time until the next check.
func (t *target) check(ctx context.Context, end context.CancelCauseFunc) time.Duration {
	now, exclusive := time.Now(), t.queue.isExclusive()
	// AMQP has no refusal for a publisher without confirms, so the copies of a Sender wait for the whole restore.
	if t.key.numbered && t.isSilent(now) && t.router.restoring(t.queue.uid) {
		t.renewPatience(now)
	}
	var patient, givenUp bool
	if exclusive {
		patient, givenUp = t.router.keeper.state(t.queue.uid)
	}
	if exclusive && t.router.deleted(t.queue.uid) {
		t.refuseAll(errGivenUp)
	}
	if patient {
		t.renewPatience(now)
	}
	left := t.review(now)
	if t.beginProbe(now) && t.probing.CompareAndSwap(false, true) {
		t.router.spawn(func() {
			defer t.probing.Store(false)
			if t.probe(ctx) == nil {
				t.noteLeader()
			}
		})
	}
	switch {
	case left <= 0, givenUp:
		t.refuseNew(t.unavailable())
		end(errUnavailable)
		t.refuseAll(t.unavailable())
	case t.closeIfUnused(t.idle), exclusive && t.router.deleted(t.queue.uid) && t.closeIfUnused(0):
		end(errUnused)
	}
	if exclusive {
		return min(left, stallTime/4)
	}
	return min(left, t.stall/4)
}

// serve opens a producer for the next copy, and gives it copies until it or ctx ends. All those have their results when
// serve returns.
func (t *target) serve(ctx context.Context, end context.CancelCauseFunc) {
	if !t.awaitCopy(ctx) {
		return
	}
	patience := 2 * t.patience
	if t.queue.isExclusive() {
		patience = 2 * SenderPatience // its copies may be kept
	}
	p, err := t.open(ctx, t.key.producer, patience)
	if err != nil {
		if why, ok := errors.AsType[*wire.Error](err); ok && ctx.Err() == nil && !isTransient(why) {
			t.refuseAll(why)
		} else {
			wait.Sleep(ctx, retryInterval)
		}
		return
	}
	for first := true; t.awaitCopy(ctx) && t.awaitAnswer(ctx) && t.sendNext(ctx, p, first); first = false {
	}
	end(nil)
	_ = p.Close(ctx) // it ends at once, because ctx has ended; its error repeats the results of the copies
}

// isTransient reports whether a queue that refuses a producer may soon take one.
func isTransient(why *wire.Error) bool {
	retry := why.Retry()
	return why.Code != wire.TooManyProducers &&
		(retry == wire.RetryNow || retry == wire.RetryLater || retry == wire.RetryOther)
}

func (t *target) open(ctx context.Context, id string, patience time.Duration) (*client.Producer, error) {
	if err := t.router.o.AwaitQueue(ctx, t.key.uid); err != nil {
		return nil, err
	}
	c, err := t.router.dial(ctx)
	if err != nil {
		return nil, err
	}
	return c.Producer(ctx, t.queue.name, client.ProducerOptions{
		Want: wire.Stored(wire.Written), ID: id, Shared: id != "" && !t.key.numbered, UID: t.key.uid,
		Window: StalledCopiesMax, WindowBytes: StalledBytesMax, Patience: patience,
	})
}

// probe returns nil if the queue's leader takes a producer. That costs the queue no log entry.
func (t *target) probe(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	p, err := t.open(ctx, "", -1) // with the id, it would fence the producer that has the copies
	if cancel(); err == nil {
		_ = p.Close(ctx) // it has no messages
	}
	return err
}

// awaitCopy waits until a copy is waiting. It returns false if ctx ends first.
func (t *target) awaitCopy(ctx context.Context) bool {
	for !t.hasWaiting() {
		if !wait.For(ctx, t.added) {
			return false
		}
	}
	return true
}

// sendNext gives the next copy to the producer, and reports whether that takes more. A copy that a producer does not
// take goes to the next producer, unless it was the first.
func (t *target) sendNext(ctx context.Context, p *client.Producer, first bool) bool {
	c, ok := t.next()
	if !ok {
		return true
	}
	err := t.awaitTurn(ctx, c)
	if err == nil {
		err = p.Send(ctx, c.forProducer(), func(r client.Result) {
			if r.Outcome != client.OK && errors.Is(context.Cause(ctx), errUnavailable) {
				r = t.afterPatience(r)
			}
			t.free()
			t.release(c, r.Outcome != client.Indeterminate)
			t.finish(c, r, p.Err)
		})
	}
	if err == nil {
		return true
	}
	why, refused := errors.AsType[*wire.Error](err)
	switch {
	case errors.Is(context.Cause(ctx), errUnavailable):
		why = t.unavailable()
	case ctx.Err() != nil || p.Ended() && !first:
		t.putBack(c)
		return false
	case !refused:
		why = &wire.Error{Code: wire.ForwardBroken, Detail: err.Error()}
	}
	t.release(c, false)
	t.finish(c, client.Result{Outcome: client.Refused, Err: why}, p.Err)
	return ctx.Err() == nil && !p.Ended()
}

// afterPatience explains the result of a copy whose producer was ended because the queue is unavailable.
func (t *target) afterPatience(r client.Result) client.Result {
	switch {
	case r.Outcome == client.Indeterminate:
		r.Err = &wire.Error{Code: wire.ConnectionLost, Detail: t.unavailable().Detail}
	case r.Outcome == client.Refused && r.Err.Code == wire.BodyBroken:
		r.Err = t.unavailable()
	}
	return r
}

// awaitQueue waits until an unavailable queue answers, or no copy has arrived for unavailableTime.
func (t *target) awaitQueue() {
	ctx, cancel := context.WithCancel(t.router.ctx)
	join := wait.Repeat(ctx, retryInterval, func() time.Duration {
		if t.closeIfUnused(unavailableTime) {
			cancel()
		}
		return retryInterval
	})
	for {
		err := t.probe(ctx)
		why, refused := errors.AsType[*wire.Error](err)
		if err == nil || refused && !isTransient(why) || !wait.Sleep(ctx, retryInterval) {
			break
		}
	}
	cancel()
	join()
	t.refuseNew(nil)
}
