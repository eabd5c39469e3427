package control

import "fmt"

// A pool is one group that holds many queues. Its record is a Queue with Spec.IsPool, which is placed, moved and
// recovered as any other. A pooled queue names that record, and has no placement.

const (
	fieldIsPool = "spec.isPool"
	fieldPool   = "spec.pool"
)

// hasGroup reports whether the record has a group of its own.
func (q *Queue) hasGroup() bool { return q.Spec.Pool == "" }

// GroupOf returns a copy of the record whose group holds a queue. That is the queue itself, or its pool.
func (s *State) GroupOf(uid uint64) (Queue, bool) {
	q, found := s.QueueOf(uid)
	if found && !q.hasGroup() {
		return s.Queue(q.Spec.Pool)
	}
	return q, found
}

// admitPoolDeletion keeps a pool while it has queues. old may be nil.
func (s *State) admitPoolDeletion(m *Mutation, old *Queue) *Error {
	if n := len(s.index.pooled.members[m.Name]); m.Verb == Delete && old != nil && n > 0 {
		return &Error{
			Reason: Conflict, Kind: m.Kind, Name: m.Name, Now: old.Metadata.ResourceVersion,
			Message: fmt.Sprintf("the pool still has queues (%d); delete them first", n),
		}
	}
	return nil
}

// admitPooling checks the spec of a pool or of a pooled queue. old may be nil.
func (s *State) admitPooling(m *Mutation, old *Queue) *Error {
	spec := m.Queue.WithDefaults()
	var why string
	switch {
	case old != nil && (old.Spec.Pool != spec.Pool || old.Spec.IsPool != spec.IsPool):
		why = "cannot be changed; create another queue, and move the messages to it"
	case spec.IsPool:
		why = s.poolFlaw(m.Name, &spec, old)
	case spec.Pool != "":
		why = s.joinFlaw(&spec)
	}
	if why == "" {
		return nil
	}
	return invalid(KindQueue, m.Name, fieldPool, "%s %s", fieldPool, why)
}

// poolFlaw returns why a pool cannot have a spec, or "".
func (s *State) poolFlaw(name string, spec *QueueSpec, old *Queue) string {
	ofGroup := QueueSpec{IsPool: true, Replicas: spec.Replicas, Durability: spec.Durability, Placement: spec.Placement}
	switch {
	case !sameQueueSpec(spec, new(ofGroup.WithDefaults())):
		return "has only replicas, a durability and a placement; all else belongs to its queues"
	case len(s.index.pooled.members[name]) > 0 && !sameStrength(spec, &old.Spec):
		return "keeps its replicas and its durability while it has queues"
	}
	return ""
}

// joinFlaw returns why a queue cannot be in its pool, or "".
func (s *State) joinFlaw(spec *QueueSpec) string {
	pool := s.queues[spec.Pool]
	switch {
	case pool == nil || !pool.Spec.IsPool || pool.Metadata.DeletionTimestamp != 0:
		return fmt.Sprintf("%.80q does not exist; create the pool first", spec.Pool)
	case spec.KeepsHistory() || spec.IsExclusive() || spec.Delays:
		return "takes no stream, no queue with a history, no exclusive queue and no queue of a delayed exchange"
	case len(spec.Placement.Nodes) > 0 || spec.Placement.PreferredLeader != "":
		return "decides where its queues are; remove spec.placement"
	case !sameStrength(spec, &pool.Spec):
		return fmt.Sprintf("%.80q has replicas %d and durability %s, and its queues can have no others", spec.Pool,
			pool.Spec.Replicas, pool.Spec.Durability)
	}
	return ""
}

func sameStrength(a, b *QueueSpec) bool {
	return a.Replicas == b.Replicas && a.Durability == b.Durability
}
