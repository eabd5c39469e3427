package amqp

import (
	"context"
	"slices"
	"time"
)

// This file tells the queues that have a lifetime what the listener knows of their clients.
//
// An auto-delete queue is deleted at a time that depends on how its last consumer ends:
//
//   - The client cancels or closes it, and no message is unsettled. The queue is deleted before the reply.
//   - The client cancels it, and then settles its messages. The queue is deleted with the last settle, and before the
//     reply to a close. If a client has declared the queue since the cancel, the next rule applies.
//   - It ends in any other way. The queue is deleted 5 s after it has become unused, unless a consumer comes first.
//     After a declare it waits for its next consumer or its expiry, like a new queue.
//
// During those 5 s the queue is no route. control.State.CollectsResults describes the exception to that and to the wait
// after a declare. A deletion first waits for the queue's dead letters. If they have not left within 3 s, the queue
// gets the 5 s.

// Held is declare.Declarer.Held. s may be nil.
func (s *Server) Held(queue string) time.Duration {
	if s == nil {
		return 0
	}
	return s.declarer.Held(queue)
}

// settledConsumers returns the channel's consumers of queues with DeleteOnCancel that have nothing to settle. A channel
// that has failed has none. The caller holds conn.turn.
func (con *consuming) settledConsumers() (list []*subscription) {
	con.mu.Lock()
	defer con.mu.Unlock()
	for s := range con.subscriptions {
		if s.listed && con.ctx.Err() == nil && s.leavesInOrderLocked() {
			list = append(list, s)
		}
	}
	return list
}

// leavesInOrderLocked reports whether the end of a consumer may delete its queue at once.
func (s *subscription) leavesInOrderLocked() bool {
	return s.deleteOnCancel && (s.noAck || s.open == 0)
}

// cancelled notes a basic.cancel. The caller holds conn.turn.
func (con *consuming) cancelled(s *subscription) {
	if s.deleteOnCancel {
		con.settling = append(con.settling, s)
		con.endSettled()
	}
}

// endSettled is consumersLeft for the cancelled consumers that have nothing left to settle. The caller holds conn.turn.
func (con *consuming) endSettled() {
	if len(con.settling) == 0 || con.ctx.Err() != nil {
		return
	}
	var settled []*subscription
	con.mu.Lock()
	con.settling = slices.DeleteFunc(con.settling, func(s *subscription) bool {
		leaves := s.leavesInOrderLocked()
		if leaves {
			settled = append(settled, s)
		}
		return leaves
	})
	con.mu.Unlock()
	con.conn.consumersLeft(settled)
}

// settledSharedConsumers is settledConsumers for all channels. It leaves out exclusive queues, which end with the
// connection anyway.
func (c *connection) settledSharedConsumers() (list []*subscription) {
	for _, ch := range c.channels {
		list = append(list, ch.consuming.settledConsumers()...)
	}
	return slices.DeleteFunc(list, func(s *subscription) bool { return s.private })
}

// consumersLeft deletes the queues whose last consumers the client has just ended. It comes before the reply, so that
// the client's next publish or declare does not meet such a queue. The client of a stopping node may come back through
// another node, so its queues stay.
func (c *connection) consumersLeft(list []*subscription) {
	if len(list) == 0 || c.draining.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(c.server.ctx, replyDelayMax)
	defer cancel()
	uids := make([]uint64, len(list))
	for i, s := range list {
		awaitBriefly(ctx, s.closed)
		uids[i] = s.uid
	}
	slices.Sort(uids)
	c.server.declarer.ConsumersLeft(ctx, slices.Compact(uids))
}
