package amqp

import (
	"context"
	"math"
	"time"

	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// The listener admits messages to their quotas, and the queues' leaders then take them. A publisher that gets answers
// is refused at a full quota. Any other waits or borrows, because a refusal would lose its message.

// What a node that stops reads of a connection that it has held, beyond its quotas. The messages in the sockets'
// buffers would otherwise be lost.
const (
	liftedBytesMax = 32 << 20
	liftedTimeMax  = 3 * time.Second
	liftedSilence  = 100 * time.Millisecond // without input for so long, the buffers count as empty
)

// probeInterval is the time between two heartbeats to a stalled connection. The end of its process shows only as a
// failed write, because the client's system still has input for the node.
const probeInterval = time.Second

// connectionQuota is a connection's state as a publisher under quotas. It is guarded by turn.
type connectionQuota struct {
	secondLook  quota.SecondLook
	liftedBytes int64     // what it has published beyond its quotas while the node stops
	probed      time.Time // see probeInterval
}

// expectRoom lets the next publish refresh the ledger before a refusal.
func (q *connectionQuota) expectRoom() { q.secondLook = quota.SecondLook{} }

// waitsForRoom reports whether a full quota holds the channel's publishes. A transaction with deliveries waits too,
// because its failure would cost each of them an attempt. The caller holds conn.turn.
func (pub *publishing) waitsForRoom() bool {
	return !pub.outstanding.hasConfirms() && (!pub.transacted || pub.conn.hasOpenDeliveries())
}

// admitWhole admits all messages of a transaction to their quotas, or none. A retry of the commit would otherwise
// repeat those that fit. It reports false if they have to wait for room one by one.
func (tx *transaction) admitWhole() (admitted bool, _ error) {
	if !tx.conn.server.o.Quotas.Active() || tx.publishing.waitsForRoom() {
		return false, nil
	}
	for _, p := range tx.publishes {
		if _, refusal := p.tryAdmit(); refusal != nil {
			return false, mismatch("no message of the transaction is stored: %s", refusal.Detail)
		}
	}
	return true, nil
}

// admitToQuotas charges a routed message to its quotas, or marks the copies that they refuse. An error is an exception.
// The caller holds conn.turn.
func (pub *publishing) admitToQuotas(p *publication) error {
	if !pub.conn.server.o.Quotas.Active() {
		return nil
	}
	if admitted, why := p.tryAdmit(); !admitted { // otherwise the message's outcome has the refusals
		return pub.awaitQuotas(p, why)
	}
	return nil
}

// tryAdmit is the first call of admit for a message. It takes a second look if a quota has no room.
func (p *publication) tryAdmit() (admitted bool, first *wire.Error) {
	ledger, look, copies := p.ch.conn.server.o.Quotas, &p.ch.conn.quota.secondLook, p.copies()
	if look.Due(ledger, copies...) {
		look.Take(p.ch.ctx, ledger)
	}
	return p.admit(copies, 0)
}

// awaitQuotas holds the connection until a message is admitted. It routes the message again meanwhile, because a full
// queue may be unbound or deleted.
func (pub *publishing) awaitQuotas(p *publication, why *wire.Error) error {
	c, began := pub.conn, time.Now()
	defer c.server.o.Quotas.Hold()()
	unblock := c.announceBlocked(why.Detail)
	borrow := func(debtMax int64) bool {
		if c.takeLifted(p) {
			debtMax = math.MaxInt64
		}
		admitted, _ := p.admit(p.copies(), debtMax)
		return admitted
	}
	await := func(ctx context.Context) (bool, error) {
		if borrow(0) {
			return true, nil
		}
		if time.Since(began) > blockedAfter && c.server.holdLog.due() {
			c.server.o.Log.Warn("a publisher over AMQP is held", "who", c.caller().Who.String(), "from", c.remoteAddr(),
				"why", why.Detail, "blocksOwnAcks", c.hasOpenDeliveries())
		}
		if c.stall.holds() && time.Since(began) > probeInterval && time.Since(c.quota.probed) > probeInterval {
			c.quota.probed = time.Now()
			c.out.sendHeartbeat()
		}
		if !wait.For(ctx, c.server.o.Quotas.NextRound()) {
			return false, nil
		}
		return false, pub.route(p)
	}
	onDebt, err := pub.awaitLimit(limit{needsRoom: p.method, borrow: borrow, await: await})
	if onDebt { // a client that goes on publishing stays blocked
		time.AfterFunc(blockedAfter/2, unblock)
	} else {
		unblock()
	}
	return err
}

// takeLifted reports whether a message may exceed its quotas because the node stops, and counts it if so.
func (c *connection) takeLifted(p *publication) bool {
	q := &c.quota
	if !c.server.lifted.Load() || q.liftedBytes >= liftedBytesMax {
		return false
	}
	q.liftedBytes += int64(len(p.body) + len(p.properties))
	return true
}

// awaitHeldInput waits until a node that stops has read what the connection's holds have kept back.
func (c *connection) awaitHeldInput() {
	for end := time.Now().Add(liftedTimeMax); c.holds.everHeld() && time.Now().Before(end); {
		received, reading := c.input.received.Load(), c.input.reading.Load()
		if !wait.Sleep(c.ctx, liftedSilence) {
			return
		}
		if reading && c.input.received.Load() == received {
			c.stall.clear()
			return
		}
	}
}
