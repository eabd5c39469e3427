package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"weida/broker/wire"
)

// Job is a message that Work gives to its handler.
type Job struct {
	Body    []byte // checked against its digest; the handler may keep it
	Offset  uint64 // identifies the message in its queue
	Attempt uint64 // from 1
	Headers wire.Headers

	delivery *Delivery
}

// Extend moves the job's deadline to d from now, like Delivery.Extend. Work never does that by itself, so a handler
// that hangs loses its message at the queue's ack timeout.
func (j Job) Extend(ctx context.Context, d time.Duration) error {
	if j.delivery == nil {
		return errors.New("client: the job does not come from Work")
	}
	return j.delivery.Extend(ctx, d)
}

// Handler processes one message for Work.
type Handler func(ctx context.Context, job Job) error

// ErrReject makes Work reject a message, if the handler's error is or wraps it. The message is removed from the queue,
// or moved to its dead-letter queue.
var ErrReject = errors.New("client: the handler rejects the message")

// ErrTimedOut is the cause with which a handler's context ends at the queue's ack timeout.
var ErrTimedOut = errors.New("client: the delivery has timed out, and the message is back in its queue")

// RetryAfter returns an error that makes Work release the message with a delay of d, if the handler's error is or wraps
// it. The delay replaces Work's pause and the queue's backoff.
func RetryAfter(d time.Duration) error {
	return &retryError{min(max(d, time.Millisecond), durationMax)}
}

type retryError struct{ delay time.Duration }

func (e *retryError) Error() string {
	return "client: the handler asks for a retry after " + e.delay.String()
}

// releasingMax limits the failed messages that wait for their release. Work then takes no further message.
const releasingMax = 16

// Work calls handle for the messages of a queue, one at a time. If handle returns nil, the message is accepted. If it
// returns an error, the message is released after a pause that doubles with each attempt, from 50 ms to 2 s, and is
// then delivered again. A backoff in the queue's policy replaces that pause. Work does not report the error. See also
// ErrReject and RetryAfter. If the queue has an ack timeout, the handler's context ends when it passes.
//
// A message may be handled twice, if the connection or the leader is lost before its accept is stored. Calls of Work
// on one queue, in any process, share its messages. Use a Consumer to stream a body instead of holding it in memory.
//
// Work runs until ctx ends, and then returns ctx's error once the broker has answered its settles. It reconnects for
// as long as that takes. It returns earlier if it cannot start, with the errors of Client.Consumer, and at an error
// that no retry cures: a deleted queue, a revoked key, a damaged body, a closed client, or RetryAfter in a
// cluster that is not upgraded. It never returns nil.
func (c *Client) Work(ctx context.Context, queue string, handle Handler) error {
	started := false
	for round := 0; ; round++ {
		// With a credit of 1, a slow worker holds back only one message from the others.
		k, err := c.Consumer(ctx, queue, ConsumerOptions{Credit: 1})
		if err == nil {
			started, round = true, 0
			err = runWorker(ctx, k, handle)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case c.ctx.Err() != nil:
			return ErrClosed
		case !started || isDamaged(err) || !retryable(err) && !leaderLost(err):
			return err
		}
		if !sleep(ctx, backoff(round, c.o.Jitter())) {
			return ctx.Err()
		}
	}
}

func isDamaged(err error) bool {
	_, digest := errors.AsType[*DigestError](err)
	return digest || hasCode(err, wire.BodyDamaged)
}

// worker runs a handler on the deliveries of one consumer.
type worker struct {
	handle    Handler
	releasing chan struct{} // has an element for each message that waits for its release
	releases  sync.WaitGroup
}

// runWorker handles k's deliveries until ctx or k ends, and closes k. That also releases the unsettled messages.
func runWorker(ctx context.Context, k *Consumer, handle Handler) error {
	w := &worker{handle: handle, releasing: make(chan struct{}, releasingMax)}
	defer w.releases.Wait()
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err == nil {
			err = w.process(ctx, d)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_, err := k.Flush(last) // a message whose accept had no effect is delivered again
	return err
}

// process handles and settles one delivery. Its error is not the handler's.
func (w *worker) process(ctx context.Context, d *Delivery) error {
	body, err := io.ReadAll(d.Body())
	if err != nil {
		if _, protocol := errors.AsType[*ProtocolError](err); protocol || isDamaged(err) {
			return err
		}
		return d.stream.link.lost(err)
	}
	// A settle that is not waiting succeeds after ctx has ended, so finished work is not repeated.
	policy := d.policy()
	err = w.call(ctx, policy, Job{Body: body, Offset: d.Offset, Attempt: d.Attempt, Headers: d.Headers, delivery: d})
	retry, asked := errors.AsType[*retryError](err)
	pause := backoff(int(min(max(d.Attempt, 1)-1, 16)), 1)
	switch {
	case err == nil:
		return ignoreStale(d.Accept(ctx))
	case errors.Is(err, ErrReject):
		return ignoreStale(d.Reject(ctx))
	case asked:
		return ignoreStale(d.ReleaseAfter(ctx, retry.delay))
	case policy.Backoff > 0:
		return ignoreStale(d.Release(ctx))
	case policy != wire.Policy{}: // holding the message would use up its ack timeout
		return ignoreStale(d.ReleaseAfter(ctx, pause))
	}
	select {
	case w.releasing <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	w.releases.Go(func() {
		defer func() { <-w.releasing }()
		if open := d.consumer.ctx; sleep(open, pause) {
			_ = d.Release(open) // fails only if the stream has ended, which releases the message too
		}
	})
	return nil
}

// call runs the handler. On a queue with an ack timeout, its context ends when the delivery times out.
func (w *worker) call(ctx context.Context, policy wire.Policy, job Job) error {
	if policy.AckTimeout == 0 {
		return w.handle(ctx, job)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	job.delivery.afterTimeout(func() { cancel(ErrTimedOut) })
	return w.handle(ctx, job)
}

// ignoreStale drops the error of a settle whose stream has just ended. The next delivery reports why it ended.
func ignoreStale(err error) error {
	if hasCode(err, wire.StaleSettle) {
		return nil
	}
	return err
}
