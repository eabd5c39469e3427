package queue

import "slices"

// SubscriptionInfo describes a subscription.
type SubscriptionInfo struct {
	ID       string
	Identity [32]byte // of the client that attached last; zero if its Attach had none
	Session  uint64   // 0 if it is not attached
	Active   bool     // it is attached, and not waiting for another under SingleActiveConsumer
	Stalled  bool     // a delivery timed out, and the consumer has settled nothing since
	Poll     bool     // it is a poll that waits for messages to lease
	Leases   bool     // it holds the leases of its identity
	// LastActivity is the queue time of its last attach, detach, grant or settle, or of a delivery that it had waited
	// for. Activity before the first Tick counts as happening then.
	LastActivity uint64
	Unsettled    uint64
}

// ProducerInfo describes a registered producer.
type ProducerInfo struct {
	ID           string
	Identity     [32]byte
	Slot         uint64
	LastActivity uint64 // the queue time of its last registration or publish, and not before the first Tick
	NextSeq      uint64 // the lowest sequence above all that it has used
	Messages     uint64 // of its own that are present
}

// ListSubscriptions returns the subscriptions in order of creation, and then those that hold leases.
func (s *State) ListSubscriptions() []SubscriptionInfo {
	var list []SubscriptionInfo
	single := s.singleActive()
	for sub := range s.allSubs {
		list = append(list, SubscriptionInfo{
			ID: sub.id, Identity: sub.identity, Session: sub.session, Stalled: sub.stalled, Poll: sub.poll,
			Active: sub.session != 0 && (!s.policy.SingleActiveConsumer || len(list) == single), Leases: sub.leases,
			LastActivity: s.clock.known(sub.active), Unsettled: uint64(sub.open.len),
		})
	}
	return list
}

// ListProducers returns the registered producers in order of registration.
func (s *State) ListProducers() []ProducerInfo {
	var list []ProducerInfo
	s.producers.from(0, func(slot uint64, at **producer) bool {
		if p := *at; !p.retired {
			list = append(list, ProducerInfo{p.id, p.identity, slot, s.clock.known(p.active), p.next(), p.present})
		}
		return true
	})
	return list
}

// ListSubscriptions is State.ListSubscriptions.
func (v *View) ListSubscriptions() []SubscriptionInfo { return v.s.ListSubscriptions() }

// ListProducers is State.ListProducers.
func (v *View) ListProducers() []ProducerInfo { return v.s.ListProducers() }

// Oldest is State.Oldest.
func (v *View) Oldest() (ms uint64, ok bool) { return v.s.Oldest() }

// endSubscriptions deletes subscriptions for an admin. A consumer that is attached and holds nothing is only waiting,
// so it is never idle.
func (s *State) endSubscriptions(c *Command, out []Effect) []Effect {
	at := len(out)
	out = append(out, Effect{Kind: AdminEnded, Session: c.Session})
	byIdleTime := c.Subscription == "" || c.Idle != 0
	for _, sub := range slices.Concat(s.subs, s.leases) {
		switch {
		case c.Subscription != "" && c.Subscription != sub.id:
		case byIdleTime && (sub.session != 0 && sub.open.len == 0 || s.clock.since(sub.active) < c.Idle):
		default:
			out = s.unsubscribe(sub, out)
			out[at].Count++
		}
	}
	return out
}

// endProducers retires producers for an admin, whoever owns them. Each leaves a tombstone.
func (s *State) endProducers(c *Command, out []Effect) []Effect {
	var slots []uint64
	if c.Producer == "" {
		s.producers.from(0, func(slot uint64, at **producer) bool {
			if p := *at; !p.retired && !IsMover(p.id) {
				slots = append(slots, slot)
			}
			return true
		})
	} else if slot, ok := s.slots[c.Producer]; ok {
		slots = append(slots, slot)
	}
	at := len(out)
	out = append(out, Effect{Kind: AdminEnded, Session: c.Session})
	for _, slot := range slots {
		if p, _ := s.producers.get(slot); s.clock.since(p.active) >= c.Idle {
			out = append(out, Effect{Kind: ProducerEnded, Producer: p.id, Slot: slot, Next: p.next()})
			out[at].Count++
			s.tombstones.add(p.id, p.next())
			s.retireSlot(slot)
		}
	}
	return out
}
