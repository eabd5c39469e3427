package control

import (
	"maps"
	"slices"
)

// index finds the queues and exchanges that a rule concerns, so that no rule has to read them all. It is derived, and
// is brought up to date at the end of each entry. The zero value is empty.
type index struct {
	delayQueues      uidSet
	pools            uidSet // the records of pools
	temporary        uidSet // queues with a lifetime
	moving           uidSet // queues whose step is not Steady
	defaultRoutes    uidSet // queues that have their dead-letter exchange from defaults
	delayedExchanges uidSet

	exclusive           uidGroups // queues, by the name of their node
	deadLetterExchanges uidGroups // queues, by the name of that exchange
	setters             uidGroups // queues, by Status.SetBy
	pooled              uidGroups // queues, by the name of their pool
	alternates          uidGroups // exchanges, by the name of their alternate exchange
}

type uidSet map[uint64]struct{}

func (set *uidSet) set(uid uint64, member bool) {
	if member {
		insert(set, uid, struct{}{})
	} else {
		delete(*set, uid)
	}
}

func (set uidSet) sorted() []uint64 { return slices.Sorted(maps.Keys(set)) }

// uidGroups puts each uid into at most one named group.
type uidGroups struct {
	groupOf map[uint64]string
	members map[string]uidSet
}

// set moves a uid to a group. "" is none.
func (g *uidGroups) set(uid uint64, group string) {
	old := g.groupOf[uid]
	if old == group {
		return
	}
	delete(g.groupOf, uid)
	delete(g.members[old], uid)
	if len(g.members[old]) == 0 {
		delete(g.members, old)
	}
	if group != "" {
		members := g.members[group]
		members.set(uid, true)
		insert(&g.members, group, members)
		insert(&g.groupOf, uid, group)
	}
}

// endEntry indexes what an entry has changed, and adds that to the history.
func (s *State) endEntry() {
	for i := range s.history.fresh {
		if c := &s.history.fresh[i]; c.Kind == KindQueue || c.Kind == KindPool || c.Kind == KindExchange {
			s.reindex(c.UID)
		} else if c.Kind == KindQuota {
			s.usage.follow(s.quotas)
		}
	}
	for _, uid := range s.exchanges.rebound {
		s.reindex(uid)
	}
	s.exchanges.rebound = nil
	s.history.end()
}

// reindexAll indexes a registry that has been decoded or converted.
func (s *State) reindexAll() {
	s.usage.follow(s.quotas)
	for _, q := range s.ordered {
		s.reindex(q.Metadata.UID)
	}
	for _, e := range s.exchanges.byName {
		s.reindex(e.Metadata.UID)
	}
}

// reindex indexes the queue or exchange with a uid. It may be gone.
func (s *State) reindex(uid uint64) {
	q, e, x := s.findUID(KindQueue, uid).queue, s.exchanges.get(uid), &s.index
	s.usage.set(uid, s.shareOf(q, e))
	if q == nil {
		q = new(Queue)
	}
	if e == nil {
		e = new(Exchange)
	}
	x.delayQueues.set(uid, q.Spec.Delays)
	x.pools.set(uid, q.Spec.IsPool)
	x.temporary.set(uid, q.Spec.Lifetime != Lifetime{})
	x.moving.set(uid, q.Status.Step != Steady)
	x.defaultRoutes.set(uid, q.hasExchangeFromDefaults())
	x.delayedExchanges.set(uid, e.Spec.Delayed)
	x.exclusive.set(uid, q.Spec.Lifetime.Exclusive.Node)
	x.deadLetterExchanges.set(uid, q.Spec.Delivery.DeadLetterExchange)
	x.setters.set(uid, q.Status.SetBy)
	x.pooled.set(uid, q.Spec.Pool)
	x.alternates.set(uid, e.Spec.AlternateExchange)
}

// queuesIn returns the queues of an index, in no order.
func (s *State) queuesIn(set uidSet) []*Queue {
	list := make([]*Queue, 0, len(set))
	for uid := range set {
		list = append(list, s.objectOf(uid).queue)
	}
	return list
}

// ExclusiveQueues returns copies of the exclusive queues that match, in order of name. matches must not change or keep
// a queue.
func (s *State) ExclusiveQueues(matches func(*Queue) bool) []Queue {
	var found []*Queue
	for _, set := range s.index.exclusive.members {
		found = append(found, s.queuesIn(set)...)
	}
	return copiesByName(slices.DeleteFunc(found, func(q *Queue) bool { return !matches(q) }))
}

// DeadLetterExchanges returns the names that queues have as their dead-letter exchange, in order.
func (s *State) DeadLetterExchanges() []string {
	return slices.Sorted(maps.Keys(s.index.deadLetterExchanges.members))
}

// QueuesWithDeadLetterExchange returns copies of the queues whose dead-letter exchange has a name, in order of name.
// It leaves out the queue of a delayed exchange.
func (s *State) QueuesWithDeadLetterExchange(name string) []Queue {
	found := s.queuesIn(s.index.deadLetterExchanges.members[name])
	return copiesByName(slices.DeleteFunc(found, func(q *Queue) bool { return q.Spec.Delays }))
}

// ExchangesWithAlternate returns copies of the exchanges whose alternate exchange has a name, in order of name.
func (s *State) ExchangesWithAlternate(name string) []Exchange {
	found := make(map[string]*Exchange)
	for uid := range s.index.alternates.members[name] {
		e := s.exchanges.get(uid)
		found[e.Metadata.Name] = e
	}
	return inOrder(found)
}
