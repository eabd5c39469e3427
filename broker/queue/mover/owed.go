package mover

import (
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/quota"
	"weida/broker/wire"
)

// A dead message counts against the limits and the quota of its own queue. If it waited like that for the full quota of
// another team that subscribes to the dead-letter exchange, that team could fill them. Once another queue has a
// sufficient copy, the queue therefore owes the message to such a subscriber, and no longer counts it. Beyond
// OwedBytesMax the subscriber misses its copy.
//
// The queue of a delayed exchange owes a message to any target that cannot take it, and without a bound.

// OwedBytesMax bounds the dead letters that a queue owes, with queue.MessageCost for each.
const OwedBytesMax = 64 << 20

// overQuota returns the uids of the targets that a quota blocks which covers neither this queue nor its exchange.
func (p *deadLetterPlanner) overQuota() (uids []uint64) {
	policy := &p.router.policy
	if policy.DeadLetterExchange == "" || p.m.routesDue() {
		return nil
	}
	for uid := range p.m.blocked.byUID {
		f := p.m.blocked.obstacle(uid, p.now)
		if f == nil || f.code != wire.QueueFull {
			continue
		}
		var quotas []control.Quota
		p.m.port.Registry(func(s *control.State) { quotas = s.Quotas() })
		if slices.ContainsFunc(quotas, func(q control.Quota) bool {
			return quota.HasRefused(q.Metadata.Name, f.detail) && !q.Spec.Covers(p.m.q.Name()) &&
				!q.Spec.Covers(policy.DeadLetterExchange)
		}) {
			uids = append(uids, uid)
		}
	}
	return uids
}

// hasRoomToOwe reports whether the queue may owe one more dead letter.
func (p *deadLetterPlanner) hasRoomToOwe(msg *queue.Message) bool {
	return p.owedBytes+msg.Length+queue.MessageCost <= OwedBytesMax
}

// forgoes reports whether a blocked target misses its copy of a message that is safe in another queue.
func (p *deadLetterPlanner) forgoes(msg *queue.Message, t *deadLetterTarget) bool {
	return slices.Contains(p.strangers, t.Metadata.UID) && !p.hasRoomToOwe(msg) && !keepsAll(p.m.q.Spec())
}

// mayOwe reports whether the queue records the targets that a message waits for, which is safe in another queue.
func (p *deadLetterPlanner) mayOwe(msg *queue.Message, targets []uint64) bool {
	isOwn := func(uid uint64) bool { return !slices.Contains(p.strangers, uid) }
	return p.m.routesDue() || (!slices.ContainsFunc(targets, isOwn) && p.hasRoomToOwe(msg))
}

// addOwed puts a message into the plan if that has nothing else to do.
func (p *deadLetterPlanner) addOwed(msg *queue.Message, targets []uint64) {
	plan := &p.plan
	if plan.target == nil && plan.finished == nil && (plan.owed == nil || slices.Equal(targets, plan.owedTo)) {
		plan.owed = append(plan.owed, msg.Offset)
		plan.owedTo = targets
		p.owedBytes += msg.Length + queue.MessageCost
	}
}

// routeOwed returns the route of a message that is owed to some queues. If one of them has ended without its copy, a
// hash may give the message to another.
func (r *deadLetterRouter) routeOwed(msg *queue.Message, uids []uint64) *deadLetterRoute {
	recorded := r.recorded(uids)
	if !slices.ContainsFunc(recorded.ended, func(uid uint64) bool { return !r.view.HasCopy(uid, msg.Offset) }) {
		return recorded
	}
	now := r.routeAnew(msg)
	if now.why != nil && now.why.code != wire.UnknownQueue {
		return now
	}
	route := &deadLetterRoute{owed: true, targets: slices.Clone(recorded.targets)}
	for _, t := range now.targets {
		if t.hashed && !slices.Contains(uids, t.Metadata.UID) {
			route.targets = append(route.targets, t)
		}
	}
	return route
}

// recorded returns the route to some queues, as far as they exist and have a binding.
func (r *deadLetterRouter) recorded(uids []uint64) *deadLetterRoute {
	if slices.Equal(uids, r.lastOwedTo) {
		return r.lastOwed
	}
	route := &deadLetterRoute{owed: true}
	r.m.port.Registry(func(s *control.State) {
		route.why = r.checkPolicy(s)
		if route.why != nil {
			return
		}
		for _, uid := range uids {
			switch q, found := s.QueueOf(uid); {
			case s.Version() < uid: // a uid is the index of the entry that created the queue
				route.why = failure(wire.NotReady, "this node has not learned of the queue with the uid %d yet", uid)
			case found && q.Metadata.DeletionTimestamp == 0 && (q.Spec.Delays || control.RoutesOf(s).LenTo(uid) > 0):
				route.targets = append(route.targets, r.m.strength(s).rate(&q))
			default:
				route.ended = append(route.ended, uid)
			}
		}
	})
	r.lastOwedTo = uids
	r.lastOwed = route
	return route
}

// forgone returns how many copies a finished message lacks because it could not be owed.
func (p *deadLetterPlanner) forgone(msg *queue.Message, route *deadLetterRoute) (n uint64) {
	for i := range route.targets {
		if uid := route.targets[i].Metadata.UID; slices.Contains(p.strangers, uid) && !p.view.HasCopy(uid, msg.Offset) {
			n++
		}
	}
	return n
}
