package amqp

import (
	"context"
	"fmt"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/internal/host/wait"
)

// This file deletes an exclusive queue when its connection has ended. The control leader deletes those of a node that
// has restarted or is gone.

const (
	// exclusiveEndWait is how long the end of a connection waits for the deletion of its queues.
	exclusiveEndWait = 2 * time.Second
	// sweepInterval is the time between the searches for exclusive queues whose deletion has failed.
	sweepInterval = 5 * time.Second
)

func (c *connection) owner() control.Exclusive { return c.server.o.Exclusive(c.id) }

// ownerFormat is the text of a connection as the owner of its consumers: the incarnation, the number and the node.
const ownerFormat = "%d/%d/%s"

func (c *connection) ownerText() string {
	owner := c.owner()
	return fmt.Sprintf(ownerFormat, owner.Incarnation, owner.Connection, owner.Node)
}

// ParseOwner returns the connection that a consumer has named as its owner.
func ParseOwner(text string) (owner control.Exclusive, valid bool) {
	_, err := fmt.Sscanf(text, ownerFormat, &owner.Incarnation, &owner.Connection, &owner.Node)
	return owner, err == nil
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
	if c.declares == nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.server.ctx, exclusiveEndWait)
	defer cancel()
	c.server.deleteExclusive(ctx, c.declares.ExclusiveQueues(), c.declares.From)
}

// deleteExclusive deletes queues as the node, because their client may have lost its permissions. The audit log has the
// failures.
func (s *Server) deleteExclusive(ctx context.Context, uids []uint64, from string) {
	var deleting sync.WaitGroup
	for _, uid := range uids {
		deleting.Go(func() { _ = s.declarer.DropAsNode(ctx, from, uid) }) // the next sweep tries again
	}
	deleting.Wait()
}

// sweepExclusive deletes the exclusive queues that have outlived their connections, until the server closes. Their
// deletion has failed for lack of a control majority, or their creation was committed late.
func (s *Server) sweepExclusive() {
	var queues []control.Queue // the exclusive ones of this process
	var version uint64         // of the registry that they are from
	for wait.Sleep(s.ctx, sweepInterval) {
		process := s.o.Exclusive(0)
		isOwn := func(q *control.Queue) bool {
			owner := q.Spec.Lifetime.Exclusive
			return owner.Node == process.Node && owner.Incarnation == process.Incarnation && !declare.IsDeleting(q)
		}
		s.declarer.Read(func(state *control.State) {
			if state.Version() != version {
				queues, version = state.ExclusiveQueues(isOwn), state.Version()
			}
		})
		if orphans := s.orphansOf(queues); len(orphans) > 0 && s.declarer.CatchUp(s.ctx) {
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
