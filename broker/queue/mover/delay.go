package mover

import (
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// A dead letter that passes a delayed exchange is delayed like a published message. That changes its headers, so the
// stamp of its move says so. A dead letter cannot be refused: with an invalid delay it has none.

// markWays marks the targets that a message reaches through a hash, or only through a delayed exchange that does not
// hold it. If an exchange holds it and has no queue yet, the message waits for that, also if it has another copy.
func (r *deadLetterRouter) markWays(s *control.State, m routing.Message, route *deadLetterRoute) {
	routes := control.RoutesOf(s)
	exchange, exists := routes.Exchange(r.policy.DeadLetterExchange)
	if !exists {
		return
	}
	reached, _ := routes.RouteMessage(nil, exchange, &m) // it has found the targets before
	for _, to := range reached {
		if to.Holds {
			if _, hasQueue := s.DelayQueue(to.Name); !hasQueue {
				route.why = failure(wire.NotOffered, "%s", control.NoDelayQueue(to.Name))
			}
		}
		if !to.Delayed && !to.Hashed {
			continue
		}
		isTarget := func(t deadLetterTarget) bool { return t.Metadata.UID == to.UID }
		if i := slices.IndexFunc(route.targets, isTarget); i >= 0 {
			route.targets[i].behindDelay = to.Delayed && m.AsksDelay == nil && !r.stamp.Due
			route.targets[i].hashed = to.Hashed
		}
	}
}

// begunRoute returns the route of a message that has passed a delayed exchange before that could hold it, or nil. Such
// a message goes on to its other targets directly. The exchange's queue would give each target another copy.
func (r *deadLetterRouter) begunRoute(msg *queue.Message, keys routedBy, m routing.Message, held *deadLetterRoute,
) *deadLetterRoute {
	hasCopy := func(uid uint64) bool { return r.view.HasCopy(uid, msg.Offset) }
	isHeld := func(t deadLetterTarget) bool { return t.Spec.Delays && hasCopy(t.Metadata.UID) }
	if !slices.ContainsFunc(r.view.CopyTargets(), hasCopy) || slices.ContainsFunc(held.targets, isHeld) {
		return nil
	}
	m.AsksDelay = nil
	direct := r.lookUp(keys, m)
	hasPassed := func(t deadLetterTarget) bool { return t.behindDelay && hasCopy(t.Metadata.UID) }
	if !slices.ContainsFunc(direct.targets, hasPassed) {
		return nil
	}
	return direct
}

// isDelayed reports whether a dead message is delayed on its way to a target. A stream gets it at once.
func (m *Mover) isDelayed(msg *queue.Message, t *deadLetterTarget) bool {
	if !t.behindDelay || t.Spec.Stream {
		return false
	}
	past, _ := m.pastOf(msg) // the move of an unreadable message fails
	return past.asksForDelay
}

// delayDeadLetter returns the headers and the delay of a dead letter of a move with queue.MoveStamp.Delays.
func delayDeadLetter(h wire.Headers) (wire.Headers, time.Duration) {
	delay, _ := properties.Delay(h) // isDelayed has found it valid
	if delayed := properties.Delayed(h, delay); deaths.Fits(h, delayed, true) {
		return delayed, delay
	}
	return h, delay
}
