package client

import (
	"context"

	"weida/broker/wire"
)

// Purged is the result of Purge.
type Purged struct {
	Count uint64 // messages removed
	Left  uint64 // messages kept because they are being delivered
}

// Purge removes all messages that are not being delivered. It may also remove messages that arrive meanwhile. When it
// returns, the purge is stored at the queue's durability. It needs the admin permission for the queue.
//
// The error is a *wire.Error (such as wire.UnknownQueue or wire.NotAllowed), or a *LostError if the outcome is unknown.
func (c *Client) Purge(ctx context.Context, queue string) (Purged, error) {
	if err := checkNames(queue, ""); err != nil {
		return Purged{}, err
	}
	f, err := c.request(ctx, queue, false, &wire.Purge{Queue: queue})
	if err != nil {
		return Purged{}, err
	}
	p, ok := f.(*wire.Purged)
	if !ok {
		return Purged{}, frameError(f, "in response to PURGE")
	}
	return Purged{p.Count, p.Left}, nil
}

// Unsubscribe deletes a subscription, ends its consumer, and returns its unsettled messages to the queue. It is safe to
// repeat, and succeeds if there is no such subscription. It needs the role client. The errors are those of Purge.
func (c *Client) Unsubscribe(ctx context.Context, queue, id string) error {
	return c.done(ctx, queue, id, &wire.Unsubscribe{Queue: queue, Subscription: id})
}

// Retire deletes a producer id, which frees a slot for another id. A message that is resent under the id is refused
// with wire.SequenceRetired, and a new producer of the id continues at its next sequence. Retire is safe to repeat, and
// succeeds if there is no such producer. The errors are those of Purge, and wire.ProducerOwned if the id belongs to
// another identity.
func (c *Client) Retire(ctx context.Context, queue, producer string) error {
	return c.done(ctx, queue, producer, &wire.Retire{Queue: queue, Producer: producer})
}

func (c *Client) done(ctx context.Context, queue, id string, request wire.Frame) error {
	if err := checkNames(queue, id); err != nil {
		return err
	}
	f, err := c.request(ctx, queue, true, request)
	if err != nil {
		return err
	}
	if _, ok := f.(*wire.Done); !ok {
		return frameError(f, "in response to "+request.Type().String())
	}
	return nil
}

// request sends one frame and returns the response. If idempotent is set, it may send the frame twice.
func (c *Client) request(ctx context.Context, queue string, idempotent bool, request wire.Frame) (
	f wire.Frame, err error,
) {
	err = c.do(ctx, queue, idempotent, func(l *link) error {
		f, err = l.request(ctx, request)
		return err
	})
	return f, err
}

func (l *link) request(ctx context.Context, request wire.Frame) (wire.Frame, error) {
	o, err := l.ask(ctx, request)
	if err != nil {
		return nil, err
	}
	defer o.end()
	defer context.AfterFunc(ctx, func() { abandon(o.stream) })()
	f, err := o.next(ctx)
	if err != nil {
		return nil, err
	}
	switch f.(type) {
	case *wire.ErrorFrame, *wire.Redirect:
		return nil, frameError(f, "")
	}
	return f, nil
}
