package mover

import (
	"context"
	"slices"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire/routing"
)

// A maximum length asks the queue to discard messages. Its dead letters would undo that if they waited for a binding,
// so those that no binding matches are dropped. This node's registry may lack a binding that a client has made before
// the death. The Mover therefore lets the registry catch up, and routes the messages again.

// catchUpPause is how long unroutable messages wait after the registry has failed to catch up.
const catchUpPause = 10 * time.Second

// bindingWait is how long dead letters that have waited for their exchange go on waiting for its bindings. Every client
// creates an exchange before it binds it.
const bindingWait = time.Minute

// lateExchange follows a dead-letter exchange that was absent when a message needed it.
type lateExchange struct {
	absent  bool
	boundBy time.Time // the end of bindingWait
}

// saw records whether the exchange exists now.
func (e *lateExchange) saw(exists bool, now time.Time) {
	if exists && e.absent {
		e.boundBy = now.Add(bindingWait)
	}
	e.absent = !exists
}

// canCatchUp reports whether the registry may be asked to catch up now.
func (m *Mover) canCatchUp(now time.Time) bool {
	return !now.Before(m.dropsFrom)
}

// mayDrop reports whether the queue drops unroutable messages.
func (m *Mover) mayDrop() bool {
	return m.routesDue() || (!keepsAll(m.q.Spec()) && m.q.Spec().Delivery.HasMaxLength())
}

// keepsAll reports whether a queue has asked that no dead letter is dropped.
func keepsAll(spec control.QueueSpec) bool {
	// An old spec records this strategy only in its ignored arguments.
	return spec.Delivery.KeepUnroutable || strings.Contains(spec.IgnoredArguments, "x-dead-letter-strategy=at-least-once")
}

func (p *deadLetterPlanner) isUnroutable(msg *queue.Message, route *deadLetterRoute) bool {
	if !p.drops || !route.unmatched || !p.view.MayDrop(msg.Offset) {
		return false
	}
	if p.m.routesDue() {
		return p.m.dropsDue(msg)
	}
	return !p.m.awaitsBindings(msg)
}

// awaitsBindings reports whether a restore, or the creator of a late exchange, may have yet to make the bindings of a
// message. The queue of a delayed exchange routes nothing before that.
func (m *Mover) awaitsBindings(msg *queue.Message) bool {
	return !m.routesDue() && (m.q.Clock().Now().Before(m.late.boundBy) || m.source.isRestored(msg.Offset))
}

// matchesNothing reports whether the exchange exists, and has no route for a message, not even one that is stopped or
// whose end is absent. A standard exchange of AMQP counts as existing before its first bind creates it.
func (r *deadLetterRouter) matchesNothing(s *control.State, m routing.Message) bool {
	exchange := r.policy.DeadLetterExchange
	if r.stamp.Due {
		return r.m.hasNoRoute(s, exchange, &m)
	}
	e, found := s.Exchange(exchange)
	standard := routing.IsStandardExchange(exchange)
	r.m.late.saw(found || standard, r.m.q.Clock().Now())
	if found {
		return routing.MatchesNothing(control.RoutesOf(s), e.Metadata.UID, &m)
	}
	return standard
}

// dropUnroutable drops those dead messages of a plan for which the current registry has no route either. It returns the
// plan for the other messages.
func (m *Mover) dropUnroutable(ctx context.Context, earlier *deadLetterPlan) (*deadLetterPlan, *moveFailure) {
	if !m.port.CatchUp(ctx) {
		m.dropsFrom = m.q.Clock().Now().Add(catchUpPause)
	}
	plan := m.planDeadLetters()
	if offsets := inBoth(earlier.unawaited, plan.unawaited); len(offsets) > 0 {
		e, f := m.commit(ctx, queue.Command{Kind: queue.EndDead, Move: &queue.MoveRequest{Offsets: offsets}})
		if f != nil {
			return plan, f
		}
		m.q.CountDropped(traffic.RequesterGone, e.Count)
		m.q.Log().Info("dead letters were dropped, because their consumer of direct reply-to has gone", "messages", e.Count)
	}
	offsets := inBoth(earlier.unroutable, plan.unroutable)
	if len(offsets) == 0 {
		return plan, nil
	}
	_, f := m.commit(ctx, queue.Command{Kind: queue.EndDead, Unroutable: true, Move: &queue.MoveRequest{Offsets: offsets}})
	return plan, f
}

// inBoth removes from a the offsets that b lacks.
func inBoth(a, b []uint64) []uint64 {
	return slices.DeleteFunc(a, func(offset uint64) bool { return !slices.Contains(b, offset) })
}
