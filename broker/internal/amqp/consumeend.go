package amqp

import (
	"context"

	"weida/broker/client"
	"weida/internal/host/wait"
)

// This file decides what becomes of the deliveries when the node stops or a channel ends.

// drainDeliveries stops deliveries for good, and waits until the open ones are settled or ctx ends. It does not hold
// turn. Exclusive queues go on: nobody else can get their messages, and a handler may be waiting for a reply in one.
//
// It reports whether the connection has a consumer that gets no more messages.
func (c *connection) drainDeliveries(ctx context.Context) (consumes bool) {
	c.draining.Store(true)
	channels := c.openChannels()
	for _, ch := range channels {
		consumes = ch.consuming.halt(func(s *subscription) bool { return !s.private }) || consumes
		consumes = ch.reading.haltAll() || consumes
	}
	for _, ch := range channels {
		ch.consuming.awaitAcks(ctx)
		ch.reading.awaitAcks(ctx)
	}
	return consumes
}

// halt halts some subscriptions, and reports whether one of them is a consumer.
func (con *consuming) halt(of func(*subscription) bool) (consumes bool) {
	con.mu.Lock()
	defer con.mu.Unlock()
	for s := range con.subscriptions {
		if of(s) {
			s.halt()
			consumes = consumes || s.listed
		}
	}
	return consumes
}

func (con *consuming) awaitAcks(ctx context.Context) {
	con.mu.Lock()
	defer con.mu.Unlock()
	con.mu.await(ctx, func() bool {
		return con.subscriptions.find(func(s *subscription) bool { return s.open > 0 && !s.private }) == nil
	})
}

// stopDeliveries returns what a consumer has fetched ahead. Its queue counts it until then, so that a successor who
// waits for its end gets the messages in order. If the channel has ended, that lasts until the unacked ones have
// returned too. After an error, the messages return when the subscription ends.
func (con *consuming) stopDeliveries(s *subscription) {
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	err := s.consumer.Pause(ctx)
	withdraws := err != nil || con.ctx.Err() == nil
	if s.handsOver { // only a cancel lets the successor begin while this consumer has deliveries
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
// The messages lose an attempt, unless the node stops or an operator is the cause.
func (con *consuming) returnDeliveries(list []*subscription) {
	for _, s := range list {
		con.conn.awaitBody(&con.mu, &s.streaming)
		if s.idle != nil { // with credit left, the consumer would get the messages again
			<-s.idle
		}
	}
	v := (*client.Delivery).Release
	if con.conn.draining.Load() || con.dismissed.Load() {
		v = (*client.Delivery).Return
	}
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	con.settleAll(ctx, con.tags.takeAll(), v)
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
