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

// In the queue of a delayed exchange, a message is dead when it is due, and that exchange is its dead-letter exchange.
// This file has what differs from the move of a dead letter.
//
// A message takes three steps:
//
//  1. The publish stops at the delayed exchange. Its queue gets a scheduled copy, with x-delay negated. The header
//     weida-held keeps the message's own time to live and due time, and its queues if none of them is lasting.
//  2. The message dies when it is due. It is never ready, and the order of deaths is that of the due times.
//  3. The mover routes it by the bindings of that moment, and adds no header of a dead letter.
//
// A copy in an exclusive or weaker target replaces the original, as the answer to a publish would. A full or silent
// target is owed its copy (owed.go), so a subscriber that restarts meanwhile does not get the message again.
// docs/routing.md says when a message without a route waits.

// ExchangeWait is how long due messages wait for the next exchange of the name of an auto-delete one that has ended.
const ExchangeWait = 5 * time.Minute

// dueRouting is the state of a Mover of due messages.
type dueRouting struct {
	exchange      uint64    // the uid that the exchange had at the last message without a route; 0 if it was absent
	exchangeSince time.Time // of the first such message since that uid has changed; or zero
	restingSince  time.Time // when the last step has found nothing to do; or zero
}

// routesDue reports whether the queue is that of a delayed exchange.
func (m *Mover) routesDue() bool { return m.q.Spec().Delays }

// Rest returns how much of the wait after the last Step has to pass although there is new work. A message that becomes
// due does not wait for the next attempt at another target.
func (m *Mover) Rest(wait time.Duration) time.Duration {
	if m.due.restingSince.IsZero() {
		return wait
	}
	return min(wait, time.Millisecond+time.Duration(m.passed)*waitPerPassed)
}

// endRest counts the time for which a Mover of due messages has had nothing to do.
func (m *Mover) endRest() {
	if m.due.restingSince.IsZero() {
		return
	}
	rested := m.q.Clock().Now().Sub(m.due.restingSince)
	m.due.restingSince = time.Time{}
	m.blocked.countIdle(rested)
	m.retryUnfit(rested)
}

// keepsOrigin reports whether a due message was a dead letter before its delay. Its target then trusts its origin.
func (m *Mover) keepsOrigin(msg *queue.Message) bool {
	if !m.routesDue() {
		return false
	}
	past, _ := m.pastOf(msg) // the move of an unreadable message fails
	return past.trusted
}

// readableDue is readable for a due message.
func (r *deadLetterRouter) readableDue(h wire.Headers, past *messagePast) routing.Message {
	if died := deaths.Of(h); past.trusted && len(died) > 0 {
		return properties.DeadLetter(h, died, routing.PrefixIn(r.policy.DeadLetterExchange, ""))
	}
	table := &properties.Table{Headers: h}
	return routing.Message{Header: table.Lookup, HeaderType: table.Type, HeaderBytes: table.Bytes()}
}

// dropsDue reports whether a due message ends if it has no route. That of an AMQP publisher does if it had a route only
// to temporary queues at its publish, and those have ended. A dead letter does if it would in the queue in which it has
// died.
func (m *Mover) dropsDue(msg *queue.Message) (drops bool) {
	past, _ := m.pastOf(msg) // an unreadable message stays
	if !past.mayEnd() {
		return false
	}
	m.port.Registry(func(s *control.State) {
		if past.temporary {
			drops = !slices.ContainsFunc(past.endsWith, func(uid uint64) bool { return s.QueueVersion(uid) != 0 })
		} else {
			origin, _ := s.Queue(past.droppedBy)
			drops = !keepsAll(origin.Spec)
		}
	})
	return drops
}

// hasNoRoute reports whether a due message that reaches no queue is left to dropsDue. One that a stopped route matches
// waits. So does one that a successor of its auto-delete exchange may yet get a binding for.
func (m *Mover) hasNoRoute(s *control.State, exchange string, msg *routing.Message) bool {
	e, found := s.Exchange(exchange)
	now := m.q.Clock().Now()
	if m.due.exchangeSince.IsZero() || m.due.exchange != e.Metadata.UID {
		m.due.exchange = e.Metadata.UID
		m.due.exchangeSince = now
	}
	isSuccessor := e.Metadata.UID > uint64(m.q.ID()) // a uid is the index of the entry that created the resource
	awaitsBindings := !found || (e.Spec.AutoDelete && (isSuccessor || e.Status.Bindings == 0))
	if awaitsBindings && now.Sub(m.due.exchangeSince) < ExchangeWait {
		return false
	}
	return !found || !control.RoutesOf(s).WouldRoute(e.Metadata.UID, msg)
}
