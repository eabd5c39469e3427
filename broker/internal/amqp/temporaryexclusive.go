package amqp

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
)

// This file keeps other connections from an exclusive queue, and deletes it when its connection has ended. The control
// leader deletes those of a node that has restarted or is gone.

const (
	// exclusiveEndWait is how long the end of a connection waits for the deletion of its queues.
	exclusiveEndWait = 2 * time.Second
	// sweepInterval is the time between the searches for exclusive queues whose deletion has failed.
	sweepInterval = 5 * time.Second
)

func (c *connection) owner() control.Exclusive { return c.server.o.Declare.Exclusive(c.id) }

// isLockedOut reports whether a queue is exclusive to another connection.
func (c *connection) isLockedOut(q *control.Queue) bool {
	return q.Spec.IsExclusive() && q.Spec.Lifetime.Exclusive != c.owner()
}

func locked(q *control.Queue) error {
	return frame.ChannelError(frame.ResourceLocked, "the queue %.160q is exclusive to another connection", q.Metadata.Name)
}

func isLocked(err error) bool {
	e, ok := errors.AsType[*frame.Error](err)
	return ok && e.Code == frame.ResourceLocked
}

// liveConnections returns the ids of the connections that have not begun to close.
func (s *Server) liveConnections() map[uint64]bool {
	ids := make(map[uint64]bool)
	for _, c := range s.openConnections() {
		ids[c.id] = c.ctx.Err() == nil
	}
	return ids
}

// endDeclaring deletes the connection's exclusive queues. It waits briefly, so that a client that has closed its
// connection finds them gone. sweepExclusive deletes what is left.
func (c *connection) endDeclaring() {
	if !c.hasExclusive {
		return
	}
	ctx, cancel := context.WithTimeout(c.server.ctx, exclusiveEndWait)
	defer cancel()
	c.server.deleteExclusive(ctx, c.server.temporary.exclusiveTo(c.caller().Who.Owner, c.id), c.admin().from)
}

// deleteExclusive deletes queues as the node, because their client may have lost its permissions. The audit log has the
// failures.
func (s *Server) deleteExclusive(ctx context.Context, uids []uint64, from string) {
	node := s.asNode(from)
	var deleting sync.WaitGroup
	for _, uid := range uids {
		deleting.Go(func() {
			_ = untilDecided(func() error { // the next sweep tries again
				var q control.Queue
				var exists bool
				if s.o.Read(func(state *control.State) { q, exists = state.QueueOf(uid) }); !exists || isDeleting(&q) {
					return nil
				}
				return node.remove(ctx, control.KindQueue, q.Metadata, new(time.Duration))
			})
		})
	}
	deleting.Wait()
}

// sweepExclusive deletes the exclusive queues that have outlived their connections, until the server closes. Their
// deletion has failed for lack of a control majority, or their creation was committed late.
func (s *Server) sweepExclusive() {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	var queues []control.Queue // the exclusive ones of this process
	var version uint64         // of the registry that they are from
	for {
		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
		process := s.o.Declare.Exclusive(0)
		s.o.Read(func(state *control.State) {
			if state.Version() != version {
				queues, version = state.Queues(), state.Version()
			}
		})
		queues = slices.Clone(slices.DeleteFunc(queues, func(q control.Queue) bool { // the copy frees the others
			owner := q.Spec.Lifetime.Exclusive
			return owner.Node != process.Node || owner.Incarnation != process.Incarnation || isDeleting(&q)
		}))
		if orphans := s.orphansOf(queues); len(orphans) > 0 && s.o.CatchUp(s.ctx) {
			s.deleteExclusive(s.ctx, orphans, "amqp")
		}
	}
}

// orphansOf returns the uids of those exclusive queues whose connections have ended.
func (s *Server) orphansOf(queues []control.Queue) (uids []uint64) {
	if len(queues) == 0 {
		return nil
	}
	live := s.liveConnections()
	for i := range queues {
		if owner := queues[i].Spec.Lifetime.Exclusive.Connection; !live[owner] && !s.replies.isLive(owner) {
			uids = append(uids, queues[i].Metadata.UID)
		}
	}
	return uids
}
