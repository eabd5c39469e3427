package amqp

import (
	"cmp"
	"sync/atomic"
	"time"

	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/quota"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// The listener admits messages to their quotas, and the queues' leaders then take them. A publisher that gets answers is
// refused at a full quota. Any other is held, because a refusal would lose its message.

// What a node that stops reads of a connection that it has held, beyond its quotas. The messages in the sockets'
// buffers would otherwise be lost.
const (
	liftedBytesMax = 32 << 20
	liftedTimeMax  = 3 * time.Second
	liftedSilence  = 100 * time.Millisecond // without input for so long, the buffers count as empty
)

// connectionQuota is a connection's state as a publisher under quotas.
type connectionQuota struct {
	secondLook  quota.SecondLook // guarded by turn
	wasHeld     atomic.Bool
	lifted      atomic.Bool // the node stops, and holds the connection no longer
	liftedBytes int64       // guarded by turn; what it has published beyond its quotas since then
}

// admitToQuotas charges a routed message to its quotas, or marks the copies that they refuse. An error is an exception.
// The caller holds conn.turn.
func (pub *publishing) admitToQuotas(p *publication) error {
	ledger := pub.conn.server.o.Quotas
	if !ledger.Active() {
		return nil
	}
	// A failed commit would return the transaction's deliveries, and cost each of them an attempt.
	waits := !pub.outstanding.hasConfirms() && (!pub.transacted || pub.conn.hasOpenDeliveries())
	if look := &pub.conn.quota.secondLook; look.Due() && p.checkQuotas(waits) != nil {
		ledger.Refresh(pub.ctx)
		look.Taken()
	}
	if waits {
		if err := pub.awaitQuotas(p); err != nil {
			return err
		}
	}
	for m := range p.quotaMessages(waits) {
		if waits {
			p.charges = append(p.charges, ledger.Charge(m))
		} else if charge, why := ledger.Admit(m); why != nil {
			p.routed.Refuse(m.UID, why)
		} else {
			p.charges = append(p.charges, charge)
		}
	}
	return nil
}

// awaitQuotas holds the connection until all queues of a message have room. It routes the message again meanwhile,
// because a full queue may be unbound or deleted.
func (pub *publishing) awaitQuotas(p *publication) error {
	c, why := pub.conn, p.checkQuotas(true)
	if why == nil || c.quota.takeLifted(p) {
		return nil
	}
	c.quota.wasHeld.Store(true)
	defer c.hold()()
	if !c.input.ahead.full { // otherwise the client has been told, and a write may lose its last messages; see readAhead
		defer c.announceBlocked(why.Detail)()
	}
	defer c.readAhead()()
	defer c.server.o.Quotas.Hold()()
	for began := time.Now(); ; {
		round := c.server.o.Quotas.NextRound()
		if p.checkQuotas(true) == nil || c.quota.takeLifted(p) {
			return nil
		}
		if time.Since(began) > blockedAfter && c.server.holdLog.due() {
			c.server.o.Log.Warn("a publisher over AMQP is held", "who", c.caller().Who.String(), "from", c.remoteAddr(),
				"why", why.Detail, "blocksOwnAcks", c.hasOpenDeliveries())
		}
		if !wait.For(pub.ctx, round) {
			return pub.ctx.Err()
		}
		if err := pub.route(p); err != nil {
			return err
		}
	}
}

// takeLifted reports whether a message may exceed its quotas because the node stops, and counts it if so.
func (q *connectionQuota) takeLifted(p *publication) bool {
	if !q.lifted.Load() || q.liftedBytes >= liftedBytesMax {
		return false
	}
	q.liftedBytes += int64(len(p.body) + len(p.properties))
	return true
}

// liftQuotas ends the connection's holds, because the node stops. It waits until the node has read what they have kept
// back.
func (c *connection) liftQuotas() {
	c.quota.lifted.Store(true)
	for end := time.Now().Add(liftedTimeMax); c.quota.wasHeld.Load() && time.Now().Before(end); {
		received, reading := c.input.received.Load(), c.input.reading.Load()
		if !wait.Sleep(c.ctx, liftedSilence) || (reading && c.input.received.Load() == received) {
			return
		}
	}
}

func (p *publication) releaseCharges() {
	for _, c := range p.charges {
		c.Release()
	}
}

// checkQuotas returns the first refusal of a copy, or nil.
func (p *publication) checkQuotas(waits bool) (why *wire.Error) {
	for m := range p.quotaMessages(waits) {
		why = cmp.Or(why, p.ch.conn.server.o.Quotas.Check(m))
	}
	return why
}

// quotaMessages yields the copies of the message. It yields none if routing has refused the message.
func (p *publication) quotaMessages(waits bool) func(func(quota.Message) bool) {
	return func(yield func(quota.Message) bool) {
		if p.refused != nil {
			return
		}
		cost := quota.Cost(p.routed.HeaderBytes() + int64(len(p.body)))
		for uid, queue := range p.routed.Targets {
			if !yield(quota.Message{UID: uid, Queue: queue, Bytes: cost, From: p, Waits: waits}) {
				return
			}
		}
	}
}

// MayConsume implements quota.Publisher.
func (p *publication) MayConsume(queue string) bool {
	return p.ch.conn.principal().May(access.Consume, queue)
}

// Origin implements quota.Publisher.
//
// Celery's workers and producers share one login, and a worker publishes on connections that consume nothing. Only the
// headers of a task tell the two apart.
func (p *publication) Origin() quota.Origin {
	properties, _ := frame.ParseProperties(p.properties) // routing has parsed them before
	_, isTask := properties.Headers.Get("task")
	parent, hasParent := properties.Headers.Get("parent_id")
	retries, _ := properties.Headers.Get("retries")
	n, _ := retries.Int()
	switch isTask = isTask && hasParent; {
	case p.ch.conn.hasOpenDeliveries(), isTask && (parent.Kind() != frame.KindVoid || n > 0):
		return quota.FromDelivery
	case isTask:
		return quota.FromProducer
	}
	return quota.FromClient
}

// hasOpenDeliveries reports whether the client has a delivery to settle or to commit. The caller holds turn.
func (c *connection) hasOpenDeliveries() bool {
	for _, ch := range c.channels {
		if ch.tags.hasUnacked() || (ch.tx != nil && len(ch.tx.settles) > 0) {
			return true
		}
	}
	return false
}
