package control

import (
	"fmt"
	"strings"
	"time"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// A delayed exchange keeps its messages in a queue of its own, which names the exchange as its dead-letter exchange.
// The control leader creates that queue, and lets it expire once it is empty and has no such exchange.
//
// The queue has three replicas once the cluster has three members. It takes no policy and no defaults, lists leave it
// out, and only an admin reaches it by its name. The entry that deletes the exchange deletes the queue too, unless the
// exchange ends with its last binding. A backup copies the queue before its targets, as it does any source of dead
// letters.

const (
	fieldDelays = "spec.delays"
	// delayQueueExpiry is how long an empty delay queue waits for another exchange.
	delayQueueExpiry = Duration(time.Minute)
	// DelayedNameMax limits the name of a delayed exchange, so that its queue has a valid one.
	DelayedNameMax = NameMax - len(routing.DelayQueuePrefix)
)

func delayQueueSpec(exchange string) QueueSpec {
	return QueueSpec{Delays: true, Delivery: DeliveryPolicy{DeadLetterExchange: exchange}}.WithDefaults()
}

// DelayQueue returns the queue of a delayed exchange, if it takes messages.
func (s *State) DelayQueue(exchange string) (Queue, bool) {
	q := s.delayQueue(exchange)
	if q == nil || q.Metadata.DeletionTimestamp != 0 || q.Spec.Lifetime.Expires != 0 {
		return Queue{}, false
	}
	return q.clone(), true
}

// delayQueue returns the queue of an exchange, or nil.
func (s *State) delayQueue(exchange string) *Queue {
	if q := s.queues[routing.DelayQueue(exchange)]; q != nil && q.Spec.Delays {
		return q
	}
	return nil
}

// admitDelays keeps the names of delay queues for those, and keeps their specs as the mover needs them. old may be nil.
func (s *State) admitDelays(m *Mutation, old *Queue) *Error {
	if m.Queue == nil {
		return nil
	}
	exchange, reserved := strings.CutPrefix(m.Name, routing.DelayQueuePrefix)
	// A queue of an earlier release keeps such a name, also when a restore creates it again.
	isUsers := (old != nil && !old.Spec.Delays) || (old == nil && m.Queue.Restoring)
	if !m.Queue.Delays && (isUsers || !reserved || s.ClusterVersion() < feature.DelayQueues) {
		return nil
	}
	spec, want := m.Queue.WithDefaults(), delayQueueSpec(exchange)
	want.Replicas = spec.Replicas
	want.Placement = spec.Placement
	want.Restoring = spec.Restoring
	want.Deduplication = spec.Deduplication
	want.Lifetime.Expires = spec.Lifetime.Expires
	if reserved && sameQueueSpec(&spec, &want) && (old == nil || old.Spec.Delays) {
		return nil
	}
	return invalid(KindQueue, m.Name, fieldDelays, "%s and the names that begin with %q are for the queues of delayed "+
		"exchanges, which the cluster manages; choose another name", fieldDelays, routing.DelayQueuePrefix)
}

// admitDelayed refuses a new delayed exchange whose queue could have no name. A restore may create one, because
// an earlier release has allowed it.
func (s *State) admitDelayed(m *Mutation) *Error {
	if m.Exchange == nil || !m.Exchange.Delayed || len(m.Name) <= DelayedNameMax || m.IgnoreQuotas ||
		s.exchanges.byName[m.Name] != nil || s.ClusterVersion() < feature.DelayQueues {
		return nil
	}
	return invalid(KindExchange, m.Name, "metadata.name", "metadata.name has %d bytes: a delayed exchange may have %d",
		len(m.Name), DelayedNameMax)
}

// deleteDelayQueue deletes the queue of an exchange that a mutation has deleted.
func (s *State) deleteDelayQueue(m *Mutation, res *Result) {
	q := s.delayQueue(m.Name)
	if q != nil && !s.isTrial && s.markDeleted(&Mutation{At: m.At, Drain: new(Duration(0))}, q.object()) {
		res.otherQueues = &[]uint64{q.Metadata.UID}
	}
}

// delayQueues proposes the next change that the queues of the delayed exchanges need.
func (r *LeaderReconciler) delayQueues(s *State) outcome {
	if s.ClusterVersion() < feature.DelayQueues || s.nodes.len() == 0 {
		return outcome{}
	}
	var first *Mutation
	consider := func(m Mutation) {
		if first == nil || m.Name < first.Name {
			first = &m
		}
	}
	replicas := fitReplicas(ReplicasDefault, s.nodes.forNewQueue())
	for uid := range s.index.delayedExchanges {
		name := s.exchanges.get(uid).Metadata.Name
		if len(name) <= DelayedNameMax && s.queues[routing.DelayQueue(name)] == nil {
			spec := delayQueueSpec(name)
			spec.Replicas = replicas
			consider(Mutation{Verb: Create, Name: routing.DelayQueue(name), Queue: &spec})
		}
	}
	for _, q := range s.queuesIn(s.index.delayQueues) {
		if q.Spec.Restoring || q.Metadata.DeletionTimestamp != 0 {
			continue
		}
		if spec := s.wantedDelaySpec(q, replicas); !sameQueueSpec(&spec, &q.Spec) {
			consider(Mutation{Verb: Apply, Name: q.Metadata.Name, Queue: &spec, Expected: new(q.Metadata.ResourceVersion)})
		}
	}
	if first == nil {
		return outcome{}
	}
	first.Kind = KindQueue
	first.At = max(r.now, 1)
	return outcome{command: &Command{Mutation: first}}
}

// wantedDelaySpec gives a delay queue fewer replicas only once the operator has done so with all other queues.
func (s *State) wantedDelaySpec(q *Queue, replicas int) QueueSpec {
	spec := q.clone().Spec
	if replicas > spec.Replicas || (replicas == 1 && spec.Replicas > 1 && !s.queues.hasReplicated()) {
		spec.Replicas = replicas
		spec.Placement = PlacementSpec{}
	}
	spec.Lifetime.Expires = delayQueueExpiry
	if e := s.exchanges.byName[spec.Delivery.DeadLetterExchange]; e != nil && e.Spec.Delayed {
		spec.Lifetime.Expires = 0
		spec.Deduplication = s.deduplicationBehind(e.Metadata.UID, spec.Deduplication)
	}
	return spec
}

// deduplicationBehind returns the highest bounds of the queues that an exchange leads to, or present if there are none.
// The queue of a delayed exchange remembers the idempotency keys in their place.
func (s *State) deduplicationBehind(exchange uint64, present Deduplication) Deduplication {
	var highest Deduplication
	seen := map[uint64]bool{exchange: true}
	for pending := []uint64{exchange}; len(pending) > 0; pending = pending[1:] {
		for next := range s.exchanges.routes.Next(pending[0]) {
			if !next.Exchange {
				d := s.queues[next.Name].Spec.Deduplication.WithDefaults()
				highest = Deduplication{max(highest.Keys, d.Keys), max(highest.Window, d.Window)}
			} else if !seen[next.UID] {
				seen[next.UID] = true
				pending = append(pending, next.UID)
			}
		}
	}
	if highest == (Deduplication{}) || highest == present.WithDefaults() {
		return present
	}
	return highest
}

// hasReplicated reports whether a queue of a user has several replicas.
func (t queueTable) hasReplicated() bool {
	for _, q := range t {
		if q.Spec.Replicas > 1 && !q.Spec.Delays {
			return true
		}
	}
	return false
}

// NoDelayQueue says why a delayed exchange takes no message for which DelayQueue finds no queue.
func NoDelayQueue(exchange string) string {
	return fmt.Sprintf("the delayed exchange %.80q has no queue for its messages yet; see `weida status`", exchange)
}
