package amqp

import (
	"math"
	"time"

	"weida/broker/control"
	"weida/broker/rabbit/amqp/credit"
)

// This file tells running consumers that their queue's policy has changed.

// dropsWithoutCredit reports whether a queue may drop a message for which no consumer has credit at its publish.
func dropsWithoutCredit(p *control.DeliveryPolicy) bool {
	return p.HasMaxLength() || p.TTLZero || (p.TTL > 0 && time.Duration(p.TTL) <= urgentTTL)
}

// followPolicies runs until the server has closed.
func (s *Server) followPolicies() {
	seen, complete, changed := uint64(0), true, make(map[uint64]bool)
	findChanges := func(registry *control.State) bool {
		var list []control.Change
		list, complete = registry.Changes(seen, math.MaxInt)
		seen = registry.Version()
		for _, c := range list {
			if c.Queue != nil && c.Queue.Metadata.Generation > 1 && c.Queue.Metadata.DeletionTimestamp == 0 {
				changed[c.UID] = true
			}
		}
		return !complete || len(changed) > 0
	}
	for s.o.Declare.Await(s.ctx, findChanges) {
		for _, c := range s.openConnections() {
			for _, ch := range c.openChannels() {
				for _, sub := range ch.consuming.allSubscriptions() {
					if !complete || changed[sub.uid] {
						ch.consuming.rereadPolicy(sub)
					}
				}
			}
		}
		clear(changed)
	}
}

func (con *consuming) rereadPolicy(s *subscription) {
	var urgent, changed bool
	con.conn.server.o.Declare.Read(func(registry *control.State) {
		q, exists := registry.QueueOf(s.uid)
		urgent = dropsWithoutCredit(&q.Spec.Delivery)
		changed = exists && s.prefetch.urgent.Swap(urgent) != urgent
	})
	if changed {
		con.hasUrgent.CompareAndSwap(false, urgent)
		con.step(credit.Change{Consumer: s.id, Kind: credit.PolicyChanged, Urgent: urgent})
	}
}
