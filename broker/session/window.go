package session

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// sendWindow holds back the deliveries of a stream that began with OPEN_PACED; see wire.Fetch. The zero value holds
// back none.
//
// An AMQP consumer needs credit for a whole burst, because some queues drop the messages for which no consumer has
// credit. Those bodies may not fit into memory, so the leader holds them back by a limit in bytes. A client that
// stopped reading its stream instead would delay the answers to its settles, and would learn late of a new leader.
type sendWindow struct {
	changed  chan struct{} // nil unless the stream is paced
	limit    atomic.Uint64
	unwanted atomic.Int64 // the DRAIN and WITHDRAW_CREDIT frames that deliver has not answered
	sent     uint64       // used only by deliver

	resendable atomic.Int64 // the deliveries that RESEND may still name
	lowered    atomic.Bool  // the queue has applied a lower limit, and deliver has not looked for a surplus
}

// unsentKept is how many unsent deliveries a stream keeps at least when its limit falls. RabbitMQ has as many on their
// way to a client that does not read.
const unsentKept = 200

// drainKind says what becomes of the unsent deliveries at a frame that DRAINED answers.
type drainKind uint8

const (
	drainReturns  drainKind = iota // DRAIN: they return
	drainLowers                    // DRAIN after a lower CREDIT: they are sent, except for a surplus beyond unsentKept
	drainCancels                   // CANCEL: they are sent
	drainFinishes                  // FINISH: the same
)

// start makes the stream a paced one.
func (w *sendWindow) start(limit uint64) {
	w.changed = make(chan struct{}, 1)
	w.limit.Store(limit)
}

func (w *sendWindow) paced() bool { return w.changed != nil }

// raise is called only by the reader of the stream.
func (w *sendWindow) raise(limit uint64) {
	w.limit.Store(max(limit, w.limit.Load()))
	wait.Notify(w.changed)
}

// addUnwanted counts a request to take back the credit, or with -1 its answer.
func (w *sendWindow) addUnwanted(n int64) {
	if w.paced() {
		w.unwanted.Add(n)
		wait.Notify(w.changed)
	}
}

// holdsBack reports whether the next delivery must wait.
func (w *sendWindow) holdsBack() bool {
	return w.paced() && w.sent >= w.limit.Load() && w.unwanted.Load() <= 0
}

// awaitWindow waits until the first of events may be sent or is unwanted, or ctx ends. It returns the events without
// those that have returned meanwhile.
func (c *consumer) awaitWindow(ctx context.Context, events []queue.Effect) []queue.Effect {
	for c.window.holdsBack() && ctx.Err() == nil {
		events = c.withdrawSurplus(ctx, events)
		wait.For(ctx, c.window.changed)
	}
	return events
}

// withdrawSurplus is withdrawLater for the deliveries beyond a limit that has just fallen. If there are any, the queue
// has no credit, so no later message overtakes them.
func (c *consumer) withdrawSurplus(ctx context.Context, events []queue.Effect) []queue.Effect {
	if !c.window.lowered.Swap(false) {
		return events
	}
	c.mu.Lock()
	surplus := int(c.assigned - min(c.assigned, c.raiseLimit(0)))
	kept, applied := max(c.unsent-len(c.returning)-surplus, unsentKept), len(c.drains) == 0
	c.mu.Unlock()
	if surplus == 0 || !applied {
		return events
	}
	return c.withdrawLater(ctx, events, kept)
}

// withdrawUnsent returns the deliveries at the start of events to the queue, so that their bodies are not read. It
// returns their number. The client learns nothing of them.
func (c *consumer) withdrawUnsent(ctx context.Context, events []queue.Effect) (int, error) {
	events = events[:min(len(events), engine.BatchMax)]
	if i := slices.IndexFunc(events, func(e queue.Effect) bool { return e.Kind != queue.Assigned }); i >= 0 {
		events = events[:i]
	}
	commands := make([]queue.Command, len(events))
	c.mu.Lock()
	if c.returning == nil {
		c.returning = make(map[attempt]int)
	}
	for i, e := range events {
		commands[i] = queue.Command{
			Kind: queue.Settle, Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term, Verb: queue.Withdraw,
		}
		c.returning[attempt{e.Offset, e.Attempt}]++
	}
	c.mu.Unlock()
	c.dropped.Add(uint64(len(events)))
	c.refunded += uint64(len(events)) // the client has taken back its credit
	err := c.queue.RetryWhileFull(ctx, func() error { return c.engine.Propose(commands...) })
	if err != nil && ctx.Err() == nil {
		c.fail(c.session.server.locator.refusal(c.queue, err))
	}
	return len(events), err
}

// writeLarge is eventFrame for the first of events, whose body the client may take any time to read. If the client
// takes back its credit meanwhile, the later deliveries return at once. It returns the events without those.
func (c *consumer) writeLarge(ctx context.Context, stream io.Writer, buf []byte, events []queue.Effect) (
	[]byte, []queue.Effect, error,
) {
	written, first := make(chan error, 1), events[0]
	go func() {
		var err error
		buf, err = c.eventFrame(ctx, stream, buf, first)
		written <- err
	}()
	for {
		var more <-chan struct{}
		if c.window.unwanted.Load() > 0 {
			events, more = c.withdrawLater(ctx, events, 0), c.wakeup
		}
		events = c.withdrawSurplus(ctx, events)
		select {
		case err := <-written:
			return buf, events, err
		case <-c.window.changed:
		case <-more:
			events = c.withdrawLater(ctx, events, 0)
		}
	}
}

// withdrawLater adds the waiting events to a list, and withdraws its deliveries except for the first and the next kept
// ones. It returns the rest.
func (c *consumer) withdrawLater(ctx context.Context, events []queue.Effect, kept int) []queue.Effect {
	c.mu.Lock()
	later := slices.Concat(events[1:], c.events)
	c.events = nil
	c.mu.Unlock()
	rest := events[:1]
	for len(later) > 0 {
		if later[0].Kind == queue.Assigned {
			kept--
		}
		if later[0].Kind != queue.Assigned || kept >= 0 {
			rest, later = append(rest, later[0]), later[1:]
		} else if n, err := c.withdrawUnsent(ctx, later); err == nil {
			later = later[n:]
		} else { // the stream is ending
			break
		}
	}
	return append(rest, later...)
}

// returned reports whether an answer is that to a settle of withdrawUnsent, and counts it if so.
func (c *consumer) returned(f *wire.Settled) bool {
	if !c.window.paced() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	id := attempt{f.Offset, f.Attempt}
	if c.returning[id] == 0 {
		return false
	}
	if c.returning[id]--; c.returning[id] == 0 {
		delete(c.returning, id)
	}
	if len(c.returning) == 0 {
		c.returning = nil
	}
	if c.unsent--; f.Code == wire.OK { // otherwise a timeout has ended the delivery
		c.open--
	}
	c.settled.Signal()
	return true
}
