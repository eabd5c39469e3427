package amqp

import (
	"context"

	"weida/broker/client"
	"weida/internal/host/wait"
)

// This file decides what becomes of the deliveries when a channel ends.

// haltAll halts the subscriptions of a channel that has ended.
func (con *consuming) haltAll() {
	con.mu.Lock()
	defer con.mu.Unlock()
	for s := range con.subscriptions {
		s.halt()
	}
}

// stopDeliveries returns what a consumer has fetched ahead. Its queue counts it until then, so that a successor who
// waits for its end gets the messages in order. If the channel has ended, that lasts until the unacked ones have
// returned too. After an error, the messages return when the subscription ends.
func (con *consuming) stopDeliveries(s *subscription) {
	con.awaitTakeBack()
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	err := s.consumer.Pause(ctx)
	withdraws := err != nil || con.ctx.Err() == nil
	// Only a cancel lets a successor begin while this consumer has deliveries.
	if s.handsOver || (s.exclusive && err == nil) {
		con.mu.Lock()
		withdraws = !s.listed && con.ctx.Err() == nil
		con.mu.Unlock()
	}
	if withdraws {
		_ = s.consumer.Withdraw(ctx)
	}
}

// endConsuming is called once, after the channel's context has ended. The client may ask for the channel's messages on
// another one as soon as it has close-ok, so it waits for their return.
func (con *consuming) endConsuming() {
	list := con.allSubscriptions()
	if len(list) == 0 {
		return
	}
	con.awaitTakeBack()
	for _, s := range list {
		con.unlist(s)
		con.endLinger(s)
	}
	returned := make(chan struct{})
	con.conn.returning.Go(func() {
		con.returnDeliveries(list)
		close(returned)
	})
	awaitBriefly(con.conn.ctx, returned)
}

// returnDeliveries returns the unacked messages of a channel that has ended, and waits for its subscriptions to close.
// The messages lose an attempt, unless they are spared.
func (con *consuming) returnDeliveries(list []*subscription) {
	for _, s := range list {
		con.conn.awaitBody(&con.mu, &s.streaming)
		if s.idle != nil { // with credit left, the consumer would get the messages again
			<-s.idle
		}
	}
	v, open := (*client.Delivery).Release, con.tags.takeAll()
	if con.conn.isSpared() || con.spared.Load() {
		v, open = (*client.Delivery).Return, con.leaveToLeaders(open)
	}
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	con.settleAll(ctx, open, v, true)
	for _, s := range list {
		if !wait.For(ctx, s.closed) { // a delivery without acks may wait for the socket
			_ = s.consumer.Withdraw(ctx) // this only begins it
		}
	}
}

// endConsuming is called once, after the connection's channels have ended.
func (c *connection) endConsuming() {
	returned := make(chan struct{})
	go func() {
		c.returning.Wait()
		close(returned)
	}()
	awaitBriefly(context.Background(), returned)
}
