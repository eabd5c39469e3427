package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

const (
	// defaultTimeout limits reconnecting, and every wait for a node that the caller has not limited.
	defaultTimeout = 30 * time.Second
	// backoffMin and backoffMax bound the pause between two rounds over the addresses.
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
	// redialFirst limits the first attempt to reconnect to a single address. The limit doubles each round, up to dialMax.
	// It starts short because a restarted node answers a new handshake sooner than a retransmitted one.
	redialFirst = time.Second
	// openMin is the least time that a connected node gets to open a stream.
	openMin = 2 * time.Second
)

// backoff returns the pause after the failed round n. jitter is in [0, 1).
func backoff(n int, jitter float64) time.Duration {
	return time.Duration(jitter * float64(min(backoffMin<<min(n, 16), backoffMax)))
}

// retryable reports whether opening a stream again may succeed after err.
func retryable(err error) bool {
	var lost *LostError
	var refused *wire.Error
	var unreachable *endpoint.UnreachableError
	switch {
	case errors.As(err, &refused):
		r := refused.Retry()
		return r == wire.RetryNow || r == wire.RetryLater || r == wire.RetryOther
	case errors.As(err, &unreachable):
		return !unreachable.TurnedAway()
	}
	return errors.As(err, &lost)
}

func isTurnedAway(err error) bool {
	e, ok := errors.AsType[*endpoint.UnreachableError](err)
	return ok && e.TurnedAway()
}

// isStopping reports whether the broker ended the stream because it is stopping. It has then answered all that it read.
func isStopping(err error) bool { return hasCode(err, wire.Stopping) }

// reopen replaces a stream on l that ended with cause. It tries the known leader and then each address, and pauses
// after each round, until ctx or the timeout ends. It then returns a *LostError: an *endpoint.UnreachableError would
// wrongly say that nothing was sent.
func (c *Client) reopen(
	ctx context.Context, queue string, timeout time.Duration, l *link, cause error, first wire.Frame,
) (*opened, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l.endedBy(cause) // waits until a dead l reports that it is dead, so that it is not tried again
	if c.o.Lost != nil && c.ctx.Err() == nil {
		c.o.Lost(cause, timeout)
	}
	if err := c.updateLeader(queue, l, cause); err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		o, err := c.tryRound(ctx, queue, round, first, make(map[*link]bool), func(error) {})
		switch {
		case err == nil:
			return o, nil
		case ctx.Err() != nil || errors.Is(err, ErrClosed):
			return nil, reopenFailed(l, cause, err)
		case !retryable(err):
			return nil, err
		}
		select {
		case <-time.After(backoff(round, c.o.Jitter())):
		case <-c.ctx.Done(): // the next round returns ErrClosed
		case <-ctx.Done():
			return nil, reopenFailed(l, cause, err)
		}
	}
}

// updateLeader records what the end of a stream says about the queue's leader. Its error is not retryable.
func (c *Client) updateLeader(queue string, l *link, cause error) error {
	if ended, ok := errors.AsType[*wire.Error](cause); ok && ended.To != nil && !c.o.Single {
		if _, err := c.acceptRedirect(queue, ended.To); err != nil && !retryable(err) {
			return err
		}
		return nil
	}
	c.leaders.forget(queue, l.conn.Peer())
	if retry.Is(cause, retry.Deposed|retry.NoLeader) {
		c.leaders.stepDown(queue, l.conn.Peer())
	}
	return nil
}

// tryRound tries the known leader, and then each address whose connection is not in tried. It passes to heard the
// errors from the leader and from the nodes that it could connect to.
func (c *Client) tryRound(
	ctx context.Context, queue string, round int, first wire.Frame, tried map[*link]bool, heard func(error),
) (o *opened, err error) {
	addrs, unknown := c.addresses(ctx)
	each := redialFirst
	if len(addrs) > 1 {
		each = dialFirst
	}
	each = min(each<<min(round, 8), dialMax)
	if at, ok := c.leaders.get(queue); ok {
		l, _, dialErr := c.connectNode(ctx, at, each)
		if o, err = c.tryAt(ctx, queue, l, dialErr, each, first); err == nil || !retryable(err) {
			return o, err
		}
		heard(err)
		c.leaders.forget(queue, at.node)
		tried[l] = true
	}
	if unknown != nil {
		return nil, unknown
	}
	var turnedAway, answered error
	for _, turn := range c.turns(addrs) {
		l, dialErr := c.connectAt(ctx, addrs, turn, each, tried)
		if l == nil && dialErr == nil {
			continue
		}
		tried[l] = true
		o, err = c.tryAt(ctx, queue, l, dialErr, each, first)
		switch {
		case c.o.Members != nil && isTurnedAway(err): // a new member may not know the client's key yet
			turnedAway = err
		case err == nil || !retryable(err):
			return o, err
		case dialErr == nil:
			answered = err
			heard(err)
		}
	}
	if turnedAway != nil {
		return nil, cmp.Or(answered, turnedAway)
	}
	return nil, err
}

// tryAt opens a stream on l. If the dial failed with dialErr, it returns that error.
func (c *Client) tryAt(
	ctx context.Context, queue string, l *link, dialErr error, each time.Duration, first wire.Frame,
) (o *opened, err error) {
	if dialErr != nil {
		return nil, dialErr
	}
	greeting, cancel := context.WithTimeout(ctx, max(2*each, openMin)) // the node may be about to stop
	defer cancel()
	last, opened := l, l.opened.Load()
	_, _, err = c.follow(greeting, queue, l, true, each, func(l *link) error {
		last, opened = l, l.opened.Load()
		o, err = c.negotiateUnlessCutOff(greeting, queue, l, first)
		return err
	})
	if isStopping(err) || errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		// A node that has opened other streams meanwhile is only busy, so its connection stays.
		if isStopping(err) || last.opened.Load() == opened {
			c.leave(last)
		}
		err = &endpoint.UnreachableError{Addr: last.addr, Err: err}
	}
	return o, err
}

// reopenFailed returns the error for a stream that ended with cause and could not be reopened.
func reopenFailed(l *link, cause, last error) error {
	if lost, ok := errors.AsType[*LostError](cause); ok {
		cause = lost.Err
	}
	return &LostError{Addr: l.addr, Err: fmt.Errorf("%w (reconnecting failed: %w)", cause, last)}
}

// openTimeout returns how long to keep trying to open a first stream, for the timeout in the options.
func openTimeout(asked time.Duration) time.Duration { return cmp.Or(asked, defaultTimeout) }

// leaderMoving reports whether opening a stream failed because the queue's leader is changing or has just gone.
func leaderMoving(err error) bool {
	var lost *LostError
	var refused *wire.Error
	var unreachable *endpoint.UnreachableError
	switch {
	case errors.As(err, &refused):
		return retry.Is(err, retry.LeaderMoved|retry.ForwardBroken|retry.NodeStops)
	case errors.As(err, &unreachable):
		return !unreachable.TurnedAway()
	}
	return errors.As(err, &lost)
}

// unserved reports whether a node waited for the queue's leader in vain. Another node may know the leader.
func unserved(err error) bool { return retry.Is(err, retry.Unserved) }

// openElsewhere opens a first stream after the nodes in asked failed with firstErr: their redirect may have named a
// dead node, or they may not know the leader yet. Retrying is safe, because nothing was published.
//
// It tries the other nodes. It repeats the round while some node reports a leader change or no node answers, until ctx
// or the timeout ends. It then returns the first unserved error, or else firstErr.
func (c *Client) openElsewhere(
	ctx context.Context, queue string, timeout time.Duration, first wire.Frame, asked map[*link]bool, firstErr error,
) (*opened, error) {
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	moves := leaderMoving(firstErr)
	if moves {
		clear(asked) // a node that redirected to a dead leader may know the new one by now
	}
	for round := 0; ; round++ {
		answered := unserved(firstErr)
		o, err := c.tryRound(within, queue, round, first, asked, func(err error) {
			answered = true
			moves = moves || leaderMoving(err)
			if unserved(err) && !unserved(firstErr) {
				firstErr = err
			}
		})
		silent := !answered && errors.Is(err, context.DeadlineExceeded)
		switch {
		case o != nil:
			return o, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, ErrClosed):
			return nil, err
		case err != nil && within.Err() == nil && !retryable(err):
			return nil, err
		case !moves && !silent || within.Err() != nil:
			return nil, firstErr
		}
		moves = false
		clear(asked)
		wait.Sleep(within, backoff(round, c.o.Jitter()))
	}
}
