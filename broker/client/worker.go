package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// releasingMax limits the failed messages that wait for their release. Work then takes no further message.
const releasingMax = 16

// worker runs a handler on the deliveries of one consumer.
type worker struct {
	o        WorkOptions
	handle   Handler
	consumer *Consumer

	taking  context.Context // ends when the worker takes no more messages
	stop    context.CancelCauseFunc
	running context.Context // the parent of the handlers' contexts; it ends StopTimeout after the caller's context

	slots     chan struct{} // has an element for each job, and for the delivery that is awaited
	jobs      sync.WaitGroup
	releasing chan struct{} // has an element for each message that waits for its release
	releases  sync.WaitGroup
}

// runWorker handles k's deliveries until ctx or k ends. It then waits for the handlers, and closes k.
func runWorker(ctx context.Context, k *Consumer, o WorkOptions, handle Handler) error {
	w := &worker{
		o: o, handle: handle, consumer: k,
		slots: make(chan struct{}, o.Concurrency), releasing: make(chan struct{}, releasingMax),
	}
	var endHandlers context.CancelFunc
	w.running, endHandlers = wait.Outlast(ctx, o.StopTimeout)
	defer endHandlers()
	w.taking, w.stop = context.WithCancelCause(ctx)
	defer w.releases.Wait()
	defer k.Close()
	w.stop(w.take())
	k.beginWithdraw()
	w.jobs.Wait()
	_, _ = k.Flush(w.running) // a message whose accept had no effect is delivered again
	return context.Cause(w.taking)
}

// take starts a job for each delivery, until the worker stops. It asks only for as many as it can start.
func (w *worker) take() error {
	defer context.AfterFunc(w.taking, w.consumer.wakeAll)()
	for {
		if !wait.Acquire(w.taking, w.slots) {
			return nil
		}
		w.consumer.setCredit(w.o.Concurrency - len(w.slots) + 1)
		d, err := w.consumer.next(w.taking)
		if d == nil {
			return err
		}
		if err := w.start(d); err != nil {
			return err
		}
	}
}

// start reads the body of a delivery and starts its job.
func (w *worker) start(d *Delivery) error {
	ctx, cancel := context.WithCancelCause(w.running)
	d.AfterTimeout(func() { cancel(ErrTimedOut) })
	if w.o.ExtendLimit >= 0 {
		w.jobs.Go(func() { w.keepOpen(ctx, d) })
	}
	body, err := w.read(d)
	if err != nil || w.taking.Err() != nil {
		cancel(nil)
		<-w.slots
		return w.giveUp(d, err)
	}
	w.jobs.Go(func() {
		defer func() { <-w.slots }()
		job := Job{Body: body, Offset: d.Offset, Attempt: d.Attempt, Headers: d.Headers, delivery: d}
		w.call(ctx, job, func(result error) {
			cancel(nil)
			if err := w.settle(d, result); err != nil && !hasCode(err, wire.StaleSettle) {
				w.stop(err)
			}
		})
	})
	return nil
}

// read reads the body of a delivery. A worker that stops does not wait for the rest of a large one.
func (w *worker) read(d *Delivery) ([]byte, error) {
	if d.large != nil {
		defer context.AfterFunc(w.taking, d.discard)()
	}
	return io.ReadAll(d.Body())
}

// giveUp ends a delivery that no handler will see, because the worker stops or its body could not be read. It returns
// the error with which the worker ends, if any.
func (w *worker) giveUp(d *Delivery, err error) error {
	if _, protocol := errors.AsType[*ProtocolError](err); protocol || isDamaged(err) {
		return err
	}
	if withdrawn := d.Withdraw(w.running); err == nil || withdrawn == nil {
		return nil
	}
	return d.stream.link.lost(err)
}

// call runs the handler, and passes its result to done. A handler that panics or calls runtime.Goexit has failed.
func (w *worker) call(ctx context.Context, job Job, done func(error)) {
	result, returned := errors.New("client: the handler ended its goroutine"), false
	defer func() {
		if value := recover(); !returned && value != nil {
			result = fmt.Errorf("%w: %v\n%s", ErrPanicked, value, debug.Stack())
		}
		switch {
		case result == nil:
		case w.o.OnError != nil:
			w.o.OnError(job, result)
		case !returned:
			fmt.Fprintf(os.Stderr, "queue %q, offset %d, attempt %d: %v\n", w.consumer.queue, job.Offset, job.Attempt, result)
		}
		done(result)
	}()
	result = w.handle(ctx, job)
	returned = true
}

// settle settles a delivery by the result of its handler. A settle that does not have to wait succeeds after the
// worker's context has ended, so finished work is not repeated.
func (w *worker) settle(d *Delivery, result error) error {
	if result == nil {
		return d.Accept(w.running)
	}
	ctx, policy, failure := w.running, w.consumer.currentPolicy(), fmt.Sprint(result) // Sprint survives a nil pointer
	retry, asked := errors.AsType[*retryError](result)
	pause := backoff(int(min(max(d.Attempt, 1)-1, 16)), 1)
	switch {
	case errors.Is(result, ErrReject):
		return d.settle(ctx, wire.Reject, 0, failure)
	case asked:
		return d.settle(ctx, wire.Release, retry.delay, failure)
	case policy.Backoff > 0:
		return d.settle(ctx, wire.Release, 0, failure)
	case policy != wire.Policy{}: // holding the message would use up its ack timeout
		return d.settle(ctx, wire.Release, pause, failure)
	}
	if !wait.Acquire(w.taking, w.releasing) {
		return nil
	}
	w.releases.Go(func() {
		defer func() { <-w.releasing }()
		if open := w.consumer.ctx; wait.Sleep(open, pause) {
			// This fails only if the consumer has lost the delivery, which releases the message too.
			_ = d.settle(open, wire.Release, 0, failure)
		}
	})
	return nil
}

// keepOpen extends a delivery after each third of the ack timeout, until ctx ends or WorkOptions.ExtendLimit is
// reached. It leaves a later deadline that the handler has set.
func (w *worker) keepOpen(ctx context.Context, d *Delivery) {
	if w.o.ExtendLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.o.ExtendLimit)
		defer cancel()
	}
	for timeout := w.consumer.AwaitAckTimeout(ctx); timeout > 0 && wait.Sleep(ctx, timeout/3); {
		timeout = cmp.Or(duration(w.consumer.currentPolicy().AckTimeout), timeout)
		if d.extendedFor() < timeout && d.Extend(ctx, timeout) != nil {
			return
		}
	}
}
