package amqp

import (
	"cmp"
	"context"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/wait"
)

// A message beyond a quota or a rate waits, and the node does not read its connection meanwhile. Where that wait would
// cost a message or could not end, the node stores the message on debt instead.
//
// The node looks lookAhead bytes beyond the waiting message, and borrows in these cases:
//
//	case                                        reason                                          debt up to
//	no confirms, and the look-ahead is full     the socket's window has to stay open            DebtMax
//	no confirms, a quota is full, and another   it may be the consume that makes room, or       DebtMax
//	  method or routing key follows               a message for another team
//	the token ends within renewalTime           the next token may be behind the message        DebtMax
//	the connection has deliveries, and works    its acks make the room; this also replaces      DebtMax
//	  for the full quota                          a nack
//	the client has hung up, or the node ends    its last messages and acks count, and precede   2 × DebtMax
//	  the connection                              those of its next connection
//
// The debt belongs to the quota or to the client's rates, so further connections get no more. When it is used up, the
// connection is stalled; see overrun.go. If the last input exceeds the bound, the node handles none of the rest.
//
// Every protocol asks for the rates first, before it reads a large body. It asks the quotas afterwards, because they
// need the message's queues. A refusal gives back the room in a quota, but never the rate.

const (
	// DebtMax limits the debt of a quota, and that of a client's rates, in bytes. The last input of connections that end
	// may double it.
	DebtMax = 32 << 20
	// renewalTime is how long before the end of its token a connection is read on debt, to find the next token.
	renewalTime = 2 * time.Second
)

// limit is a quota or a rate that has no room for a message.
type limit struct {
	// borrow admits the message unless the limit has that much debt, and reports whether it has done so.
	borrow func(debtMax int64) bool
	// await returns true once it has admitted the message. It may return false earlier, and does so when ctx ends.
	await func(ctx context.Context) (bool, error)
	// needsRoom is the message's method if time alone does not end the wait. A request behind it may end it, such as a
	// consume. A message for another queue would wait for room that it does not need.
	needsRoom *frame.BasicPublish
}

func (s *Server) debtMax() int64 { return cmp.Or(s.o.DebtMax, DebtMax) }

// awaitLimit holds the connection until a limit has admitted a message. The caller holds conn.turn.
func (pub *publishing) awaitLimit(l limit) (onDebt bool, _ error) {
	c, unconfirmed := pub.conn, pub.getsNoAnswers()
	defer c.hold()()
	c.input.behind.Store(true)
	preview := c.in.Preview()
	blocksRequest := func() bool {
		return l.needsRoom != nil && unconfirmed && preview.HasOther(l.needsRoom, c.input.ahead.Bytes())
	}
	for pub.ctx.Err() == nil {
		ending, crowded := c.input.isEnding(), (unconfirmed && c.input.isFull()) || blocksRequest()
		renews, timeout := c.renewal()
		if ending && c.stall.holds() { // it stays stalled until reportOverrun
			c.stall.begin()
		}
		switch {
		case ending && l.borrow(2*c.server.debtMax()):
			return true, nil
		case ending && c.input.endNow():
			wait.Within(pub.ctx.Done(), confirmTimeout)
			continue
		case ending:
			c.abort() // a later ack must not count, because it may be that of the message's cause
			continue
		case (crowded || renews) && l.borrow(c.server.debtMax()):
			return true, nil
		}
		if crowded {
			c.stall.begin()
		}
		ctx, stop := c.input.watch(pub.ctx, timeout, func() bool { return !crowded && blocksRequest() })
		admitted, err := l.await(ctx)
		stop()
		if crowded {
			c.stall.end()
		}
		if admitted || err != nil {
			return false, err
		}
	}
	if unconfirmed && c.ctx.Err() != nil {
		c.stall.begin()
	}
	return false, pub.ctx.Err()
}

// renewal reports whether the connection's token is about to end, and for how long that answer holds at least.
func (c *connection) renewal() (due bool, holds time.Duration) {
	left, ends := c.loggedIn.Load().ExpiresIn()
	if ends && left > renewalTime {
		return false, left - renewalTime
	}
	return ends, time.Hour
}

// getsNoAnswers reports whether the channel has neither confirms nor transactions.
func (pub *publishing) getsNoAnswers() bool { return !pub.transacted && !pub.outstanding.hasConfirms() }

// hasWaited reports whether a limit, the memory budget or a restore has ever kept the connection's messages waiting.
func (c *connection) hasWaited() bool { return c.holds.everHeld() || c.blocked.everSent() }

// outputBroken follows a failed write. The client of a held connection may have exited after its last publish or ack.
// Those then still wait in the socket, so the node reads on.
func (c *connection) outputBroken() {
	half, canCloseOutput := c.socket.(interface{ CloseWrite() error })
	if !canCloseOutput || !c.hasWaited() || c.ctx.Err() != nil {
		c.abort()
		return
	}
	_ = half.CloseWrite() // it fails if the client has gone
	c.setTimer(time.AfterFunc(StopWaitMax, c.abort))
	c.input.markGone()
}

// awaitLastPublishes keeps a node from stopping before it has stored the last messages of a connection that it has
// held, or that has had last input.
func (c *connection) awaitLastPublishes(channels []*channel) {
	if !c.holds.everHeld() && !c.lastInput.begun.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(c.server.ctx, confirmTimeout)
	defer cancel()
	for _, ch := range channels {
		_ = ch.publishing.awaitPublishes(ctx) // the rest get their outcomes later
	}
}
