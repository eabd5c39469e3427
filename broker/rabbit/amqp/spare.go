package amqp

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/internal/host/wait"
)

// If the application is not the cause of a close, its deliveries are spared: they return in order, use no attempt, and
// no maximum length drops them. A settle that returns a message does the first two. For the third, the queue's leader
// must take the messages back.

// pauseAftermath is how long after a pause of the node all deliveries are spared. A client that has given up on the
// node looks like one whose application has ended the connection.
const pauseAftermath = 5 * time.Second

// isSpared reports whether the deliveries of a connection that closes are spared.
func (c *connection) isSpared() bool {
	return c.inProcess != nil || c.spared.Load() || c.draining.Load() || c.server.pauses.EndedWithin(pauseAftermath)
}

// awaitTakeBack comes before anything that returns a message. If the connection closes and its deliveries are spared,
// it waits until the queues with a maximum length have taken theirs back.
func (c *connection) awaitTakeBack() {
	if c.ctx.Err() != nil && c.isSpared() {
		c.takenBack()
	}
}

// endSoon returns the deliveries of a connection that has begun to close. The client may never answer, or may connect
// again first. It does not block.
func (c *connection) endSoon() {
	go func() {
		if len(c.openChannels()) == 0 { // also during the handshake
			return
		}
		c.turn.Lock()
		defer c.turn.Unlock()
		c.end()
	}()
}

// awaitTakeBack is that of the connection, and does the same for a channel that closes alone.
func (con *consuming) awaitTakeBack() {
	if c := con.conn; c.ctx.Err() != nil && c.isSpared() {
		c.takenBack()
	} else if con.ctx.Err() != nil && con.spared.Load() {
		con.takenBack()
	}
}

// takeBackOwn is takeBack for one channel.
func (con *consuming) takeBackOwn() map[uint64]string {
	c := con.conn
	isOwn := func(s *subscription) bool { return s.prefetch.ch == con }
	byQueue := c.boundedSubscriptions()
	maps.DeleteFunc(byQueue, func(_ uint64, list []*subscription) bool {
		return !slices.ContainsFunc(list, isOwn)
	})
	return c.takeBack(byQueue, con.serial)
}

// leaveToLeaders returns a list without the deliveries that their queues might drop after a settle. Those stay open, so
// the leader spares them when their subscription ends. That covers what takeBack has left out or has not reached.
func (con *consuming) leaveToLeaders(list unackedList) unackedList {
	return slices.DeleteFunc(list, func(u unacked) bool {
		left := u.from != nil && u.from.prefetch.urgent.Load()
		if left {
			con.endDeliveries(u.openDelivery)
		}
		return left
	})
}

// boundedSubscriptions returns the subscriptions of queues that drop messages at a maximum length, by uid. It leaves
// out the consumers that have stopped and hold nothing.
func (c *connection) boundedSubscriptions() map[uint64][]*subscription {
	byQueue := make(map[uint64][]*subscription)
	for _, ch := range c.openChannels() {
		for _, s := range ch.consuming.allSubscriptions() {
			q, _ := c.server.declarer.ReadQueue(s.queue)
			p := &q.Spec.Delivery
			if p.HasMaxLength() && !p.RejectPublish && !p.RejectPublishDLX && !ch.consuming.isDone(s) {
				byQueue[s.uid] = append(byQueue[s.uid], s)
			}
		}
	}
	return byQueue
}

func (con *consuming) isDone(s *subscription) bool {
	con.mu.Lock()
	defer con.mu.Unlock()
	return s.open == 0 && wait.Closed(s.idle)
}

// takeBack makes queues take back the messages of some subscriptions. A queue that does not answer must not keep the
// connection open. The result has the names of such queues, by uid. channel is a Subscriber.Channel.
func (c *connection) takeBack(byQueue map[uint64][]*subscription, channel uint64) map[uint64]string {
	ctx, cancel := context.WithTimeout(c.server.ctx, replyDelayMax)
	defer cancel()
	var queues sync.WaitGroup
	var mu sync.Mutex // guards unreached
	unreached := make(map[uint64]string)
	for uid, list := range byQueue {
		queues.Go(func() {
			for _, s := range list {
				_ = s.flush(ctx) // a message whose ack has failed returns with the others
			}
			if !c.server.o.TakeBack(ctx, uid, Subscriber{c.owner(), c.remoteAddr(), channel}) {
				mu.Lock()
				defer mu.Unlock()
				unreached[uid] = list[0].queue
			}
		})
	}
	queues.Wait()
	return unreached
}
