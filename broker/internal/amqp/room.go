package amqp

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/internal/exchange"
)

// Credit and messages reach a queue on different streams. A queue with a maximum length or a short time to live drops
// the messages for which no consumer has credit, so a message must not overtake the credit that a client has made.

// creditDelay is how long a small rise of the credit may be saved for later, if the queue drops messages.
const creditDelay = 50 * time.Millisecond

// noteCreditLocked is called after the client has changed a consumer's room. The next messages may come from any
// publisher, so a queue that drops messages soon learns of all that room.
func (con *consuming) noteCreditLocked(s *subscription) {
	con.unsynced.add(s)
	if !s.prefetch.urgent || s.syncDue {
		return
	}
	s.syncDue = true
	time.AfterFunc(creditDelay, func() {
		con.deliveryMu.Lock()
		s.syncDue = false
		con.deliveryMu.Unlock()
		ctx, cancel := context.WithTimeout(s.ctx, replyDelayMax)
		defer cancel()
		_ = s.consumer.Sync(ctx) // as in awaitCredit
	})
}

// awaitRoom waits until the queues that may drop a message know of the room that the channel's settles have made.
func (con *consuming) awaitRoom(m *exchange.Message) {
	uids := m.ImmediateQueues()
	if uids == nil && !con.hasUrgent {
		return
	}
	immediate := func(s *subscription) bool { return slices.Contains(uids, s.uid) }
	if uids != nil {
		_ = con.awaitSettles(con.ctx, immediate) // after an error, the message takes its chance
	}
	con.awaitCredit(func(s *subscription) bool { return immediate(s) || s.prefetch.urgent && m.Reaches(s.uid) })
}

// awaitCredit waits up to replyDelayMax until the queues of some consumers have their credit.
func (con *consuming) awaitCredit(of func(*subscription) bool) {
	con.deliveryMu.Lock()
	list := con.unsynced.take(of)
	con.deliveryMu.Unlock()
	if len(list) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(con.ctx, replyDelayMax)
	defer cancel()
	var syncs sync.WaitGroup
	for _, s := range list {
		syncs.Go(func() { _ = s.consumer.Sync(ctx) }) // after an error, the credit follows with the next stream
	}
	syncs.Wait()
}
