package dormant

import (
	"cmp"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/host/memory"
	"weida/raftstore"
)

// This file says when a replica may be dormant. It gets a summary if:
//
//   - its log is flushed and applied, and the planned leader has quiesced (AtRest)
//   - the queue has no consumer, open delivery, dead letter, pause, notice, lifetime or history, and no deadline within
//     a minute (MayClose and Settled)
//   - it has another copy, because a closed log does not open with a damaged entry. That is two other replicas, or else
//     the summary's snapshot of a queue without messages (Replaceable).

const (
	// ReplicasMin is the number of replicas from which a node closes idle ones. Fewer open within a second.
	ReplicasMin = 500
	// TrustFrom is the number of replicas from which a start trusts Tails. The logs of fewer are read within seconds.
	TrustFrom = 10_001
	// CloseAfter is how long a queue has to be unused before its replicas close. On a node with more than OpenMaxOf open
	// replicas it is CrowdedCloseAfter.
	CloseAfter        = 2 * time.Minute
	CrowdedCloseAfter = 2 * time.Second
	// UnrequestedShare divides OpenMaxOf for a replica that no client has used since it was created or opened. A node
	// then has few open ones while all queues are created, changed or caught up.
	UnrequestedShare = 10
	// OpensAhead is how long before a deadline a replica opens. Thousands of queues may be due together.
	OpensAhead = 30 * time.Second

	openMax = 10_000
	// openBytes is the memory of an open replica, with what it needs while it elects and catches up.
	openBytes = 40 << 10
	// stateMax limits Summary.State, which must cost less than an open replica.
	stateMax = 16 << 10
)

// OpenMaxOf returns how many idle replicas a node with a budget keeps open.
func OpenMaxOf(b memory.Budget) int {
	return int(min(b.Part(memory.OpenReplicasDivisor)/openBytes, openMax))
}

// MayClose reports whether a queue's state lets its replica be dormant. Closing must be worth an opening.
func MayClose(i engine.Idleness) bool { return i.Idle && (!i.Timed || i.Until > 2*OpensAhead) }

// Settled reports whether the record of a queue asks nothing of its replicas. A queue that ends when it is unused, or
// that keeps a history, changes with time. A pool closes its idle queues instead.
func Settled(k *control.Queue) bool {
	unfinished := func(r control.Replica) bool { return (!r.Made && !r.Owner) || r.Learner || r.Lost != "" }
	return (k.Status.Phase == control.Ready || k.Status.OnlyLacksReplicas()) && k.Status.Step == "" &&
		k.Metadata.DeletionTimestamp == 0 && k.Status.ObservedGeneration == k.Metadata.Generation &&
		!slices.ContainsFunc(k.Status.Placement, unfinished) && k.Spec.Lifetime == control.Lifetime{} &&
		!k.Spec.KeepsHistory() && !k.Spec.Restoring && !k.Spec.IsPool
}

// Replaceable reports whether a replica may fail to open without a loss. An open replica survives a damaged entry, but
// a closed one does not open. It therefore needs other replicas, or else a state without messages for its summary.
func Replaceable(q *engine.Queue, k *control.Queue) (state []byte, ok bool) {
	if len(k.Status.Placement) >= 3 {
		return nil, true
	}
	if !q.Owned() || q.Counts().Present() > 0 {
		return nil, false
	}
	q.View().Pieces(func(b []byte) bool {
		state = append(state, b...)
		return len(state) <= stateMax
	})
	return state, len(state) <= stateMax
}

// AtRest reports whether a replica has flushed and applied its whole log, and its group is quiescent under the planned
// leader. A leader also knows that all members have that log. Members whose nodes are down do not count.
func AtRest(s *raftstore.Status, k *control.Queue, up func(node uint64) bool) bool {
	m, r := s.Marks, s.Replication
	if s.Inbox > 0 || m.Flushed != m.Written || m.Applied != m.Written {
		return false
	}
	if r == nil {
		return true
	}
	if k.Status.Phase != control.Ready && !slices.ContainsFunc(k.Status.Placement, isDown(up)) {
		return false // the leader has yet to report that they are back
	}
	awaitsLead := func(p control.Replica) bool { return p.Lead && p.Replica != uint64(r.Leader.Replica) && up(p.Number) }
	lags := func(p raftstore.Progress) bool {
		return up(uint64(p.Node)) && (p.Match != m.Written || p.HeardTicks != 0 || p.Disk != 0)
	}
	return r.Quiesced && r.Leader.Node != 0 && r.Recovering == nil && r.Conflict == nil &&
		!slices.ContainsFunc(k.Status.Placement, awaitsLead) && !slices.ContainsFunc(r.Progress, lags)
}

func isDown(up func(node uint64) bool) func(control.Replica) bool {
	return func(p control.Replica) bool { return !up(p.Number) }
}

// ClosesIdle reports whether this node leaves the replicas of idle queues closed.
func (s *Replicas) ClosesIdle() bool {
	replicas := s.o.OpenCount() + s.Set.Len() + s.Unopened()
	return s.o.CloseIdleAfter > 0 || replicas >= cmp.Or(s.o.ReplicasMin, ReplicasMin)
}

func (s *Replicas) openMax() int { return cmp.Or(s.o.OpenMax, OpenMaxOf(s.o.Memory)) }

// CloseAfter returns how long a queue has to be unused now before its replicas close. requested says that a client has
// used it since it was opened.
func (s *Replicas) CloseAfter(requested bool) time.Duration {
	most := s.openMax()
	if !requested {
		most /= UnrequestedShare
	}
	if s.o.OpenCount() > most {
		return CrowdedCloseAfter
	}
	return cmp.Or(s.o.CloseIdleAfter, CloseAfter)
}
