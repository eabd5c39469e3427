package amqp

import (
	"cmp"
	"context"
	"sync"
	"time"

	"weida/internal/host/wait"
)

// A node that stops lets the running jobs finish. A job may wait for a reply, so the deliveries end in steps. Those of
// jobs end at once. Those that may be replies end when the jobs are acked. Exclusive queues go on the longest, because
// nobody else can get their messages.

// stopStep says which deliveries have ended.
type stopStep int32

const (
	stopNothing stopStep = iota
	stopJobs
	stopReplies
	stopPrivate
)

// repliesDivisor gives the part of Options.StopWait that is kept for the acks of the later steps.
const repliesDivisor = 6

func (s *Server) stopWait() time.Duration { return cmp.Or(s.o.StopWait, StopWaitMax) }

// stopConnections stops the deliveries, gives the clients time to ack them, and closes the connections.
//
// A connection that consumes jobs closes after its own last ack, so that it goes on at another node. Any other stays
// until the node's last ack. A job may publish or get a reply through it, and a worker that loses it may give up its
// other connections too.
func (s *Server) stopConnections() {
	var jobs, replies, stopping sync.WaitGroup
	connections, stopWait := s.openConnections(), s.stopWait()
	jobs.Add(len(connections))
	replies.Add(len(connections))
	jobsAcked, asked := make(chan struct{}), askedForReplies(connections)
	stopping.Go(func() {
		jobs.Wait()
		close(jobsAcked)
	})
	for _, c := range connections {
		stopping.Go(func() {
			c.awaitHeldInput()
			acks, cancel := context.WithTimeout(c.ctx, stopWait)
			defer cancel()
			first, cancelFirst := context.WithTimeout(acks, stopWait-stopWait/repliesDivisor)
			defer cancelFirst()
			c.draining.Store(true)
			for _, ch := range c.openChannels() {
				ch.consuming.confirmReplies(asked)
			}
			consumes := c.haltDeliveries(stopJobs)
			c.awaitAcks(first)
			if jobs.Done(); !consumes {
				wait.For(first, jobsAcked)
			}
			consumes = c.haltDeliveries(stopReplies) || consumes
			c.awaitAcks(acks)
			if replies.Done(); !consumes {
				replies.Wait()
			}
			c.haltDeliveries(stopPrivate)
			c.awaitAcks(acks)
			c.stop()
		})
	}
	stopping.Wait()
}

// haltDeliveries ends the deliveries of a step for good. It reports whether the connection has a consumer that gets no
// more messages. It does not hold turn.
func (c *connection) haltDeliveries(step stopStep) (consumes bool) {
	c.stopStep.Store(int32(step))
	for _, ch := range c.openChannels() {
		consumes = ch.consuming.haltWithheld() || consumes
		consumes = ch.reading.haltAll() || consumes
	}
	return consumes
}

// haltWithheld halts the subscriptions of the present step, and reports whether one of them is a consumer. As at a
// cancel, a consumer still gets its assigned messages if their queue might drop them.
func (con *consuming) haltWithheld() (consumes bool) {
	var finishing []*subscription
	con.mu.Lock()
	for s := range con.subscriptions {
		switch {
		case !con.conn.withholds(s.use):
			continue
		case s.listed && s.prefetch.DropsReturned() && s.prefetch.consumer.Finish():
			finishing = append(finishing, s)
		default:
			s.halt()
		}
		consumes = consumes || s.listed
	}
	con.mu.Unlock()
	ctx, cancel := context.WithTimeout(con.ctx, min(con.conn.server.stopWait()/repliesDivisor, replyDelayMax))
	defer cancel()
	for _, s := range finishing {
		wait.For(ctx, s.idle) // the close takes back what has not arrived by then
	}
	return consumes
}

// awaitAcks waits until the deliveries of the subscriptions that have halted are settled, or ctx ends.
func (c *connection) awaitAcks(ctx context.Context) {
	for _, ch := range c.openChannels() {
		ch.consuming.awaitAcks(ctx)
		ch.reading.awaitAcks(ctx)
	}
}

func (con *consuming) awaitAcks(ctx context.Context) {
	con.mu.Lock()
	defer con.mu.Unlock()
	con.mu.await(ctx, func() bool {
		return con.subscriptions.find(func(s *subscription) bool { return s.open > 0 && con.conn.withholds(s.use) }) == nil
	})
}

// withholds reports whether the node has stopped the deliveries of some messages.
func (c *connection) withholds(use messageUse) bool {
	from := stopJobs
	switch {
	case use.private:
		from = stopPrivate
	case use.replies:
		from = stopReplies
	}
	return stopStep(c.stopStep.Load()) >= from
}

// HasConnections reports whether a connection is open. s may be nil.
func (s *Server) HasConnections() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.connections) > 0
}
