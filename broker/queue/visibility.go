package queue

// Subscriptions counts the subscriptions, attached or not, and the identities that hold leases.
func (s *State) Subscriptions() int { return len(s.subs.list) + len(s.subs.leases) }

// Attachments yields each subscription, in order of creation, with its attached session or 0. It leaves out those that
// hold leases.
func (s *State) Attachments(yield func(subscription string, session uint64)) {
	for _, sub := range s.subs.list {
		yield(sub.id, sub.session)
	}
}

// SubscriptionInfo describes a subscription.
type SubscriptionInfo struct {
	ID       string
	Identity [32]byte // of the client that attached last; zero if its Attach had none
	Session  uint64   // 0 if it is not attached
	Owner    string   // see Command.Owner
	Active   bool     // it is attached, and not waiting for another under SingleActiveConsumer
	Stalled  bool     // a delivery timed out, and the consumer has settled nothing since
	Poll     bool     // it is a poll that waits for messages to lease
	Leases   bool     // it holds the leases of its identity
	// LastActivity is the queue time of its last attach, detach, grant or settle, or of a delivery that it had waited
	// for. Activity before the first Tick counts as happening then.
	LastActivity uint64
	Unsettled    uint64
}

// ListSubscriptions returns the subscriptions in order of creation, and then those that hold leases.
func (s *State) ListSubscriptions() []SubscriptionInfo {
	var list []SubscriptionInfo
	single := s.subs.singleActive()
	for sub := range s.subs.all {
		list = append(list, SubscriptionInfo{
			ID: sub.id, Identity: sub.identity, Session: sub.session, Stalled: sub.stalled, Poll: sub.poll,
			Active: sub.session != 0 && (!s.policy.SingleActiveConsumer || len(list) == single), Leases: sub.leases,
			LastActivity: s.clock.known(sub.active), Unsettled: uint64(sub.open.len), Owner: sub.owner,
		})
	}
	return list
}

// ListSubscriptions is State.ListSubscriptions.
func (v *View) ListSubscriptions() []SubscriptionInfo { return v.s.ListSubscriptions() }

// Producers counts the producers with an id that are registered.
func (s *State) Producers() int { return len(s.producers.slots) }

// ProducerIn returns the id of the producer in a slot, or "" if the slot is free.
func (s *State) ProducerIn(slot uint64) string {
	if p, ok := s.producers.bySlot.get(slot); ok {
		return p.id
	}
	return ""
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

// ListProducers returns the registered producers in order of registration.
func (s *State) ListProducers() []ProducerInfo {
	var list []ProducerInfo
	s.producers.bySlot.from(0, func(slot uint64, at **producer) bool {
		if p := *at; !p.retired {
			list = append(list, ProducerInfo{p.id, p.identity, slot, s.clock.known(p.active), p.next(), p.present})
		}
		return true
	})
	return list
}

// ListProducers is State.ListProducers.
func (v *View) ListProducers() []ProducerInfo { return v.s.ListProducers() }

// Low returns the lowest sequence of a producer that the queue has not forgotten, or 0 for an unknown id.
func (s *State) Low(id string) uint64 {
	if _, p := s.producers.find(id); p != nil {
		return p.low
	}
	return 0
}

// Sequences returns a producer's lowest sequence that is neither stored nor forgotten, and the sequence after its
// highest one. They differ if a message was stored after an earlier one was refused. Both are 1 for an unknown id,
// unless it has a tombstone.
func (s *State) Sequences(id string) (missing, next uint64) {
	_, p := s.producers.find(id)
	if p == nil {
		next = s.producers.tombstones.next(id)
		return next, next
	}
	missing = p.low
	for _, o := range p.known {
		if o.seq != missing {
			break
		}
		missing += o.count
	}
	return missing, p.next()
}

// CheckClaim returns Fenced or UnknownProducer if a Claim would be refused for that reason, and otherwise 0. Only a
// Claim that resumes can be refused so.
func (s *State) CheckClaim(c Command) Reason { return s.producers.checkClaim(&c) }

// Vacant reports whether a registered id has stored nothing since it was deleted or retired. Any identity may take such
// an id, so that a late retry by its former owner does not take it back.
func (s *State) Vacant(id string) bool {
	_, p := s.producers.find(id)
	return p != nil && s.producers.vacant(p)
}

// Consumers counts the attached subscriptions, apart from pulls and cancelled ones.
func (s *State) Consumers() int { return s.subs.consumers }
