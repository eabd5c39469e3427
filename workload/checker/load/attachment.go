package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/workload/checker"
)

// Attachment is one client.Consumer whose deliveries and settles are recorded. It belongs to one goroutine.
type Attachment struct {
	History         *checker.Recorder
	Queue           checker.Queue
	Options         client.ConsumerOptions
	Session         string // see checker.Deliver
	Sole, Exclusive bool   // see checker.Deliver and checker.Settled
	// Read, unless it is nil, reads the body of a delivery and describes its message.
	Read func(*client.Delivery) (checker.Stored, error)
	// Sync, unless it is nil, makes the history durable. Settles then wait for the end of their batch, and follow it.
	Sync func() error

	unsent    []unsentSettle
	consumer  *client.Consumer
	pending   []*checker.Settle   // sent since the last flush
	withdrawn func() checker.Time // see checker.Deliver; nil without other consumers
}

// unsentSettle is a settle that is recorded, and waits for Attachment.Sync.
type unsentSettle struct {
	*checker.Settle
	delivery *client.Delivery
}

// AcceptAll opens the consumer and accepts every delivery until taking ends or the consumer reaches its limit. It then
// waits for the results of the settles. ctx bounds all of that.
func (a *Attachment) AcceptAll(ctx, taking context.Context, c *client.Client) (err error) {
	if a.consumer, err = c.Consumer(ctx, a.Queue.Name, a.Options); err != nil {
		return err
	}
	defer a.consumer.Close()
	err = a.take(ctx, taking, 64, func() checker.Verb { return checker.Accept })
	return errors.Join(err, a.flush(ctx))
}

// keep is the choice to leave a delivery unsettled.
const keep checker.Verb = ""

// take settles each delivery as choose says, until taking or the consumer ends. It flushes after each batch of settles.
func (a *Attachment) take(ctx, taking context.Context, batch int, choose func() checker.Verb) error {
	for d, err := range a.consumer.Deliveries(taking) {
		if err == nil {
			err = a.handle(ctx, d, choose())
		}
		if err == nil && len(a.pending)+len(a.unsent) >= batch {
			err = a.flush(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// handle reads a message and settles it.
func (a *Attachment) handle(ctx context.Context, d *client.Delivery, verb checker.Verb) error {
	describe := read
	if a.Read != nil {
		describe = a.Read
	}
	stored, err := describe(d)
	switch {
	case errors.Is(err, client.ErrBodyGone):
		return nil
	case err != nil:
		if NoteError(a.History, a.Queue, "read a body", err); bodyInterrupted(err) {
			return nil
		}
		return err
	}
	delivered := &checker.Deliver{
		Queue: a.Queue, Subscription: a.Options.Subscription, Session: a.Session, Stored: stored, Attempt: d.Attempt,
		Priority: d.Priority(), Sole: a.Sole,
	}
	if a.withdrawn != nil {
		delivered.Withdrawn = a.withdrawn()
	}
	a.History.Note(delivered)
	if verb == keep {
		return nil
	}
	s := &checker.Settle{
		Ref: a.History.Ref(), Queue: a.Queue, Offset: d.Offset, Term: d.Term, Attempt: d.Attempt, Verb: verb,
	}
	a.History.Note(s)
	if a.Sync != nil {
		a.unsent = append(a.unsent, unsentSettle{s, d})
		return nil
	}
	return a.settle(ctx, s, d)
}

// settleUnsent sends the settles that wait, once their records are durable.
func (a *Attachment) settleUnsent(ctx context.Context) (err error) {
	if len(a.unsent) == 0 {
		return nil
	}
	if err := a.Sync(); err != nil {
		return err
	}
	for _, u := range a.unsent {
		err = cmp.Or(err, a.settle(ctx, u.Settle, u.delivery))
	}
	a.unsent = a.unsent[:0]
	return err
}

// settle sends a settle that is recorded.
func (a *Attachment) settle(ctx context.Context, s *checker.Settle, d *client.Delivery) (err error) {
	switch s.Verb {
	case checker.Accept:
		err = d.Accept(ctx)
	case checker.Release:
		err = d.Release(ctx)
	case checker.Reject:
		err = d.Reject(ctx)
	}
	if err == nil {
		a.pending = append(a.pending, s)
		return nil
	}
	a.History.Note(&checker.Settled{Ref: s.Ref, Fate: checker.Refused}) // it was not sent
	if CodeOf(err) == wire.StaleSettle {
		return nil // the connection of the delivery is gone
	}
	return err
}

// flush waits for the results of the pending settles and records them. A stale settle and a lost connection are
// results, not errors.
func (a *Attachment) flush(ctx context.Context) error {
	unexpected := a.settleUnsent(ctx)
	failed, err := a.consumer.Flush(ctx)
	for _, s := range a.pending {
		fate := checker.Done
		i := slices.IndexFunc(failed, func(f client.Stale) bool { return f.Offset == s.Offset && f.Attempt == s.Attempt })
		switch {
		case i >= 0 && failed[i].Err.Code == wire.StaleSettle:
			fate = checker.Refused
		case i >= 0 && failed[i].Err.Code != wire.ConnectionLost:
			fate = checker.Unknown
			unexpected = fmt.Errorf("settle offset %d, attempt %d: %w", s.Offset, s.Attempt, failed[i].Err)
		case i >= 0 || err != nil:
			fate = checker.Unknown
		}
		a.History.Note(&checker.Settled{Ref: s.Ref, Fate: fate, Exclusive: a.Exclusive})
	}
	a.pending = a.pending[:0]
	return cmp.Or(err, unexpected)
}
