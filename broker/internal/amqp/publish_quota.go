package amqp

import (
	"cmp"
	"time"

	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/quota"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// The listener admits messages to their quotas, and the queues' leaders then take them. A publisher that gets answers
// is refused at a full quota. Any other is held, because a refusal would lose its message.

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
	liftedBytes int64            // guarded by turn; what it has published beyond its quotas while the node stops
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
		if why := tx.publishing.admitOrRefuse(p); why != nil {
			return false, mismatch("no message of the transaction is stored: %s", why.Detail)
		}
	}
	return true, nil
}

// admitToQuotas charges a routed message to its quotas, or marks the copies that they refuse. An error is an exception.
// The caller holds conn.turn.
func (pub *publishing) admitToQuotas(p *publication) error {
	ledger := pub.conn.server.o.Quotas
	if !ledger.Active() {
		return nil
	}
	if !pub.waitsForRoom() {
		_ = pub.admitOrRefuse(p) // the message's outcome has the refusals
		return nil
	}
	pub.takeSecondLook(p, true)
	if err := pub.awaitQuotas(p); err != nil {
		return err
	}
	for m := range p.quotaMessages(true) {
		p.charges = append(p.charges, ledger.Charge(m))
	}
	return nil
}

// admitOrRefuse charges each copy of a message or marks it as refused. It returns the first refusal.
func (pub *publishing) admitOrRefuse(p *publication) (first *wire.Error) {
	pub.takeSecondLook(p, false)
	for m := range p.quotaMessages(false) {
		charge, why := pub.conn.server.o.Quotas.Admit(m)
		if why != nil {
			p.routed.Refuse(m.UID, why)
		}
		p.charges, first = append(p.charges, charge), cmp.Or(first, why)
	}
	return first
}

// takeSecondLook refreshes the ledger if that would refuse a message, unless the connection has just done so.
func (pub *publishing) takeSecondLook(p *publication, waits bool) {
	if look := &pub.conn.quota.secondLook; look.Due() && p.checkQuotas(waits) != nil {
		pub.conn.server.o.Quotas.Refresh(pub.ctx)
		look.Taken()
	}
}

var errBehindLeftover = &wire.Error{Code: wire.QueueFull, Detail: "Earlier messages of the client wait for a quota"}

// awaitQuotas holds the connection until all queues of a message have room. It routes the message again meanwhile,
// because a full queue may be unbound or deleted.
func (pub *publishing) awaitQuotas(p *publication) error {
	c, why := pub.conn, p.checkQuotas(true)
	if why == nil && p.earlierLeftover() != nil {
		why = errBehindLeftover
	}
	if why == nil || c.takeLifted(p) {
		return nil
	}
	defer c.hold()()
	if !c.input.ahead.full { // otherwise the client has been told, and a write may lose its last messages; see readAhead
		defer c.announceBlocked(why.Detail)()
	}
	defer c.readAhead(c.abort)() // a client that has gone gives up its place, which a worker may need
	defer c.server.o.Quotas.Hold()()
	for began := time.Now(); ; {
		round := c.server.o.Quotas.NextRound()
		if earlier := p.earlierLeftover(); earlier != nil {
			round = earlier
		} else if p.checkQuotas(true) == nil || c.takeLifted(p) {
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
