package session

import (
	"context"
	"errors"

	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// requests is what a consumer has read and not yet proposed or paid for. Only read and receiveNow use it, and never at
// the same time.
type requests struct {
	commands []queue.Command
	granted  uint64 // by this stream
	noops    int    // frames without effect
	any      bool   // the client has sent a frame
	syncs    int    // SYNC frames without an answer
	urgent   bool   // the client waits for the answers to its accepts

	cancelled bool   // the client has sent CANCEL
	mayLower  bool   // the client is a node's own consumer
	lower     uint64 // the limit of the last frame if that is a CREDIT below the limit in force, or 0
}

// due reports whether the commands must be proposed, or the frames without effect paid for, before the next frame.
// That may add two commands.
func (q *requests) due() bool { return len(q.commands) >= engine.BatchMax-1 || q.noops >= noopFrames }

// read reads settles and credit until the stream ends.
func (c *consumer) read(ctx context.Context, r *wire.Reader) *wire.Error {
	for {
		if c.requests.due() || !r.Buffered() {
			if err := c.propose(ctx); err != nil {
				return err
			}
		}
		if c.requests.noops >= noopFrames {
			c.requests.noops = 0
			c.session.throttle.pay(ctx, noopFrames*noopCost)
		}
		c.out.await()
		f, err := r.Next()
		if errors.Is(err, channel.ErrResume) || err == nil && c.take(f, false) {
			continue
		}
		c.readErr = err
		if err := c.propose(ctx); err != nil { // the frames before this one
			return err
		}
		switch {
		case err != nil:
			return readError(err)
		case !isSettle(f) && f.Type() != wire.TypeWithdrawSeen: // a lease cannot have the latter
			return &wire.Error{Code: wire.Malformed, Detail: "A consumer's stream carries only credit and settles"}
		case !c.take(f, true):
			return nil
		}
	}
}

// take handles a frame that gives or withdraws credit, settles or extends. It returns false for any other frame,
// and for one that takeSettle leaves.
func (c *consumer) take(f wire.Frame, wait bool) bool {
	q := &c.requests
	lower := q.lower
	if f != nil {
		q.any = true
		q.lower = 0
	}
	switch f := f.(type) {
	case *wire.WithdrawCredit:
		if c.withdraws && !c.withdrawing.Swap(true) {
			q.commands = append(q.commands, queue.Command{Kind: queue.WithdrawCredit, Cancels: true})
			c.window.addUnwanted(1)
			return true
		}
	case *wire.Drain:
		if c.withdraws && !c.withdrawing.Load() {
			c.drainTo(lower)
			return true
		}
	case *wire.Cancel:
		if c.window.paced() && !c.withdrawing.Load() && !q.cancelled {
			q.cancelled = true
			c.drain(drainCancels)
			return true
		}
	case *wire.Finish:
		if c.window.paced() && !c.withdrawing.Load() {
			c.drain(drainFinishes)
			return true
		}
	case *wire.Resend:
		if q.noops++; c.window.paced() && c.window.resendable.Add(-int64(len(f.Open))) >= 0 {
			c.resend(f.Open)
			return true
		}
	case *wire.Fetch:
		if q.noops++; c.window.paced() {
			c.window.raise(f.Limit)
			return true
		}
	case *wire.Sync:
		if q.noops++; c.window.paced() {
			q.syncs++
			return true
		}
	case *wire.Credit:
		n := len(q.commands)
		if q.mayLower && f.Limit < c.limit.Load() {
			q.lower = f.Limit
		} else if f.Limit > q.granted && !c.withdrawing.Load() {
			q.granted = f.Limit
			q.commands = grant(q.commands, c.raiseLimit(f.Limit))
		}
		if len(q.commands) == n {
			q.noops++
			q.urgent = true
		}
		return true
	case *wire.Settle, *wire.Extend:
		return c.takeSettle(settleCommand(f), wait)
	}
	return false
}

// drainTo adds the commands of a DRAIN that leaves a credit limit, or none with 0.
func (c *consumer) drainTo(limit uint64) {
	if limit == 0 {
		c.drain(drainReturns)
		c.window.addUnwanted(1)
		return
	}
	c.drain(drainLowers)
	c.requests.granted = limit
	c.requests.commands = grant(c.requests.commands, c.raiseLimit(limit))
}

// drain adds the command that takes back the credit.
func (c *consumer) drain(kind drainKind) {
	c.mu.Lock()
	c.drains = append(c.drains, kind)
	c.mu.Unlock()
	c.limit.Store(0)
	q := &c.requests
	q.granted = 0
	q.noops += int(extendCost / noopCost)
	q.commands = append(q.commands, queue.Command{Kind: queue.WithdrawCredit, Cancels: kind == drainCancels})
}

// noteWithdrawnLocked returns the kind of the event that answers the oldest request to take back the credit.
func (c *consumer) noteWithdrawnLocked() queue.EffectKind {
	if len(c.drains) == 0 {
		c.markWithdrawn()
		return queue.Withdrawn
	}
	kind := c.drains[0]
	c.drains = c.drains[1:]
	c.window.lowered.Store(kind == drainLowers)
	if kind == drainReturns {
		return drained
	}
	wait.Notify(c.window.changed)
	return drainedKeeping
}

// takeSettle adds a settle or an extension to the commands, or answers it. It returns false if that needs waiting and
// wait is not set, or if the stream is ending.
func (c *consumer) takeSettle(command queue.Command, wait bool) bool {
	q, extends := &c.requests, command.Verb == queue.Extend
	code := checkDelay(&command)
	if command.Verb == queue.Release && c.engine.AwaitsConsumers() {
		if !wait {
			return false
		}
		c.engine.AwaitConsumers(c.session.work())
	}
	if code == wire.OK {
		switch admitted, stale := c.admitSettle(wait); {
		case admitted:
			if command.Verb == queue.Withdraw {
				c.mu.Lock()
				c.uncounted++
				c.mu.Unlock()
			}
			if q.commands = append(q.commands, command); extends {
				q.noops += int(extendCost / noopCost)
			}
			return true
		case !stale:
			return false
		}
		code = wire.StaleSettle
	}
	c.out.add(answerFrame(wire.Settled{Offset: command.Offset, Attempt: command.Attempt, Code: code}, extends))
	c.out.flush()
	q.noops++
	return true
}

func isSettle(f wire.Frame) bool {
	switch f.Type() {
	case wire.TypeSettle, wire.TypeSettleAfter, wire.TypeSettleFailed, wire.TypeExtend, wire.TypeWithdraw:
		return true
	default:
		return false
	}
}

// settleCommand returns the command for a settle or an extension.
func settleCommand(f wire.Frame) queue.Command {
	if f, ok := f.(*wire.Extend); ok {
		return queue.Command{
			Kind: queue.Settle, Offset: f.Offset, Attempt: f.Attempt, Term: f.Term, Verb: queue.Extend, Delay: f.Timeout,
		}
	}
	s := f.(*wire.Settle)
	if s.Verb == wire.Withdraw {
		return queue.Command{
			Kind: queue.Settle, Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Verb: queue.Withdraw, Token: s.Poll,
			Redeliver: s.Seen,
		}
	}
	return queue.Command{
		Kind: queue.Settle, Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Verb: queue.Verb(s.Verb), Delay: s.Delay,
		Error: s.Error,
	}
}

// checkDelay returns wire.OutOfRange for a settle whose delay or extension is not allowed.
func checkDelay(c *queue.Command) wire.Code {
	if c.Delay > wire.DurationMax || c.Verb == queue.Extend && c.Delay == 0 {
		return wire.OutOfRange
	}
	return wire.OK
}

// answerFrame returns the answer to a settle or an extension.
func answerFrame(f wire.Settled, extends bool) wire.Frame {
	if extends {
		return (*wire.Extended)(&f)
	}
	return &f
}

// propose hands the gathered commands to the engine.
func (c *consumer) propose(ctx context.Context) *wire.Error {
	if commands := c.requests.commands; len(commands) > 0 {
		c.requests.commands = commands[:0]
		if err := c.queue.RetryWhileFull(ctx, func() error { return c.engine.Propose(commands...) }); err != nil {
			return c.session.server.locator.refusal(c.queue, err)
		}
	}
	c.afterProposal()
	return nil
}

// afterProposal serves the requests that wait until the gathered commands are proposed.
func (c *consumer) afterProposal() {
	q := &c.requests
	if len(q.commands) > 0 {
		return
	}
	if q.urgent {
		q.urgent = false
		c.engine.ProposeDelayed()
	}
	if q.syncs > 0 {
		c.engine.Sync()
		for ; q.syncs > 0; q.syncs-- {
			c.out.add(&wire.Sync{})
		}
		c.out.flush()
	}
}

// grant appends a credit command to cmds, or raises the limit if the last command is one.
func grant(cmds []queue.Command, limit uint64) []queue.Command {
	if n := len(cmds); n > 0 && cmds[n-1].Kind == queue.Grant {
		cmds[n-1].Limit = limit
		return cmds
	}
	return append(cmds, queue.Command{Kind: queue.Grant, Limit: limit})
}

// admitSettle reports whether one more settle may enter the log, and counts it if so. Unanswered settles are limited to
// the stream's open deliveries, because the others could have no effect. With no open delivery, the settle is stale.
// Without wait, neither result may be known yet. With wait, neither means that the stream is ending.
//
// Unsent deliveries do not count as open. Otherwise a client could release them unseen, and make them pile up. A
// delivery that timed out counts until a stale answer, because its settle tells the queue that the consumer is alive.
func (c *consumer) admitSettle(wait bool) (admitted, stale bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch known := c.open - c.unsent + c.late; {
		case c.ended:
			return false, false
		case known <= 0 && c.settling == 0:
			return false, true // no earlier settle is pending, so the responses stay in order
		case c.settling < min(known, settlesMax):
			c.settling++
			return true, false
		case !wait || c.failure != nil: // after a failure, the pending responses may never come
			return false, false
		}
		c.settled.Wait()
	}
}

// Settled implements engine.ConsumerStream.
func (c *consumer) Settled(f wire.Settled) {
	if c.returned(&f) {
		return
	}
	c.out.add(&f)
	c.mu.Lock()
	c.settling--
	switch {
	case f.Code != wire.OK:
		c.late = max(c.late-1, 0)
		c.uncounted = min(c.uncounted, c.settling)
	case c.uncounted > 0:
		c.open--
		c.uncounted--
	default:
		c.open--
		c.debt.settled()
		c.session.server.counters.settled.Add(1)
	}
	c.mu.Unlock()
	c.settled.Signal()
	c.out.flush()
}

// Extended implements engine.ConsumerStream.
func (c *consumer) Extended(f wire.Settled) {
	c.out.add((*wire.Extended)(&f))
	c.mu.Lock()
	if c.settling--; f.Code != wire.OK && c.late > 0 {
		c.late--
	}
	c.mu.Unlock()
	c.settled.Signal()
	c.out.flush()
}
