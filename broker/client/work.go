package client

import (
	"context"
	"errors"
	"io"
	"sync"

	"weida/broker/wire"
)

// Job is a message that Work gives to its handler.
type Job struct {
	Body    []byte // checked against its digest; the handler may keep it
	Offset  uint64 // identifies the message in its queue
	Attempt uint64 // from 1
}

// Handler processes one message for Work.
type Handler func(ctx context.Context, job Job) error

// ErrReject makes Work reject a message, if the handler's error is or wraps it. The message is removed from the queue.
var ErrReject = errors.New("client: the handler rejects the message")

// releasingMax limits the failed messages that wait for their release. Work then takes no further message.
const releasingMax = 16

// Work calls handle for the messages of a queue, one at a time. If handle returns nil, the message is accepted. If it
// returns an error, the message is released after a pause that doubles with each attempt, from 50 ms to 2 s, and is
// then delivered again. Work does not report that error. See also ErrReject.
//
// A message may be handled twice, if the connection or the leader is lost before its accept is stored. Calls of Work
// on one queue, in any process, share its messages. Use a Consumer to stream a body instead of holding it in memory.
//
// Work runs until ctx ends, and then returns ctx's error once the broker has answered its settles. It reconnects for
// as long as that takes. It returns earlier if it cannot start, with the errors of Client.Consumer, and at an error
// that no retry cures: a deleted queue, a revoked key, a damaged body or a closed client. It never returns nil.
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
	switch err := w.handle(ctx, Job{Body: body, Offset: d.Offset, Attempt: d.Attempt}); {
	case err == nil:
		return ignoreStale(d.Accept(ctx))
	case errors.Is(err, ErrReject):
		return ignoreStale(d.Reject(ctx))
	}
	select {
	case w.releasing <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	w.releases.Go(func() {
		defer func() { <-w.releasing }()
		if open := d.consumer.ctx; sleep(open, backoff(int(min(max(d.Attempt, 1)-1, 16)), 1)) {
			_ = d.Release(open) // fails only if the stream has ended, which releases the message too
		}
	})
	return nil
}

// ignoreStale drops the error of a settle whose stream has just ended. The next delivery reports why it ended.
func ignoreStale(err error) error {
	if hasCode(err, wire.StaleSettle) {
		return nil
	}
	return err
}
