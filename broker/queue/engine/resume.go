package engine

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// SetToken makes the subscription resumable. It is called after SetIdentity and before Attach. If an earlier consumer
// with the same identity and token still has the subscription, the stream gets queue.Resumed instead of queue.Attached.
func (c *Consumer) SetToken(token uint64) {
	c.token = token
	if token != 0 && IsEphemeral(c.subscription) { // admins see the id, so it does not reveal the token
		sum := sha256.Sum256(binary.BigEndian.AppendUint64(slices.Clone(c.identity[:]), token))
		prefix := queue.EphemeralPrefix
		if queue.IsPull(c.subscription) {
			prefix = wire.PullSubscription + "-"
		}
		c.subscription = prefix + hex.EncodeToString(sum[:12])
	}
}

// holdUntilDurable keeps the answer to a resumable attach from the client until the attach is durable. A queue with one
// replica applies it before its flush. A power cut could then bring back an earlier subscription with the same token,
// which would take the accept of a lost message for a repeat.
func (c *Consumer) holdUntilDurable(attach *proposal) {
	if c.token == 0 || c.q.Replicated() {
		return
	}
	c.stream.HoldEvents(true)
	attach.durable = func(queue.Effect) { c.stream.HoldEvents(false) }
	attach.unknown = c.stream.Dropped
}

// OpenDeliveries returns the open deliveries of the subscription. A stream calls it in Event, at queue.Resumed.
func (c *Consumer) OpenDeliveries() (list []queue.Delivery) {
	c.q.Read(func(s *queue.State) { list = s.OpenDeliveries(c.subscription) })
	return list
}

// Suspend ends the session of a consumer with a token that has lost its stream and is expected to resume. The
// subscription keeps its open deliveries for ReattachGrace. If the leader changes, the next one decides.
func (c *Consumer) Suspend() { c.SuspendFor(ReattachGrace) }

// SuspendFor is Suspend with another grace.
func (c *Consumer) SuspendFor(grace time.Duration) {
	q, detach := c.q, c.detach()
	if spares(c.subscription, c.owner) {
		detach = closeCommand(c.subscription, c.session)
	}
	q.streams.removeConsumer(c.session)
	if !c.attached() || wait.Closed(c.term.done) {
		return
	}
	q.proposer.proposeCleanup(queue.Command{Kind: queue.Suspend, Subscription: c.subscription, Session: c.session})
	term := c.term
	q.o.Clock.AfterFunc(grace, func() {
		if !wait.Closed(term.done) {
			q.proposer.proposeCleanup(detach)
		}
	})
}

// Detach ends a suspended session whose consumer is known not to resume. It does nothing if the subscription has
// another session by then. Its deliveries use no attempt.
func (q *Queue) Detach(subscription string, session uint64) {
	q.proposer.proposeCleanup(closeCommand(subscription, session))
}

// WithdrawPoll ends the poll that had an identity and a token, and withdraws its leases except for those at the offsets
// in seen. It returns once that is as durable as the queue is. The poll may have run under an earlier leader.
func (q *Queue) WithdrawPoll(ctx context.Context, identity [32]byte, token uint64, seen []uint64) *wire.Error {
	c := queue.Command{Kind: queue.WithdrawPoll, Identity: identity, Token: token}
	if len(seen) > 0 {
		c.Seen = new(queue.Offsets(slices.Compact(slices.Sorted(slices.Values(seen)))))
	}
	_, err := q.Ask(ctx, c)
	return err
}

// withdrawal returns the settle that withdraws the delivery of an Assigned effect.
func withdrawal(kind queue.Kind, e *queue.Effect) queue.Command {
	return queue.Command{Kind: kind, Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term, Verb: queue.Withdraw}
}

// Thousands of consumers may need longer than ReattachGrace to return to a busy leader. So the grace lasts until none
// has resumed for resumePause, up to graceMax in all.
const resumePause, graceMax = 3 * time.Second, time.Minute

// afterGrace calls detach when the consumers of an earlier leader have had their time. stop works only during the first
// ReattachGrace.
func (q *Queue) afterGrace(detach func()) (stop func() bool) {
	clock := q.o.Clock
	latest := clock.Now().Add(graceMax)
	var check func()
	check = func() {
		now, last := clock.Now(), q.lastResume.Load()
		if last != nil && now.Sub(*last) < resumePause && now.Before(latest) {
			clock.AfterFunc(resumePause, check)
		} else {
			detach()
		}
	}
	return clock.AfterFunc(ReattachGrace, check)
}
