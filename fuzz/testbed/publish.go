package testbed

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"

	"weida/broker/client"
	"weida/broker/wire"
)

// CheckResult returns an error unless the message was acknowledged with the wanted evidence.
func CheckResult(r client.Result, want wire.Want) error {
	switch {
	case r.Outcome != client.OK:
		return fmt.Errorf("message %d: %s: %w", r.Seq, r.Outcome, r.Err)
	case !r.Evidence.Covers(want):
		return fmt.Errorf("message %d: evidence %v, want %v", r.Seq, r.Evidence, want)
	}
	return nil
}

// PublishAll publishes the messages and waits until each has the wanted evidence. It stops at the first failure.
func PublishAll(ctx context.Context, c *client.Client, queue string, want wire.Want, all iter.Seq[client.Message],
) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{Want: want})
	if err != nil {
		return err
	}
	if err := SendAll(ctx, p, want, all); err != nil {
		return fmt.Errorf("%s: %w", queue, err)
	}
	return nil
}

// SendAll is PublishAll for an open producer, which it closes.
func SendAll(ctx context.Context, p *client.Producer, want wire.Want, all iter.Seq[client.Message]) (err error) {
	var failure atomic.Pointer[error]
	done := func(r client.Result) {
		if err := CheckResult(r, want); err != nil {
			failure.CompareAndSwap(nil, new(err))
		}
	}
	for m := range all {
		if err = p.Send(ctx, m, done); err != nil || failure.Load() != nil {
			break
		}
	}
	err = errors.Join(err, p.Close(ctx))
	if first := failure.Load(); first != nil {
		return *first
	}
	return err
}

// Repeated yields count messages with the same body.
func Repeated(count int, body []byte) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		for range count {
			if !yield(client.Message{Bytes: body}) {
				return
			}
		}
	}
}

// Fill is PublishAll on a connection that it closes afterwards.
func (c *Cluster) Fill(ctx context.Context, queue string, want wire.Want, all iter.Seq[client.Message]) error {
	conn, err := c.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return PublishAll(ctx, conn, queue, want, all)
}
