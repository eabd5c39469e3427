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
// hold it. A stream then gets the message at once.
func (r *deadLetterRouter) markWays(s *control.State, m routing.Message, targets []deadLetterTarget) {
	routes := control.RoutesOf(s)
	exchange, exists := routes.Exchange(r.policy.DeadLetterExchange)
	if !exists {
		return
	}
	reached, _ := routes.RouteMessage(nil, exchange, &m) // it has found the targets before
	for _, to := range reached {
		if !to.Delayed && !to.Hashed {
			continue
		}
		if i := slices.IndexFunc(targets, func(t deadLetterTarget) bool { return t.Metadata.UID == to.UID }); i >= 0 {
			targets[i].delayed = to.Delayed && !r.m.rules.holds && !targets[i].Spec.Stream
			targets[i].hashed = to.Hashed
		}
	}
}

// isDelayed reports whether a dead message is delayed on its way to a target.
func (m *Mover) isDelayed(msg *queue.Message, t *deadLetterTarget) bool {
	if !t.delayed {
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
