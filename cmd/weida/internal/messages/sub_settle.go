package messages

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"weida/broker/client"
	"weida/broker/wire"
)

// settleLoop settles deliveries after their output is flushed. Printing continues while a batch is being settled, so
// many deliveries share one write.
type settleLoop struct {
	ctx    context.Context
	out    *bufio.Writer
	settle settler
	sync   func() error // makes flushed output durable; nil if not needed
	// For a pipe, size returns the bytes of output so far, and awaitTaken waits until an output has left it. Otherwise
	// awaitTaken is nil.
	size       func() int64
	awaitTaken func(output) error
	failed     func() // called after an error, to end the wait for deliveries
	stale      int    // owned by run; deliveries whose stream ended before their settle

	mu      sync.Mutex
	moved   *sync.Cond // of mu
	printed []output   // guarded by mu, as is out; not flushed yet, at most unflushedMax
	ending  bool       // guarded by mu
	err     error      // guarded by mu; the first one
	ended   sync.WaitGroup
}

// output is a delivery whose output ends after so many bytes.
type output struct {
	delivery *client.Delivery
	end      int64
}

// unflushedMax limits the printed deliveries that wait for a flush, because they hold their bodies.
const unflushedMax = 256

// newSettleLoop starts the loop. ctx applies to its settles.
func newSettleLoop(ctx context.Context, out *bufio.Writer, settle settler, syncOutput func() error) *settleLoop {
	t := &settleLoop{ctx: ctx, out: out, settle: settle, sync: syncOutput}
	t.size = func() int64 { return 0 }
	t.failed = func() {}
	t.moved = sync.NewCond(&t.mu)
	t.ended.Go(t.run)
	return t
}

// take prints a delivery and queues it for settling. It returns the loop's first error.
func (t *settleLoop) take(d *client.Delivery, print func(*bufio.Writer) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.printed) == unflushedMax && t.err == nil {
		t.moved.Wait()
	}
	if t.err == nil {
		t.err = print(t.out)
	}
	if t.err == nil {
		t.printed = append(t.printed, output{d, t.size()})
	}
	t.moved.Broadcast()
	return t.err
}

// end settles the remaining deliveries. It returns the first error, or else one that counts stale deliveries.
func (t *settleLoop) end() error {
	t.mu.Lock()
	t.ending = true
	t.moved.Broadcast()
	t.mu.Unlock()
	t.ended.Wait()
	if t.err == nil && t.stale > 0 { // run has exited, so no lock is needed
		return &wire.Error{Code: wire.StaleSettle, Detail: fmt.Sprintf("Deliveries that were printed, and went back to the "+
			"queue because their stream ended before they were settled: %d; they may have been printed again", t.stale)}
	}
	return t.err
}

func (t *settleLoop) run() {
	for {
		batch := t.flush()
		if len(batch) == 0 {
			return
		}
		if t.sync != nil {
			if err := t.sync(); err != nil {
				t.fail(err)
				return
			}
		}
		for _, o := range batch {
			var err error
			if t.awaitTaken != nil {
				err = t.awaitTaken(o)
			}
			if err == nil {
				err = t.settle(o.delivery, t.ctx)
			}
			if why, ok := errors.AsType[*wire.Error](err); ok && why.Code == wire.StaleSettle {
				t.stale++ // it is redelivered, so keep consuming
			} else if err != nil {
				t.fail(err)
				return
			}
		}
	}
}

// flush waits for printed deliveries, flushes the output and returns them. An empty result ends the loop.
func (t *settleLoop) flush() []output {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.printed) == 0 && !t.ending && t.err == nil {
		t.moved.Wait()
	}
	batch := t.printed
	t.printed = nil
	t.moved.Broadcast()
	// Deliveries printed completely before a failure are still settled. Later ones stay in the queue.
	err := t.out.Flush()
	if err == nil {
		return batch
	}
	t.err = cmp.Or(t.err, err)
	t.failed()
	if t.awaitTaken != nil && errors.Is(err, errBrokenPipe) { // the reader may have taken the batch before it ended
		return batch
	}
	return nil
}

func (t *settleLoop) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.err = cmp.Or(t.err, err)
	t.failed()
	t.moved.Broadcast()
}
