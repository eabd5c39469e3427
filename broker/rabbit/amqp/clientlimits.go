package amqp

import (
	"context"
	"math"
	"time"

	"weida/broker/access/clientlimit"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// This file applies the limits of the connection's Client resource.

// refusalPause precedes the refusal of a connection, so that a client that retries at once does not keep the node busy.
const refusalPause = 250 * time.Millisecond

// earlyDivisor gives the part of the memory budget that one client's bodies may have while they wait for its rates. A
// single body may be larger.
const earlyDivisor = 8 * memory.PoolDivisor

// countConnection refuses a connection with the code and the first words of RabbitMQ's limit for a user. While it
// waits, the connection takes no place from the logins of other clients.
func (c *connection) countConnection() error {
	limits := c.server.o.Limits.Of(c.caller().Who.Name)
	if no := limits.AddConnection(); no != nil {
		e := frame.ConnectionError(frame.NotAllowed, "connection refused for user '%s': user connection limit (%d) is "+
			"reached on this node (spec.limits.%s)", no.Client, no.Limit, no.Field)
		c.server.logClosed(c, e)
		c.server.logins.remove(c.pending)
		wait.Sleep(c.ctx, refusalPause)
		return e
	}
	c.limits = limits
	if limits.TrySetup(clientlimit.Connection) {
		return nil
	}
	c.server.logins.remove(c.pending)
	return limits.AwaitSetup(c.ctx, clientlimit.Connection)
}

// awaitTurn waits until the client may make a further declare, bind, purge or deletion.
func (dec *declaring) awaitTurn() error {
	if dec.conn.limits.TrySetup(clientlimit.Request) {
		return nil
	}
	defer dec.conn.hold()()
	return dec.conn.limits.AwaitSetup(dec.ctx, clientlimit.Request)
}

func (c *connection) countChange() { c.limits.ChargeSetup(clientlimit.Change) }

// countConsumer closes only the channel, so that the connection's other consumers go on.
func (c *connection) countConsumer() error {
	if no := c.limits.AddConsumer(); no != nil {
		return frame.ChannelError(frame.ResourceError, "%v", no)
	}
	return nil
}

// readsBeforeRates reports whether a body of a size is read before its message waits for the rates. Any other takes no
// memory meanwhile. A publisher that gets answers does not borrow, and Celery's library drops a socket whose window is
// closed for a second. After true, the body counts in account.early until dropPartial.
func (pub *publishing) readsBeforeRates(size int64) bool {
	budget, early := pub.conn.server.o.Memory, &pub.conn.account.early
	if size <= lookAhead || pub.getsNoAnswers() || budget.Incoming.Tight() {
		return false
	}
	if all := early.Add(size); all > max(size, budget.Part(earlyDivisor)) {
		early.Add(-size)
		return false
	}
	return true
}

// awaitRates waits until the client may publish a message. Like RabbitMQ's flow control, it sends no
// connection.blocked, because some libraries close a connection that stays blocked.
func (pub *publishing) awaitRates(size int) (onDebt bool, _ error) {
	limits, cost := pub.conn.limits, clientlimit.Message(int64(size))
	if limits.TryPublish(cost) {
		return false, nil
	}
	return pub.awaitLimit(limit{
		borrow: func(debtMax int64) bool { return limits.Borrow(cost, debtMax) },
		await:  func(ctx context.Context) (bool, error) { return limits.Publish(ctx, cost) == nil, nil },
	})
}

// countCopies counts the copies of a routed message beyond the one that awaitRates has counted.
func (pub *publishing) countCopies(p *publication) {
	each, copies := clientlimit.Message(int64(len(p.body)+len(p.properties))), p.routed.Copies()
	if p.onDebt {
		pub.conn.limits.Borrow(each.Times(copies-1), math.MaxInt64)
	} else {
		pub.conn.limits.ChargeCopies(each, copies)
	}
}
