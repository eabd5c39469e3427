package control

import (
	"slices"

	"weida/broker/wire/routing"
)

// A queue is declared before it is bound. It may therefore take a dead-letter exchange from defaults, and then be bound
// to that exchange. Its dead letters would never leave it. Once the exchange leads to the queue, the queue gives up the
// defaults that remove messages. It keeps the route, because a reject without one deletes the message.

const whyRouteReturns = "it removes messages, and their dead letters would return to this queue"

// reviewedTargetsMax is the widest route with a fixed key in which the registry looks for a loop. Stored entries replay
// by it. The mover stops a message that would circle in a wider one.
const reviewedTargetsMax = 1024

// exchangeRoute is the part of a policy that decides where its dead-letter exchange leads.
type exchangeRoute struct {
	exchange, key string
	fixed         bool
}

func (p DeliveryPolicy) exchangeRoute() exchangeRoute {
	key, fixed := p.DeadLetterKey()
	return exchangeRoute{p.DeadLetterExchange, key, fixed}
}

// reachedBy returns a set with the uids of the queues that can get a message of a route.
func (t *exchangeTable) reachedBy(r exchangeRoute) map[uint64]bool {
	e := t.byName[r.exchange]
	if e == nil {
		return nil
	}
	reached := make(map[uint64]bool)
	if r.fixed && e.Spec.Type != ExchangeHeaders && !e.Spec.Type.hashes() {
		targets, _ := t.routes.Route(nil, e.Metadata.UID, r.key) // a route that fails reaches no queue
		if len(targets) > reviewedTargetsMax {
			return reached
		}
		for _, target := range targets {
			reached[target.UID] = true
		}
		return reached
	}
	for pending := []routing.End{e.end()}; len(pending) > 0; pending = pending[1:] {
		end := pending[0]
		if end.Exchange && !reached[end.UID] {
			pending = slices.AppendSeq(pending, t.routes.Next(end.UID))
		}
		reached[end.UID] = true
	}
	return reached
}

// behind returns the queues with a dead-letter exchange from defaults to which some bindings may lead.
func (s *State) behind(bindings []Binding) []*Queue {
	var bound uidSet
	for i := range bindings {
		if bindings[i].Exchange != "" {
			return s.queuesIn(s.index.defaultRoutes)
		}
		q := s.queues[bindings[i].Queue]
		bound.set(q.Metadata.UID, q.hasExchangeFromDefaults())
	}
	return s.queuesIn(bound)
}

// reviewDefaultRoutes stops the removals of the queues to which their own route from defaults leads. It names them in
// res, so that the reconcilers put their specs into effect.
func (s *State) reviewDefaultRoutes(queues []*Queue, res *Result) {
	if s.isTrial {
		return
	}
	var returning []*Queue
	reached := make(map[exchangeRoute]map[uint64]bool)
	for _, q := range queues {
		route := s.declaredQueue(q).Spec.Delivery.exchangeRoute()
		if reached[route] == nil {
			reached[route] = s.exchanges.reachedBy(route)
		}
		if reached[route][q.Metadata.UID] {
			returning = append(returning, q)
		}
	}
	slices.SortFunc(returning, compareUIDs)
	var changed []uint64
	for _, q := range returning {
		s.stripPolicies(q)
		leavesOut := q.Metadata.DeletionTimestamp == 0 && q.leaveOutRemovals()
		s.addPolicies(q)
		if leavesOut {
			q.Metadata.Generation++
			s.history.bumpVersion(q.object())
			changed = append(changed, q.Metadata.UID)
		}
	}
	if changed != nil {
		res.otherQueues = &changed
	}
}

// hasExchangeFromDefaults reports whether the queue has its dead-letter exchange from defaults. q may be nil.
func (q *Queue) hasExchangeFromDefaults() bool {
	return q != nil && q.Status.Defaults != nil && slices.Contains(q.Status.Defaults.Fields, pathDeadLetterExchange)
}

// keepsRoute reports whether the queue has the dead-letter exchange of a policy from defaults already. q may be nil.
func (q *Queue) keepsRoute(p *DeliveryPolicy) bool {
	return q.hasExchangeFromDefaults() && q.Spec.Delivery.exchangeRoute() == p.exchangeRoute()
}

// leaveOutRemovals clears the values that come from defaults and remove messages. It reports whether there were any.
func (q *Queue) leaveOutRemovals() (changed bool) {
	taken := q.Status.Defaults.clone()
	for _, one := range settings {
		paths := one.setIn(&q.Spec)
		if len(paths) == 0 || !one.in(taken.Fields) || !one.removesMessages(&q.Spec.Delivery) {
			continue
		}
		for _, f := range one.fields {
			f.Value(&q.Spec).SetZero()
		}
		taken.Fields = slices.DeleteFunc(taken.Fields, func(path string) bool { return slices.Contains(one.paths, path) })
		taken.LeftOut = append(taken.LeftOut, LeftOutDefault{paths[0], whyRouteReturns})
		changed = true
	}
	q.Status.Defaults = taken
	return changed
}
