package client

import (
	"context"
	"errors"
	"io"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A large body has a stream of its own, which ends with the consumer's stream. The delivery stays open if the consumer
// resumes, so the rest of the body is then read by a peek. A peek also finds a message whose delivery has failed, or
// was undone by a power cut. The application therefore gets the rest only after the consumer has resumed with it.

// errMessageGone means that a peek did not find the message whose body it was to continue.
var errMessageGone = errors.New("client: the message has left the queue")

// continueBody returns a reader of d's large body from byte n on, after its stream has failed with cause. It returns
// nil if the body is not to be continued, or cannot be read within ConsumerOptions.Patience.
func (k *Consumer) continueBody(d *Delivery, n int64, cause error) *largeBody {
	if _, protocol := errors.AsType[*ProtocolError](cause); protocol || isDamaged(cause) || errors.Is(cause, ErrBodyGone) {
		return nil
	}
	ctx, cancel := context.WithCancel(k.ctx)
	d.large.onDiscard(cancel)
	began := time.Now()
	for round := 0; k.holds(d) && time.Since(began) < k.o.Patience; round++ {
		body, err := k.peekBody(ctx, d, n)
		if err == nil && k.awaitResumed(ctx, d) {
			return body
		}
		if err == nil || errors.Is(err, errMessageGone) || isDamaged(err) ||
			hasCode(err, wire.NotAllowed, wire.UnknownQueue) || !wait.Sleep(ctx, backoff(round, k.c.o.Jitter())) {
			break
		}
	}
	cancel()
	return nil
}

// awaitResumed waits until the consumer has a stream on a live connection, and reports whether d is open there. It is
// called after the peek, so that a restart of the node before the peek has ended the old connection.
func (k *Consumer) awaitResumed(ctx context.Context, d *Delivery) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := waitFor(ctx, k.changed, &k.err, func() bool {
		a := k.stream
		return a != nil && a.origin.ctx.Err() == nil
	})
	return err == nil && k.holdsLocked(d)
}

// holds reports whether d may still be open.
func (k *Consumer) holds(d *Delivery) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.holdsLocked(d)
}

// peekBody opens the body of d's message and skips n bytes of it. The body can be read until ctx ends.
func (k *Consumer) peekBody(ctx context.Context, d *Delivery, n int64) (*largeBody, error) {
	type result struct {
		body *largeBody
		err  error
	}
	results := make(chan result, 1)
	go func() {
		r := result{err: errMessageGone}
		for m, err := range k.c.Peek(ctx, k.queue, PeekOptions{From: d.Offset, Count: 1}) {
			if err != nil {
				r.err = err
			} else if m.Offset == d.Offset && m.Digest == d.Digest && m.large != nil {
				if _, r.err = io.CopyN(io.Discard, m.large, n); r.err == nil {
					results <- result{body: m.large}
					<-ctx.Done() // the body ends with the iteration
					return
				}
			}
			break
		}
		results <- r
	}()
	r := <-results
	return r.body, r.err
}
