package amqp

import (
	"cmp"
	"slices"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// This file decides what a full quota does with each copy of a message. Its functions need conn.turn.

// copies returns the copies of the message. It has none if routing has refused it.
func (p *publication) copies() (list []quota.Message) {
	if p.refused != nil {
		return nil
	}
	cost, waits := quota.Cost(p.routed.HeaderBytes()+int64(len(p.body))), p.ch.waitsForRoom()
	for uid, queue := range p.routed.Targets {
		list = append(list, quota.Message{UID: uid, Queue: queue, Bytes: cost, From: p, Waits: waits})
	}
	return list
}

// admit charges each copy or marks it as refused, and returns the first refusal. If the message has to wait, it does
// neither, and returns the cause. It waits only once a quota has debtMax of debt.
func (p *publication) admit(copies []quota.Message, debtMax int64) (admitted bool, first *wire.Error) {
	s := p.ch.conn.server
	s.admitting.Lock()
	defer s.admitting.Unlock()
	dropping := make(map[uint64]string) // the names of the full quotas that the message does not wait for, by queue
	for i := range copies {
		m := &copies[i]
		full := s.o.Quotas.Check(*m)
		if full == nil {
			continue
		}
		m.DebtMax = p.debtFor(m, full, debtMax)
		switch full = s.o.Quotas.Check(*m); {
		case full == nil, !m.Waits:
		case p.ch.transacted || p.isOwn(full, m.Queue):
			return false, full.Refusal
		default:
			dropping[m.UID] = full.Quota
		}
	}
	for _, m := range copies {
		if m.Waits && dropping[m.UID] == "" { // its other copies may have taken the room just now
			p.charges = append(p.charges, s.o.Quotas.Charge(m))
			continue
		}
		charge, refusal := s.o.Quotas.Admit(m)
		p.charges = append(p.charges, charge)
		if refusal == nil {
			continue
		}
		p.routed.Refuse(m.UID, refusal)
		first = cmp.Or(first, refusal)
		if m.Waits {
			s.overruns.add(overrunOf{quota: dropping[m.UID]})
		}
	}
	return true, first
}

// debtFor returns the debt up to which a full quota takes a copy. A message that waits for that quota has debtMax.
//
// The full quota of another team refuses its copy. Where names and permissions leave the team in doubt, the copy uses
// the debt first. A commit confirms every copy, so a transaction borrows from that quota before it fails or waits. A
// source connector waits for the same reason.
func (p *publication) debtFor(m *quota.Message, full *quota.Shortage, debtMax int64) int64 {
	c := p.ch.conn
	switch {
	case full.ByWorker && c.hasOpenDeliveries(): // the acks that make room follow the message
	case p.isOwn(full, m.Queue):
		return debtMax
	case p.ch.transacted: // a commit confirms every copy, so a refusal would stop the other queues too
	case !m.Waits || (!p.mayUse(m.Queue) && p.leaves(full, anyQueue)): // it is certainly another team's quota
		return 0
	}
	return max(debtMax, c.server.debtMax())
}

// isOwn reports whether the full quota of a queue is that of the publisher's own team. It is if it covers the exchange.
// Otherwise the client needs a permission on the queue. That has to name only queues of the quota, unless the client
// may use none of the message's other queues. A subscriber to a shared exchange can thus stop no publisher.
func (p *publication) isOwn(full *quota.Shortage, queue string) bool {
	if p.method.Exchange == "" || full.Spec.Covers(p.ch.conn.prefix+p.method.Exchange) {
		return true
	}
	may := p.ch.conn.principal().Permissions
	for _, pattern := range slices.Concat(may.Publish, may.Consume, may.Admin) {
		within := pattern == full.Spec.Match || (pattern != "*" && full.Spec.Covers(pattern))
		if within && control.Covers([]string{pattern}, queue) {
			return true
		}
	}
	return p.mayUse(queue) && !p.leaves(full, p.mayUse)
}

// leaves reports whether the message has a queue of some kind that a quota does not cover.
func (p *publication) leaves(full *quota.Shortage, counts func(queue string) bool) bool {
	for queue := range p.routed.Queues {
		if !full.Spec.Covers(queue) && counts(queue) {
			return true
		}
	}
	return false
}

func anyQueue(string) bool { return true }

// mayUse reports whether the publisher has any permission on a queue.
func (p *publication) mayUse(queue string) bool {
	who := p.ch.conn.principal()
	return who.May(access.Publish, queue) || who.May(access.Consume, queue) || who.May(access.Admin, queue)
}

func (p *publication) releaseCharges() {
	for _, c := range p.charges {
		c.Release()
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
