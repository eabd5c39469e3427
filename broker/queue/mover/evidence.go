package mover

import (
	"cmp"

	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// This file decides which evidence a move asks for, and whether that lets the source remove its message.

// sourceStrength says how safe the messages of a mover's own queue are.
type sourceStrength struct {
	spec     *control.QueueSpec
	replicas int // those that it has, but no more than its spec asks for
}

func (m *Mover) strength(s *control.State) sourceStrength {
	spec := m.q.Spec()
	source, _ := s.QueueOf(uint64(m.q.ID()))
	replicas := min(spec.Replicas, cmp.Or(len(source.Status.Placement), spec.Replicas))
	return sourceStrength{&spec, replicas}
}

// voters returns the replicas whose majority commits a queue's messages now. They are fewer than its spec asks for
// while it grows, and after a recovery until the cluster has enough nodes again.
func voters(q *control.Queue) int {
	n := lists.Count(q.Status.Placement, func(r control.Replica) bool { return !r.Learner })
	return min(q.Spec.Replicas, cmp.Or(n, q.Spec.Replicas))
}

func majority(replicas int) int { return replicas/2 + 1 }

// rate says what a copy in a queue is worth. The durability of a lasting queue does not matter; see want.
func (s sourceStrength) rate(target *control.Queue) deadLetterTarget {
	if target.Spec.IsExclusive() && routing.IsReplyQueue(target.Metadata.Name) {
		return deadLetterTarget{Queue: *target, sufficient: true, replies: true}
	}
	if s.spec.Delays { // any queue takes a publish
		return deadLetterTarget{Queue: *target, sufficient: true}
	}
	if target.Spec.Delays { // it has as many replicas as any queue has by default
		return deadLetterTarget{Queue: *target, sufficient: true, behindDelay: true}
	}
	optional := target.Spec.IsExclusive() && target.Spec.WeakerThan(*s.spec) != ""
	enough := target.Spec.Replicas >= s.spec.Replicas && majority(voters(target)) >= majority(s.replicas)
	return deadLetterTarget{Queue: *target, sufficient: enough && !optional, optional: optional}
}

func (m *Mover) rate(target *control.Queue) (t deadLetterTarget) {
	m.port.Registry(func(s *control.State) { t = m.strength(s).rate(target) })
	return t
}

// want returns the evidence that a move asks of a target: that of a commit there. A flushed source also
// waits for the flush of a written target.
func (m *Mover) want(target *control.Queue) wire.Want {
	t, replicas, level := m.rate(target), voters(target), engine.PersistenceOf(&target.Spec)
	temporary := t.optional || (m.routesDue() && target.Spec.IsExclusive())
	if !temporary && engine.PersistenceOf(new(m.q.Spec())) == wire.Flushed {
		level = wire.Flushed
	}
	if replicas > 1 {
		return wire.Replicated(uint32(majority(replicas)), level)
	}
	return wire.Stored(level)
}
