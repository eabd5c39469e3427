package checker

import (
	"fmt"
	"slices"

	"weida/broker/client"
	machine "weida/broker/queue"
	"weida/broker/wire"
)

// admission checks what a single node may answer: Limit, Errors, and the evidence that one replica can give.
type admission struct {
	*scope
	specs []Spec // every spec that may have been in effect since the last audit
	sends uint64 // all sends so far
	most  uint64 // upper bound on the messages in the queue
	held  uint64 // messages in the queue at the last audit
}

// ticket is the state of an admission just after a send.
type ticket struct{ sends, most uint64 }

func (a *admission) send(m *message) ticket {
	if a.sends++; len(m.places) == 0 || m.missed != nil {
		a.most++
	}
	return ticket{a.sends, a.most}
}

// release records that n messages are known not to be in the queue.
func (a *admission) release(n uint64) { a.most -= min(a.most, n) }

func (a *admission) anySpec(f func(Limits) bool) bool {
	return slices.ContainsFunc(a.specs, func(s Spec) bool { return f(s.Limits) })
}

// limited reports whether the queue may have refused a message whose answer was lost.
func (a *admission) limited() bool { return a.anySpec(func(l Limits) bool { return l != Limits{} }) }

// answer checks the answer to a send of m. deleting means that the queue's deletion was requested.
func (a *admission) answer(m *message, want wire.Want, t ticket, e *Answer, deleting bool) {
	tooLarge := func(l Limits) bool {
		n := uint64(m.Length)
		return l.MessageBytes > 0 && n > l.MessageBytes || l.Bytes > 0 && n+machine.MessageCost > l.Bytes
	}
	refused := e.Outcome == client.Refused
	a.checked(Limit)
	switch {
	case e.Outcome == client.OK && e.Evidence.Level() == "accepted":
	case e.Outcome == client.BelowRequest, e.Outcome == client.OK && (e.Evidence.Level() != "stored" || !e.Committed):
		a.violate(Held, m.shown(), "%v: a single replica answered %s with %v, committed %v", m, e.Outcome, e.Evidence,
			e.Committed)
	case e.Outcome == client.OK:
		if want.Persistence == wire.Flushed && len(a.specs) == 1 && a.specs[0].Durability == "written" {
			a.violate(Held, m.shown(), "%v is confirmed as flushed by a queue with durability written", m)
		}
		if !a.anySpec(func(l Limits) bool { return !tooLarge(l) }) {
			a.violate(Limit, m.shown(), "%v is stored although its %d bytes exceed the limit: %+v", m, m.Length, a.specs)
		}
	case refused && e.Code == wire.QueueFull:
		most := t.most + a.sends - t.sends
		if !a.anySpec(func(l Limits) bool { return l.Bytes > 0 || l.Messages > 0 && most >= l.Messages }) {
			a.violate(Limit, m.shown(), "%v is refused as full by a queue with at most %d messages: %+v", m, most, a.specs)
		}
	case refused && e.Code == wire.TooLarge:
		if !a.anySpec(tooLarge) {
			a.violate(Limit, m.shown(), "%v is refused as too large, but its %d bytes fit: %+v", m, m.Length, a.specs)
		}
	case refused && e.Code == wire.SequenceRetired && m.Producer != "":
	default:
		a.checkCause(e.Code, deleting, m.shown(), fmt.Sprintf("%v ended as %s", m, e.Outcome))
	}
}

// checkCause checks that kills, load or a requested deletion explain an error code.
func (a *admission) checkCause(code wire.Code, deleting bool, shown []mark, what string) {
	a.checked(Errors)
	switch code {
	case wire.ConnectionLost, wire.Superseded, wire.BodyBroken, wire.Overloaded:
	case wire.UnknownQueue, wire.NotReady, wire.QueueClosing, wire.QueueDeleted, wire.UnknownProducer:
		if !deleting {
			a.violate(Errors, shown, "%s: %v, but the deletion of %v was not requested", what, code, a.scope)
		}
	default:
		a.violate(Errors, shown, "%s: %v, which has no cause in this history", what, code)
	}
}

// audit checks that a queue with n messages has not grown beyond its limit.
func (a *admission) audit(n uint64) {
	a.checked(Limit)
	if n > a.held && !a.anySpec(func(l Limits) bool { return l.Messages == 0 || l.Messages >= n }) {
		a.violate(Limit, nil, "%v holds %d messages, more than its limit: %+v", a.scope, n, a.specs)
	}
	a.held, a.most = n, n
}
