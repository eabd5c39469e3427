package backup

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/terminal"
)

const (
	// restoreBatch is how many messages are sent before all results are awaited. It is below a producer's window, so the
	// window never moves past a refused message, and the queue can tell a later run that the message is missing.
	restoreBatch = 512
	// restoreAlone is the size in bytes above which no message follows a body until it is stored. Such a body gets a
	// file of its own, and may be refused when a smaller one is not.
	restoreAlone = 1 << 20
)

// load publishes the messages of one queue. Message n of the backup has the sequence n of a producer that is named
// after the backup, so the queue itself records how far the restore has come.
func (r *restoreRun) load(ctx context.Context, s *restoreStep, progress *terminal.Bar) error {
	if s.queue.Messages == 0 {
		return nil
	}
	if err := r.awaitReady(ctx, s.existing); err != nil {
		return err
	}
	p, err := r.client.Producer(ctx, s.queue.Name, client.ProducerOptions{
		ID: r.producerOf(s), Want: wire.Stored(wire.Written), Patience: r.Timeout,
		StopAtLoss:    true, // a later run could not fill a gap
		StopAtFailure: true, // a later run could not fill one in order
	})
	if adminclient.HasCode(err, wire.ProducerOwned) {
		return fmt.Errorf("%w\nanother key began this restore; use that key's context", err)
	}
	if err != nil {
		return err
	}
	defer func() { _ = p.Close(ctx) }() // the loader has reported every result that matters
	// Opening the producer has fenced earlier runs, so only now is their progress final.
	if _, err := r.progress(ctx, s); err != nil {
		return err
	}
	l := &queueLoader{
		producer: p, target: r.targetOf(s), copies: s.copies, want: p.Offer(), within: r.Timeout, progress: progress,
	}
	if r.Majority && l.want.Replicas > 1 {
		l.want = wire.Replicated(l.want.Replicas/2+1, l.want.Persistence)
	}
	// The last message is always sent, if only as a duplicate: its evidence covers all messages before it.
	err = l.run(ctx, s.queue, min(s.stored+1, s.queue.Messages))
	switch {
	case adminclient.HasCode(err, wire.SequenceRetired):
		return fmt.Errorf("%w\n%w", err, errProducerEnded)
	case s.left() == 0 && adminclient.HasCode(err, wire.SequenceConflict):
		return nil // a run of an earlier release has sent the last message in another form
	}
	return err
}

// errProducerEnded says that the queue can no longer confirm what an earlier run has stored.
var errProducerEnded = errors.New("an earlier run stored the messages, and its producer id was deleted or retired; " +
	"pass --skip-queue, or delete the queue to load them again")

// awaitReady waits until a queue has all that its spec asks for, so that it offers its strongest evidence.
func (r *restoreRun) awaitReady(ctx context.Context, queue *adminclient.Resource) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	// One list serves the queues that follow too, where a request for each would ask every node each time.
	err := adminclient.Poll(ctx, func() (bool, error) {
		if r.listed[queue.Metadata.UID].Fulfils(queue) {
			return true, nil
		}
		items, err := listWithDelays(ctx, r.api, control.KindQueue, adminclient.ListOptions{Local: true})
		r.listed = make(map[uint64]*adminclient.Resource, len(items))
		for _, it := range items {
			r.listed[it.Metadata.UID] = it
		}
		return r.listed[queue.Metadata.UID].Fulfils(queue), err
	})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return exit.Errorf(exit.Refused, "it is not ready after %v; `%s describe queue %s` gives the reason",
			r.Timeout, wording.Self(), wording.ShellQuote(queue.Metadata.Name))
	}
	return err
}

// queueLoader publishes a queue's messages in batches, and stops at the first that fails.
type queueLoader struct {
	producer *client.Producer
	target   restoreTarget
	copies   restoredCopies
	want     wire.Want
	within   time.Duration
	progress *terminal.Bar
	failed   atomic.Pointer[client.Result] // the first result that is not ok
	taken    atomic.Pointer[uint64]        // the offset of the first message that got another one
}

// run publishes the messages from the sequence first on.
func (l *queueLoader) run(ctx context.Context, q *archive.Queue, first uint64) error {
	var seq uint64
	for m, err := range q.All() {
		if err != nil {
			return err
		}
		if seq++; seq < first {
			l.progress.Bytes.Add(m.Length)
			continue
		}
		if err := l.send(ctx, q, seq, m); err != nil && l.failed.Load() == nil { // otherwise flush names the first failure
			return err
		}
		if seq%restoreBatch == 0 || m.Length > restoreAlone || l.failed.Load() != nil || l.taken.Load() != nil {
			if err := l.flush(ctx); err != nil {
				return err
			}
		}
	}
	return l.flush(ctx)
}

func (l *queueLoader) send(ctx context.Context, q *archive.Queue, seq uint64, m archive.Message) error {
	message := l.target.message(&m.Properties)
	message.Seq, message.Want, message.Within, message.Bytes = seq, l.want, l.within, m.Bytes
	if message.Restored != nil && message.Restored.Dead != "" {
		message.CopiedTo = l.copies.targets(m.Offset)
	}
	if message.Place = m.Place; m.Place != nil && message.Restored == nil {
		message.Restored = new(wire.Restored)
	}
	if m.Body != nil {
		message.Body, message.Length = l.progress.Count(m.Body), m.Length
	}
	l.progress.Bytes.Add(int64(len(m.Bytes)))
	offset, fixed := ownOffset(q, &m)
	return l.producer.Send(ctx, message, func(r client.Result) {
		if fixed && r.Outcome == client.OK && r.Offset != offset {
			l.taken.CompareAndSwap(nil, &offset)
		}
		l.done(r)
	})
}

func (l *queueLoader) done(r client.Result) {
	if r.Outcome != client.OK {
		l.failed.CompareAndSwap(nil, new(r))
	}
}

// flush waits for the results of the messages sent so far.
func (l *queueLoader) flush(ctx context.Context) error {
	err := l.producer.Flush(ctx)
	r, taken := l.failed.Load(), l.taken.Load()
	if r == nil && taken != nil {
		return exit.With(exit.Refused, offsetTaken(*taken))
	}
	if r == nil {
		return err
	}
	switch r.Outcome {
	case client.BelowRequest:
		return exit.Errorf(exit.Below, "message %d is stored as %v instead of %v; bring all replicas back, "+
			"or pass --majority", r.Seq, r.Evidence, l.want)
	case client.Indeterminate:
		return exit.Errorf(exit.Indeterminate, "message %d: %w", r.Seq, r.Err)
	default:
		return fmt.Errorf("message %d: %w", r.Seq, r.Err)
	}
}
