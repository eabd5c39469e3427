package control

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// A queue that states no replicas gets as many as the cluster has nodes for. If those are fewer than it wants, the
// registry records the rest in TakenDefaults.WantedReplicas, and raises its spec in the entry that makes room.

// ReplicasDefault is the number of replicas of a new queue that states none, if the cluster has that many nodes.
const ReplicasDefault = 3

// ReplicasUnknown is the TakenDefaults.WantedReplicas of a queue that had one replica before feature.WantedReplicas. It
// may have stated that, so it keeps it.
const ReplicasUnknown = 1

// ResolveReplicas completes the mutation of a queue whose spec states no replicas. A node calls it before it proposes
// the mutation, because a logged 0 means 1. m.WantedReplicas replaces ReplicasDefault, unless it is 0. notice says why
// a new queue gets fewer replicas than the cluster could give it, or is "".
func (s *State) ResolveReplicas(m *Mutation) (notice string) {
	m.Queue = new(*m.Queue)
	if q := s.queues[m.Name]; q != nil {
		m.Queue.Replicas = q.Spec.Replicas
		m.WantedReplicas = 0
		return ""
	}
	if m.Queue.Pool != "" { // it takes those that the pool has when the entry is applied
		m.WantedReplicas = 0
		return ""
	}
	m.Queue.Replicas, m.WantedReplicas, notice = s.newReplicas(m)
	if d := s.defaults.matching(m.Name); d != nil && m.Defaults != nil && m.Defaults.Restored == nil &&
		s.takesDefaults(m.Name, m.Queue) && !slices.Contains(m.Defaults.Keep, pathReplicas) {
		m.WantedReplicas = cmp.Or(d.Spec.valuesFor(m.Queue).Replicas, m.WantedReplicas)
	}
	if m.WantedReplicas <= m.Queue.Replicas || s.ClusterVersion() < feature.WantedReplicas {
		m.WantedReplicas = 0
	}
	return notice
}

// newReplicas returns the replicas that a new queue gets now, and those that it wants.
func (s *State) newReplicas(m *Mutation) (replicas, wanted int, notice string) {
	nodes, pins := s.nodes.forNewQueue(), len(m.Queue.Placement.Nodes)
	const one = "it has one replica, as %s, so it is lost with its node's disk; stating 1 ends this warning"
	switch target := s.queues[m.Queue.Delivery.DeadLetterQueue]; {
	case m.Queue.IsExclusive():
		return 1, 0, ""
	case m.WantedReplicas != 0:
		return fitReplicas(m.WantedReplicas, nodes), m.WantedReplicas, ""
	case pins > 1:
		return max(pins, ReplicasDefault), 0, ""
	case pins == 1 && nodes < ReplicasDefault:
		return 1, ReplicasDefault, ""
	case pins == 1:
		return 1, ReplicasDefault, fmt.Sprintf(one, "it is pinned to one node")
	case nodes >= ReplicasDefault && target.limitsSources() && target.Spec.Replicas == 1:
		return 1, ReplicasDefault, fmt.Sprintf(one, fmt.Sprintf("its dead-letter queue %q has", target.Metadata.Name))
	}
	wanted = ReplicasDefault
	for source := range s.deadLetters[m.Name] { // a dead-letter queue needs as many as they have
		wanted = max(wanted, min(s.queues[source].Spec.Replicas, nodes))
	}
	return fitReplicas(wanted, nodes), wanted, ""
}

// fitReplicas returns how many of the wanted replicas a queue gets on some nodes. A further replica that makes their
// number even would tolerate no further failure.
func fitReplicas(wanted, nodes int) int {
	if wanted <= nodes {
		return wanted
	}
	return max(nodes-1, 0) | 1
}

// limitsSources reports whether the queues that send dead letters to q may have at most its replicas. q may be nil.
func (q *Queue) limitsSources() bool {
	return q != nil && !q.Spec.IsExclusive() && q.Metadata.DeletionTimestamp == 0
}

// placeable counts the nodes that take replicas.
func (t *nodeTable) placeable() (count int) {
	for _, n := range t.byName {
		if n.Metadata.DeletionTimestamp == 0 && (n.Counts() || n.Status.Voter) {
			count++
		}
	}
	return count
}

// forNewQueue is placeable with the nodes that are joining or being replaced, as far as those are a minority.
func (t *nodeTable) forNewQueue() int {
	staying := 0
	for _, n := range t.byName {
		staying += rank(n.Metadata.DeletionTimestamp == 0)
	}
	return max(min(staying, 2*t.placeable()-1), 0)
}

// sizes returns what growQueues compares before and after a command: the nodes, and the replicas of a changed queue.
func (s *State) sizes(c Command) (nodes, replicas int) {
	switch m := c.Mutation; {
	case m != nil && m.Queue != nil && s.queues[m.Name] != nil:
		replicas = s.queues[m.Name].Spec.Replicas
	case m != nil && m.Pool != nil && s.pool(m.Name) != nil:
		replicas = s.pool(m.Name).Spec.Replicas
	}
	return s.nodes.placeable(), replicas
}

// growQueues gives queues the wanted replicas for which an entry has made room. It takes the sizes before the entry.
// A new queue waits for a dead-letter queue that is missing, because a restore may create that with fewer replicas.
func (s *State) growQueues(c Command, nodes, replicas int, res *Result) {
	nodesNow, replicasNow := s.sizes(c)
	everywhere := nodesNow > nodes || (replicas > 0 && replicasNow > replicas) || (res.Changed && s.freesSources(c))
	switch q := res.Queue; {
	case nodesNow < ReplicasDefault:
		return
	case everywhere || !res.Changed || c.Mutation == nil || q == nil:
	case q.Metadata.UID == s.version && q.Spec.Delivery.DeadLetterQueue != "" &&
		s.queues[q.Spec.Delivery.DeadLetterQueue] == nil:
	default:
		queues := s.withSources(q.Metadata.Name)
		if !q.HasGroup() && replicas > 0 { // its former route may have kept the pool from growing
			queues = append(queues, s.pool(q.Spec.Pool))
		}
		everywhere = s.growAll(queues, res) && replicas > 0
	}
	if everywhere {
		s.growAll(s.ordered, res)
	}
}

// freesSources reports whether a command deletes or unbinds a queue that may have kept others at one replica.
func (s *State) freesSources(c Command) bool {
	isSingle := func(name string) bool {
		q := s.queues[name]
		return q != nil && q.Spec.Replicas == 1 && !q.Spec.IsExclusive()
	}
	if m := c.Mutation; m != nil {
		return m.Kind == KindQueue && m.Verb == Delete && isSingle(m.Name)
	}
	return c.Bind != nil && c.Bind.Remove &&
		slices.ContainsFunc(c.Bind.Bindings, func(b Binding) bool { return isSingle(b.Queue) })
}

// growAll reports whether one of the queues has grown.
func (s *State) growAll(queues []*Queue, res *Result) (grown bool) {
	for _, q := range queues {
		if !q.HasGroup() {
			continue
		}
		if replicas := s.replicasWithRoute(q); replicas > q.Spec.Replicas {
			s.grow(q, replicas)
			if q.Spec.IsPool {
				s.alignPooled(q, res)
			}
			res.otherQueues = new(append(*cmp.Or(res.otherQueues, new([]uint64)), q.Metadata.UID))
			grown = true
		}
	}
	return grown
}

// withSources returns a queue, and those that have it in their chain of dead-letter queues, in a fixed order.
func (s *State) withSources(name string) []*Queue {
	list := []*Queue{s.queues[name]}
	for i := 0; i < len(list); i++ {
		for _, source := range s.DeadLetterSources(list[i].Metadata.Name) {
			if source != name { // each queue has one dead-letter queue, so only this one can recur
				list = append(list, s.queues[source])
			}
		}
	}
	return list
}

// replicasAlone returns the replicas that a queue can have now, apart from its dead-letter queue. A queue that is
// being restored keeps the spec that the restore expects, and one that is pinned to a single node stays there.
func (s *State) replicasAlone(q *Queue) int {
	q = cmp.Or(s.pool(q.Spec.Pool), q)
	t := q.Status.Defaults
	if t == nil || t.WantedReplicas <= q.Spec.Replicas || q.Metadata.DeletionTimestamp != 0 || q.Spec.Restoring ||
		q.Spec.Lifetime == LoadingLifetime || len(q.Spec.Placement.Nodes) == 1 {
		return q.Spec.Replicas
	}
	return max(q.Spec.Replicas, fitReplicas(t.WantedReplicas, s.nodes.placeable()))
}

// replicasWithRoute limits replicasAlone to what the queues can have that the dead letters of a queue may reach.
func (s *State) replicasWithRoute(q *Queue) int {
	replicas := s.replicasAlone(q)
	if replicas == q.Spec.Replicas {
		return replicas
	}
	wanted, seen := replicas, map[*Queue]bool{q: true}
	for pending := []*Queue{q}; len(pending) > 0; pending = pending[1:] {
		route := &pending[0].Spec.Delivery
		targets := []*Queue{s.queues[route.DeadLetterQueue], s.pool(pending[0].Spec.Pool)}
		if pending[0].Spec.IsPool { // its queues grow with it
			targets = s.pooledIn(pending[0].PoolName())
		}
		for uid := range s.exchanges.reachedBy(route.exchangeRoute()) {
			targets = append(targets, s.objectOf(uid).queue)
		}
		for _, target := range targets {
			if target.limitsSources() && target.Spec.Replicas < wanted && !seen[target] {
				seen[target] = true
				replicas = min(replicas, s.replicasAlone(target))
				pending = append(pending, target)
			}
		}
	}
	return replicas
}

func (s *State) grow(q *Queue, replicas int) {
	q.Spec.Replicas = replicas
	if declared, differs := s.declared[q.Metadata.UID]; differs {
		declared.Replicas = replicas
		s.declared[q.Metadata.UID] = declared
	}
	if replicas == q.taken().WantedReplicas {
		q.Status.Defaults = q.Status.Defaults.wanting(0)
	}
	q.Metadata.Generation = min(q.Metadata.Generation+1, s.version-q.Metadata.UID+1) // no more than one for each entry
	s.history.bumpVersion(q.object())
}

// wantedAfter returns the TakenDefaults.WantedReplicas that the mutation of a queue leaves. old may be nil.
func (m *Mutation) wantedAfter(old *Queue) int {
	spec := m.Queue.WithDefaults()
	switch {
	case spec.Pool != "":
	case old == nil && m.Defaults != nil && m.Defaults.Restored != nil:
		return m.Defaults.Restored.WantedReplicas
	case old == nil && m.WantedReplicas > spec.Replicas:
		return m.WantedReplicas
	case old != nil && old.Spec.Replicas == spec.Replicas && m.WantedReplicas == 0:
		return old.taken().WantedReplicas
	}
	return 0
}

// StateReplicas makes the mutation of a queue end its wish for more replicas than the spec has. Without that, a
// mutation only writes back the number that it has read.
func (s *State) StateReplicas(m *Mutation) {
	if q := s.queues[m.Name]; q != nil && q.taken().WantedReplicas != 0 {
		m.WantedReplicas = m.Queue.Replicas
	}
}

// wanting returns a copy with other WantedReplicas, or nil if there is nothing to say. t may be nil.
func (t *TakenDefaults) wanting(replicas int) *TakenDefaults {
	c := *cmp.Or(t, new(TakenDefaults))
	c.WantedReplicas = replicas
	return c.clone()
}

// MayLackReplicas reports whether a queue from before feature.WantedReplicas may have one replica only by accident.
func MayLackReplicas(q *Queue) bool {
	isOwn := q.Spec.IsExclusive() || q.Spec.Delays || routing.IsReplyQueue(q.Metadata.Name)
	return q.Spec.Replicas == 1 && !isOwn && q.HasGroup() && len(q.Spec.Placement.Nodes) == 0 &&
		!slices.Contains(q.taken().Fields, pathReplicas)
}

// markUnknownReplicas is part of the entry that raises the cluster to feature.WantedReplicas.
func (s *State) markUnknownReplicas() {
	for _, q := range s.ordered {
		if MayLackReplicas(q) {
			q.Status.Defaults = q.Status.Defaults.wanting(ReplicasUnknown)
			s.history.bumpVersion(q.object())
		}
	}
}

func (m *Mutation) writeWantedReplicas(add func([]byte)) {
	if m.WantedReplicas != 0 {
		add(varint.Append(nil, uint64(m.WantedReplicas)))
	}
}

func (d *decoder) wantedReplicas() int {
	n := int(d.Uint())
	if n == 0 {
		d.Fail("the wanted replicas are 0")
	}
	return n
}

func validateWanted(replicas int, refuse refuseField) *Error {
	if replicas < 0 || replicas == 2 || replicas > ReplicasMax {
		return refuse("wantedReplicas", "%d replicas are wanted, and a queue has 1, or 3 to %d", replicas, ReplicasMax)
	}
	return nil
}
