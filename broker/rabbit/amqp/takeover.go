package amqp

import (
	"cmp"
	"context"
	"errors"
	"time"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/wire/amqp/frame"
)

// A client that connects again after its node has died finds its exclusive queue still there. Its declare takes the
// name over once the old connection cannot serve anybody.

// OwnerState is what has become of the connection of an exclusive queue. Nodes exchange its values.
type OwnerState int

// The values of OwnerState.
const (
	OwnerUnknown   OwnerState = iota // its node does not answer, and a majority has not given that node up yet
	OwnerConnected                   // it is open
	OwnerGone                        // it has ended
	OwnerFull                        // it is a consumer of direct reply-to for which too many replies wait
	OwnerAbsent                      // a majority cannot reach its node, which may only be paused
)

const (
	// closeWait is how long a declare waits for an open connection on another node to end. A client may connect again
	// before that node has noticed its close.
	closeWait = time.Second
	// ownerPoll is how often a declare asks about the connection meanwhile.
	ownerPoll = 200 * time.Millisecond
)

// OwnerState returns the state of a connection to this node, or of a consumer of direct reply-to. A nil Server may be
// about to start.
func (s *Server) OwnerState(owner control.Exclusive) OwnerState {
	switch {
	case s == nil:
		return OwnerUnknown
	case owner != s.o.Exclusive(owner.Connection):
	case s.replies.isFull(owner.Connection, s.waitingRepliesMax()):
		return OwnerFull
	case s.replies.isLive(owner.Connection) || s.liveConnections()[owner.Connection]:
		return OwnerConnected
	}
	return OwnerGone
}

// awaitUnlocked answers the declare of another connection's queue. It is declare.Scope.TakeOver.
func (c *connection) awaitUnlocked(ctx context.Context, q *control.Queue) error {
	s, owner, began := c.server, q.Spec.Lifetime.Exclusive, time.Now()
	ctx, cancel := context.WithTimeout(ctx, declare.DeletionWait)
	defer cancel()
	for ctx.Err() == nil {
		switch s.o.Owner(ctx, owner) {
		case OwnerConnected:
			if owner.Node == c.owner().Node || time.Since(began) >= closeWait {
				return declare.Locked(q)
			}
		case OwnerGone, OwnerAbsent:
			if !s.declarer.MayChange || !c.principal().May(access.Admin, q.Metadata.Name) {
				break
			}
			err := c.scope().Drop(ctx, q)
			// The dead node may have led the control group.
			if err == nil || errors.Is(err, declare.ErrOvertaken) || declare.IsLasting(err) {
				return cmp.Or(err, declare.ErrOvertaken)
			}
		case OwnerUnknown, OwnerFull:
		}
		if s.awaitDeletion(ctx, q.Metadata.UID) {
			return declare.ErrOvertaken
		}
	}
	return declare.Locked(q)
}

// awaitDeletion reports whether the deletion of a queue begins within ownerPoll.
func (s *Server) awaitDeletion(ctx context.Context, uid uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, ownerPoll)
	defer cancel()
	return s.declarer.Await(ctx, func(state *control.State) bool {
		q, exists := state.QueueOf(uid)
		return !exists || declare.IsDeleting(&q)
	})
}

// ExclusiveLost is told that the other nodes have deleted an exclusive queue while they could not reach this one. It
// closes the queue's connection, so that the client declares the queue again.
func (s *Server) ExclusiveLost(queue string, owner control.Exclusive, messages uint64) {
	s.counters.exclusiveDiscarded.Add(messages)
	for _, c := range s.openConnections() {
		if c.owner() == owner {
			c.failAfterInput(frame.ConnectionError(frame.ConnectionForced, "the exclusive queue %.100q was deleted with "+
				"%d messages while this node was cut off from the others; connect again", queue, messages))
		}
	}
}
