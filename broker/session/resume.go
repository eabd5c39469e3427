package session

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

// This file decides what becomes of a consumer's deliveries when its stream ends, and begins a stream that resumes.

const (
	// withdrawWait is how long a stream that has ended waits for the queue to take back its credit.
	withdrawWait = time.Second
	// repeatsMax is how many settles a resumed stream may send for deliveries that are not open.
	repeatsMax = 1024
)

// noteResumedLocked takes over the open deliveries of the subscription, at the Resumed event.
func (c *consumer) noteResumedLocked(open []queue.Delivery) {
	c.resumed = make([]wire.DeliveryID, len(open))
	for i, d := range open {
		c.resumed[i] = wire.DeliveryID(d)
	}
	c.open += len(open)
	c.late += repeatsMax
	c.window.resendable.Store(int64(len(open)))
}

// resend serves RESEND. A delivery that is no longer open counts as one that has timed out before it was written.
func (c *consumer) resend(ids []wire.DeliveryID) {
	wanted := lists.Map(ids, func(id wire.DeliveryID) queue.Delivery { return queue.Delivery(id) })
	c.queue.Read(func(s *queue.State) { // the queue's lock keeps a later timeout behind its delivery
		open := s.Assignments(c.engine.Subscription(), wanted)
		c.dropped.Add(uint64(len(wanted) - len(open)))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.events = append(c.events, open...)
		c.unsent += len(open)
	})
	c.wake()
}

// appendSubscribed appends the SUBSCRIBED frames that precede OPENED.
func (c *consumer) appendSubscribed(buf []byte, resumed bool) []byte {
	c.mu.Lock()
	open := c.resumed
	c.resumed = nil
	c.mu.Unlock()
	if len(open) == 0 {
		return wire.Append(buf, &wire.Subscribed{Resumed: resumed})
	}
	for some := range slices.Chunk(open, wire.SubscribedMax) {
		buf = wire.Append(buf, &wire.Subscribed{Resumed: true, Open: some})
	}
	return buf
}

// close ends the consumer's session after its stream has ended with the error end, which may be nil.
func (c *consumer) close(ctx context.Context, end *wire.Error) {
	if c.resumable && c.expectsResume(end) {
		grace := engine.ReattachGrace
		if c.forwarderSilent.Load() { // a paused node has as long to return as after the idle timeout
			grace += endpoint.ClientIdleMax
		}
		c.engine.SuspendFor(grace)
		c.watchOwners()
		return
	}
	c.engine.CloseUnseen(c.unwritten(ctx, end))
	c.chargeOpen()
}

// expectsResume reports whether a stream was ended by the cluster and not by its client. A client that gives up a
// stream before it has sent anything may be opening the next one, even if the attach is not applied yet.
func (c *consumer) expectsResume(end *wire.Error) bool {
	switch {
	case errors.Is(c.readErr, io.EOF):
		return false
	case end != nil:
		return retry.Is(end, retry.LeaderMoved|retry.NodeStops|retry.NoLeader)
	case !c.attachedAnew.Load() && !c.requests.any, c.session.gaveUp(c.readErr), c.forwarderSilent.Load():
		return true
	}
	conn := c.session.conn
	return conn.Role() == endpoint.RoleNode && (forwarderLeft(c.readErr) || !c.session.server.isNode(conn.Peer()))
}

// forwarderLeft reports whether a forwarded stream ended because the node that forwards it stops or is dead.
func forwarderLeft(err error) bool {
	_, silent := errors.AsType[*quic.IdleTimeoutError](err)
	_, restarted := errors.AsType[*quic.StatelessResetError](err)
	return silent || restarted || remoteCode(err) == quic.StreamErrorCode(wire.Stopping)
}

// unwritten returns the deliveries that were assigned to a stream that has ended, and never written to it. It first
// takes back the credit, so that no more are assigned.
func (c *consumer) unwritten(ctx context.Context, end *wire.Error) []queue.Effect {
	// After any other error, the consumer has lost its subscription or the queue takes no commands.
	served := end == nil ||
		slices.Contains([]wire.Code{wire.Stopping, wire.NotAllowed, wire.Malformed, wire.Overloaded}, end.Code)
	if !served {
		return nil
	}
	if !wait.Closed(c.creditWithdrawn.Done()) {
		if c.engine.Propose(queue.Command{Kind: queue.WithdrawCredit}) == nil {
			c.awaitCreditWithdrawn(ctx)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(c.later, c.events), func(e queue.Effect) bool {
		return e.Kind != queue.Assigned
	})
}

func (c *consumer) awaitCreditWithdrawn(ctx context.Context) {
	select {
	case <-c.creditWithdrawn.Done():
	case <-c.term.Done():
	case <-c.queue.Gone():
	case <-time.After(withdrawWait):
	case <-ctx.Done():
	}
}

// withdrawPoll serves WITHDRAW_POLL.
func (s *session) withdrawPoll(ctx context.Context, w io.Writer, f wire.WithdrawPoll) {
	q, _, refused := s.server.locator.find(ctx, f.Queue)
	if refused != nil {
		s.refuse(w, refused)
		return
	}
	if refused = q.WithdrawPoll(ctx, s.owner, f.Token, f.Seen); refused != nil {
		refused = s.leaseError(q, refused)
	}
	s.reply(w, s.opened(q), refused)
}

// opened returns the OPENED of a stream that takes messages from a queue.
func (s *session) opened(q *engine.Queue) *wire.Opened {
	return &wire.Opened{Offer: q.Offer(), MessageMax: uint64(q.MessageMax(s.server.o.MessageMax))}
}

// isResumable reports whether a first frame opens a consumer with a token.
func isResumable(first wire.Frame) bool {
	open, ok := first.(*wire.OpenConsumer)
	return ok && open.Token != 0
}

// resumesForNode reports whether a first frame may resume a consumer that a node runs or forwards. Such a stream is not
// throttled, because the thousands of AMQP consumers of one client would miss engine.ReattachGrace. A new AMQP consumer
// opens with credit, and a remote client has paid on the node that forwards.
func (s *session) resumesForNode(first wire.Frame) bool {
	open, ok := first.(*wire.OpenConsumer)
	return ok && delegates(s.conn) && open.Token != 0 && open.Credit == 0 && open.Subscription == ""
}
