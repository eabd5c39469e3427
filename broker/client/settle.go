package client

import (
	"context"
	"slices"
	"time"

	"weida/broker/wire"
)

// Accept removes the message from the queue as processed. Consumer.Flush waits until the broker has stored that.
func (d *Delivery) Accept(ctx context.Context) error { return d.settle(ctx, wire.Accept, 0) }

// Release returns the message to the queue. It is delivered again with the next attempt number, after the queue's
// backoff, unless it has used up the queue's attempts.
func (d *Delivery) Release(ctx context.Context) error { return d.settle(ctx, wire.Release, 0) }

// ReleaseAfter is Release with a delay of at most 365 days in place of the queue's backoff. With a delay of zero it is
// Release. After wire.NeedsUpgrade or wire.OutOfRange the delivery is still unsettled.
func (d *Delivery) ReleaseAfter(ctx context.Context, delay time.Duration) error {
	return d.settle(ctx, wire.Release, delay)
}

// Reject removes the message from the queue as not processed. If the queue has a dead-letter queue, it moves there.
func (d *Delivery) Reject(ctx context.Context) error { return d.settle(ctx, wire.Reject, 0) }

func (d *Delivery) settle(ctx context.Context, v wire.Verb, delay time.Duration) error {
	switch {
	case d.lessor != nil:
		return d.lessor.settleOne(ctx, d.Queue, Settlement{Receipt: d.Receipt(), Verb: v, Delay: delay})
	case d.consumer == nil:
		return ErrPeeked
	case delay == 0:
		return d.consumer.settle(ctx, d, v, 0)
	}
	ms, err := d.consumer.checkDuration(ctx, "delay", delay)
	if err != nil {
		return err
	}
	return d.consumer.settle(ctx, d, v, ms)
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
		return d.lessor.settleOne(ctx, d.Queue, Settlement{Receipt: d.Receipt(), Extend: timeout})
	}
	ms, err := d.consumer.checkDuration(ctx, "extension", timeout)
	if err != nil {
		return err
	}
	return d.consumer.extend(ctx, d, ms)
}

// checkDuration returns d in milliseconds if the consumer can send it.
func (k *Consumer) checkDuration(ctx context.Context, what string, d time.Duration) (uint64, error) {
	ms, err := millis(what, d)
	if err != nil {
		return 0, err
	}
	return ms, k.c.requireUpgrade(ctx, k.queue, k.o.Patience)
}

// streamGone returns the error for a delivery whose stream has ended.
func streamGone() error {
	return &wire.Error{Code: wire.StaleSettle, Detail: "The connection that delivered the message was lost"}
}

// extension is an EXTEND frame that was sent. Its fields are guarded by Consumer.mu.
type extension struct {
	settle
	answered bool
	code     wire.Code
}

// extend sends an EXTEND frame and waits for its answer.
func (k *Consumer) extend(ctx context.Context, d *Delivery, ms uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	a, x := d.stream, &extension{settle: settle{d.Offset, d.Attempt}}
	ended := func() bool { return a.over || k.closing }
	err := waitFor(ctx, k.changed, new(error), func() bool { return len(a.extending) < settlingMax || ended() })
	if err == nil && !ended() {
		a.extending = append(a.extending, x)
		a.buf = wire.Append(a.buf, &wire.Extend{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Timeout: ms})
		k.writeNowLocked(a)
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

func (k *Consumer) extended(a *consumerStream, f *wire.Extended) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(a.extending, func(x *extension) bool { return x.settle == settle{f.Offset, f.Attempt} })
	if i < 0 {
		return protocolError("EXTENDED for offset %d, which this consumer did not extend", f.Offset)
	}
	a.extending[i].answered, a.extending[i].code = true, f.Code
	a.extending = slices.Delete(a.extending, i, i+1)
	k.changed.Broadcast()
	return nil
}

func (k *Consumer) setPolicy(a *consumerStream, f *wire.Policy) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a.policy = *f
	k.c.upgraded.Store(true) // an older cluster has no policies
}

// policy returns the latest policy of the stream that delivered d.
func (d *Delivery) policy() wire.Policy {
	d.consumer.mu.Lock()
	defer d.consumer.mu.Unlock()
	return d.stream.policy
}

// timedOut marks a delivery that has passed its deadline. If it still waits in ready, the application never gets it.
// Its credit is renewed only when the application requests a delivery, so a hung one attracts no further messages.
func (k *Consumer) timedOut(f *wire.TimedOut) {
	k.mu.Lock()
	defer k.mu.Unlock()
	is := func(d *Delivery) bool { return d != nil && d.Offset == f.Offset && d.Attempt == f.Attempt }
	if i := slices.IndexFunc(k.ready, is); i >= 0 {
		k.ready[i].timedOut = true
		k.ready[i].discard()
	} else if d := k.current; is(d) {
		if d.timedOut = true; d.onTimeout != nil {
			d.onTimeout()
		}
	}
}

// afterTimeout calls f when d, the consumer's current delivery, has timed out. f must not block.
func (d *Delivery) afterTimeout(f func()) {
	d.consumer.mu.Lock()
	defer d.consumer.mu.Unlock()
	if d.onTimeout = f; d.timedOut {
		f()
	}
}
