package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/wire"
)

// Accept removes the message from the queue as processed. Consumer.Flush waits until the broker has stored that.
func (d *Delivery) Accept(ctx context.Context) error { return d.settle(ctx, wire.Accept, 0, "") }

// Release returns the message to the queue. It is delivered again with the next attempt number, after the queue's
// backoff, unless it has used up the queue's attempts.
func (d *Delivery) Release(ctx context.Context) error { return d.settle(ctx, wire.Release, 0, "") }

// ReleaseAfter is Release with a delay of at most 365 days in place of the queue's backoff. With a delay of zero it is
// Release. After wire.OutOfRange the delivery is still unsettled.
func (d *Delivery) ReleaseAfter(ctx context.Context, delay time.Duration) error {
	return d.settle(ctx, wire.Release, delay, "")
}

// Reject removes the message from the queue as not processed. If the queue has a dead-letter queue, it moves there.
func (d *Delivery) Reject(ctx context.Context) error { return d.settle(ctx, wire.Reject, 0, "") }

// Withdraw returns a message on which the application has not begun to work. It is delivered again at once, with the
// same attempt number.
func (d *Delivery) Withdraw(ctx context.Context) error { return d.settle(ctx, wire.Withdraw, 0, "") }

// Return is Withdraw for a message on which the application may have begun to work. Redelivered is true for its later
// deliveries. Only a Consumer's delivery can be returned.
func (d *Delivery) Return(ctx context.Context) error {
	if d.consumer == nil {
		return outOfRange("Only a consumer's delivery can be returned")
	}
	return d.consumer.settle(ctx, d, wire.Settle{Verb: wire.Withdraw, Seen: true})
}

// Redelivered reports whether an application may have seen the message before: after an earlier attempt, after Return,
// or after an operator has closed its consumer.
func (d *Delivery) Redelivered() bool { return d.Attempt > 1 || d.seen }

// settle settles the delivery. failure is the error of a handler, or "".
func (d *Delivery) settle(ctx context.Context, v wire.Verb, delay time.Duration, failure string) (err error) {
	switch {
	case d.lessor != nil:
		return d.lessor.settleOne(ctx, d.Queue, Settlement{Receipt: d.Receipt(), Verb: v, Delay: delay, Poll: d.Poll})
	case d.consumer == nil:
		return ErrPeeked
	}
	f := wire.Settle{Verb: v, Error: failureText(failure)}
	if delay != 0 {
		if f.Delay, err = millis("delay", delay); err != nil {
			return err
		}
	}
	return d.consumer.settle(ctx, d, f)
}

// Extend moves the delivery's deadline to timeout from now, and waits for the broker's answer. The error is
// wire.StaleSettle if the delivery has timed out, is settled, or was lost with its connection.
func (d *Delivery) Extend(ctx context.Context, timeout time.Duration) error {
	switch {
	case d.lessor == nil && d.consumer == nil:
		return ErrPeeked
	case timeout <= 0:
		return outOfRange("The extension is %v; it must be above 0", timeout)
	case d.lessor != nil:
		return d.lessor.settleOne(ctx, d.Queue, Settlement{Receipt: d.Receipt(), Extend: timeout, Poll: d.Poll})
	}
	ms, err := millis("extension", timeout)
	if err != nil {
		return err
	}
	return d.consumer.extend(ctx, d, ms)
}

// streamGone returns the error for a delivery whose stream has ended.
func streamGone() error {
	return &wire.Error{Code: wire.StaleSettle, Detail: "The connection that delivered the message was lost"}
}

// extension is an EXTEND frame that was sent. Its fields are guarded by Consumer.mu.
type extension struct {
	frame    wire.Extend
	answered bool
	code     wire.Code
}

// extend sends an EXTEND frame and waits for its answer. A consumer that resumes sends it again.
func (k *Consumer) extend(ctx context.Context, d *Delivery, ms uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	x := &extension{frame: wire.Extend{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Timeout: ms}}
	ended := func() bool { return k.lostLocked(d) || k.closing || k.err != nil }
	err := waitFor(ctx, k.changed, new(error), func() bool { return len(k.extending) < settlingMax || ended() })
	if err == nil && !ended() {
		d.extended = time.Now().Add(duration(ms))
		k.extending = append(k.extending, x)
		if a := k.stream; a != nil {
			a.buf = wire.Append(a.buf, &x.frame)
			k.writeNowLocked(a)
		}
		err = waitFor(ctx, k.changed, new(error), func() bool { return x.answered || ended() })
	}
	switch {
	case err != nil:
		return err
	case x.answered && x.code == wire.OK:
		return nil
	case x.answered:
		return &wire.Error{Code: x.code}
	case k.closing:
		return ErrClosed
	}
	return streamGone()
}

// extendedFor returns what is left of the time that the last Extend asked for.
func (d *Delivery) extendedFor() time.Duration {
	d.consumer.mu.Lock()
	defer d.consumer.mu.Unlock()
	return time.Until(d.extended)
}

func (k *Consumer) extended(f *wire.Extended) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(k.extending, func(x *extension) bool {
		return x.frame.Offset == f.Offset && x.frame.Attempt == f.Attempt
	})
	if i < 0 {
		return protocolError("EXTENDED for offset %d, which this consumer did not extend", f.Offset)
	}
	k.extending[i].answered, k.extending[i].code = true, f.Code
	k.extending = slices.Delete(k.extending, i, i+1)
	k.changed.Broadcast()
	return nil
}

func (k *Consumer) setPolicy(f *wire.Policy) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.policy = *f
	k.changed.Broadcast()
}

func (k *Consumer) currentPolicy() wire.Policy {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.policy
}

// AwaitAckTimeout waits until the queue has an ack timeout, and returns it. It returns 0 if ctx or k ends first.
func (k *Consumer) AwaitAckTimeout(ctx context.Context) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	_ = waitFor(ctx, k.changed, &k.err, func() bool { return k.policy.AckTimeout > 0 })
	return duration(k.policy.AckTimeout)
}

// ExtendFetched extends the deliveries that were fetched ahead and not yet taken from Deliveries, and waits for the
// answers. The application never gets one that has timed out, so there is no error to report.
func (k *Consumer) ExtendFetched(ctx context.Context, timeout time.Duration) {
	k.mu.Lock()
	fetched := slices.Clone(k.ready)
	k.mu.Unlock()
	var extensions sync.WaitGroup
	for _, d := range fetched {
		extensions.Go(func() { _ = d.Extend(ctx, timeout) })
	}
	extensions.Wait()
}

// timedOut marks a delivery that has passed its deadline. If it still waits in ready, the application never gets it.
// Its credit is renewed only when the application requests a delivery, so a hung one attracts no further messages.
func (k *Consumer) timedOut(f *wire.TimedOut) {
	k.mu.Lock()
	defer k.mu.Unlock()
	id := settle{f.Offset, f.Attempt}
	if i := slices.IndexFunc(k.ready, func(d *Delivery) bool { return d.id() == id }); i >= 0 {
		k.ready[i].timedOut = true
		k.ready[i].discard()
	}
	k.timeOutLocked(id)
}

// timeOutLocked ends a delivery that the application holds, if it is one.
func (k *Consumer) timeOutLocked(id settle) {
	if f := k.held[id].onTimeout; f != nil {
		f()
	}
	delete(k.held, id)
}

// AfterTimeout calls f when a Consumer's delivery that is not settled has passed its ack timeout. It replaces the
// function of an earlier call. f must not block, and must not call the consumer or its deliveries.
func (d *Delivery) AfterTimeout(f func()) {
	k := d.consumer
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.holdsLocked(d) {
		k.held[d.id()] = heldDelivery{term: d.Term, epoch: d.epoch, onTimeout: f}
	} else if d.epoch == k.epoch && d.verb == 0 {
		f()
	}
}
