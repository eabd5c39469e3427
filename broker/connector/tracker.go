package connector

import (
	"context"
	"sync"

	"weida/broker/client"
	"weida/broker/wire"
)

// flightMax is how many lines may be in flight. It is less than the producer's window. A refused line keeps its slot in
// that window, and holds down the lowest sequence that the queue must remember, until the slot is needed.
const flightMax = 256

// tracker follows the lines in flight. Every line at or below confirmed is in the queue.
type tracker struct {
	onDone func(below bool) // called with mu held
	stop   context.CancelCauseFunc

	mu        sync.Mutex
	moved     *sync.Cond
	confirmed uint64                  // guarded by mu
	end       int64                   // guarded by mu; position after the confirmed line
	sent      uint64                  // guarded by mu
	flight    [flightMax]lineInFlight // guarded by mu; lines (confirmed, sent], by number modulo its length
	failed    error                   // guarded by mu; of the first line that was not stored as requested
}

type lineInFlight struct {
	end  int64
	done bool
}

func newTracker(confirmed uint64, end int64, stop context.CancelCauseFunc, onDone func(below bool)) *tracker {
	t := &tracker{onDone: onDone, stop: stop, confirmed: confirmed, sent: confirmed, end: end}
	t.moved = sync.NewCond(&t.mu)
	return t
}

// wakeWhenDone wakes the waiters of c when ctx ends, unless stop is called first.
func wakeWhenDone(ctx context.Context, c *sync.Cond) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		c.L.Lock()
		defer c.L.Unlock()
		c.Broadcast()
	})
}

// wait waits, with mu held, until ready returns true. It returns an error if a line failed or ctx ended.
func (t *tracker) wait(ctx context.Context, ready func() bool) error {
	defer wakeWhenDone(ctx, t.moved)()
	for t.failed == nil && ctx.Err() == nil && !ready() {
		t.moved.Wait()
	}
	if t.failed != nil {
		return t.failed
	}
	return ctx.Err()
}

// enter adds the next line, which ends at end, once fewer than flightMax are in flight.
func (t *tracker) enter(ctx context.Context, end int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.wait(ctx, func() bool { return t.sent-t.confirmed < flightMax }); err != nil {
		return err
	}
	t.sent++
	t.flight[t.sent%flightMax] = lineInFlight{end: end}
	return nil
}

// drained waits until every line is confirmed.
func (t *tracker) drained(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wait(ctx, func() bool { return t.sent == t.confirmed })
}

// at returns the last line up to which the queue has every line, the position after it, and the first failure.
func (t *tracker) at() (uint64, int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.confirmed, t.end, t.failed
}

// result takes the answer for one line. A retired sequence was confirmed before: the queue forgets a sequence only
// after the producer has said that none up to it awaits an answer. An admin cannot delete the id of a running source.
func (t *tracker) result(r client.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	retired := r.Outcome == client.Refused && r.Err.Code == wire.SequenceRetired
	below := r.Outcome == client.BelowRequest
	stored := r.Outcome == client.OK || below || retired
	if !stored || below {
		t.failLocked(&LineError{r.Seq, r.Err})
	}
	if !stored {
		return
	}
	t.confirmLocked(r.Seq)
	if !retired {
		t.onDone(below)
	}
}

// drop confirms a line that an exchange has routed to no queue.
func (t *tracker) drop(line uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.confirmLocked(line)
}

func (t *tracker) confirmLocked(line uint64) {
	t.flight[line%flightMax].done = true
	for t.confirmed < t.sent {
		next := &t.flight[(t.confirmed+1)%flightMax]
		if !next.done {
			break
		}
		t.confirmed++
		t.end = next.end
	}
	t.moved.Broadcast()
}

func (t *tracker) failLocked(err error) {
	if t.failed == nil {
		t.failed = err
		t.stop(err)
	}
	t.moved.Broadcast()
}
