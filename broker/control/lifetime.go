package control

import (
	"cmp"
	"fmt"
	"time"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

const (
	// AutoDeleteAfter is how long a queue with Lifetime.AutoDelete may be without a consumer.
	AutoDeleteAfter = 5 * time.Second
	// ExclusiveAbsence is how long the node of an exclusive queue may be unreachable. A silent node counts as such
	// after three or four seconds. The queue therefore outlasts a pause of ten seconds, and ends within fifteen.
	ExclusiveAbsence = 10 * time.Second
)

// Lifetime says when a queue is deleted without a request, together with its messages. The zero value is never. Any
// other value needs MaintenanceVersion.
type Lifetime struct {
	// AutoDelete deletes a queue that has had a consumer, once it has been unused for AutoDeleteAfter.
	AutoDelete bool `json:"autoDelete,omitzero"`
	// Expires deletes a queue once it has been unused for this long; 0 is never.
	Expires Duration `json:"expires,omitzero"`
	// Exclusive ties the queue to a connection. It cannot be changed.
	Exclusive Exclusive `json:"exclusive,omitzero"`
}

// Exclusive names the connection that owns a queue. The queue has one written replica, on the connection's node. It is
// deleted when that node has restarted, has been unreachable for ExclusiveAbsence, or leaves the cluster.
type Exclusive struct {
	Node        string `json:"node"`        // its name
	Incarnation uint64 `json:"incarnation"` // the start of the node, as in NodeStatus
	Connection  uint64 `json:"connection"`  // a number that the node has given the connection
}

// IsExclusive reports whether the queue belongs to one connection.
func (s QueueSpec) IsExclusive() bool { return s.Lifetime.Exclusive != Exclusive{} }

// validateLifetime returns an error for the first field of a spec with defaults that its lifetime does not allow.
func (s *QueueSpec) validateLifetime(refuse func(string, string, ...any) *Error) *Error {
	if why := timeFlaw(s.Lifetime.Expires); why != "" {
		return refuse("spec.lifetime.expires", "%s", why)
	}
	switch why := flaw(s.Lifetime.Exclusive.Node, 1, memberMax); {
	case !s.IsExclusive():
	case why != "":
		return refuse("spec.lifetime.exclusive.node", "%s", why)
	case s.Replicas != 1:
		return refuse("spec.replicas", "%d: an exclusive queue has 1", s.Replicas)
	case s.Durability != Written:
		return refuse("spec.durability", "%q: an exclusive queue ends with its node's process, so it is %s", s.Durability,
			Written)
	case len(s.Placement.Nodes) > 0 || s.Placement.PreferredLeader != "":
		return refuse("spec.placement", "must be empty: an exclusive queue is on spec.lifetime.exclusive.node")
	}
	return nil
}

// admitExclusive refuses a change of a queue's owner, and an owner on a node that cannot have it. old may be nil.
func (t *nodeTable) admitExclusive(m *Mutation, old *Queue) *Error {
	const field = "spec.lifetime.exclusive"
	owner := m.Queue.Lifetime.Exclusive
	switch {
	case old != nil && old.Spec.Lifetime.Exclusive != owner:
		return invalid(KindQueue, m.Name, field, "%s cannot be added, changed or removed; delete the queue first", field)
	case old != nil || !m.Queue.IsExclusive():
	case t.byName[owner.Node] == nil:
		return invalid(KindQueue, m.Name, field+".node", "%s.node names %q, and the nodes are %s", field, owner.Node,
			t.names())
	case t.byName[owner.Node].Metadata.DeletionTimestamp != 0:
		return &Error{Reason: Unsafe, Kind: KindQueue, Name: m.Name, Message: fmt.Sprintf("the node %q is being removed "+
			"and takes no exclusive queue; connect to another node", owner.Node)}
	}
	return nil
}

// endOfExclusive returns why an exclusive queue must be deleted, or "". Until then it returns the milliseconds
// after which to check again, or 0.
func (r *LeaderReconciler) endOfExclusive(t *task, q *Queue, s *State) (why string, left int64) {
	owner := q.Spec.Lifetime.Exclusive
	n := s.nodes.byName[owner.Node]
	switch {
	case n == nil || n.Metadata.DeletionTimestamp != 0 && s.LoadOf(n.Number()).drained():
		if n != nil && r.awaitsClients(n.Number()) {
			return "", r.o.Poll // a handler may be waiting for a reply in the queue
		}
		return "its node leaves the cluster", 0
	case n.Status.Incarnation > owner.Incarnation || s.nodes.dataLoss(&q.Status) != nil:
		return "its node has restarted", 0
	case r.rt.Reachable(n.Number()):
		t.since = 0
		return "", 0
	}
	t.since = cmp.Or(t.since, r.now)
	if left := t.since + ExclusiveAbsence.Milliseconds() - r.now; left > 0 {
		return "", left
	}
	return fmt.Sprintf("its node has been unreachable for %v", ExclusiveAbsence), 0
}

// exclusive places an exclusive queue once, and deletes it when its connection cannot exist any more.
func (r *LeaderReconciler) exclusive(t *task, q *Queue, s *State) outcome {
	why, left := r.endOfExclusive(t, q, s)
	if why != "" {
		return outcome{command: &Command{Mutation: new(ExpireQueue(q, max(r.now, 1)))}, why: why}
	}
	if len(q.Status.Placement) > 0 {
		return outcome{wait: left}
	}
	want, unmet := s.planner(anywhere).wanted(q)
	if unmet != nil {
		return outcome{wait: left, status: q.Status.with(Pending, *unmet)}
	}
	return outcome{wait: left, command: placing(q, want)}
}

// wakeExclusive schedules the exclusive queues of a node.
func (r *LeaderReconciler) wakeExclusive(n *Node, s *State) {
	for _, uid := range s.index.exclusive.members[n.Metadata.Name].sorted() {
		r.Wake(uid)
	}
}

// ExpireQueue returns the mutation that deletes a queue whose lifetime is over, without a drain. It is refused if the
// queue has changed since. at is in milliseconds since 1970.
func ExpireQueue(q *Queue, at int64) Mutation {
	return Mutation{
		Verb: Delete, Kind: KindQueue, Name: q.Metadata.Name, Expected: new(q.Metadata.ResourceVersion),
		Drain: new(Duration(0)), At: at,
	}
}

func appendLifetime(b []byte, l Lifetime) []byte {
	b = varint.Append(varint.AppendBool(b, l.AutoDelete), uint64(l.Expires))
	return varint.Append(appendText(b, l.Exclusive.Node), l.Exclusive.Incarnation, l.Exclusive.Connection)
}

func (d *decoder) lifetime() Lifetime {
	return Lifetime{d.Bool(), Duration(d.Uint()), Exclusive{d.text(), d.Uint(), d.Uint()}}
}

// TemporaryQueuesPercent is the share that queues with a lifetime get of the places that the other queues leave.
const TemporaryQueuesPercent = 90

// admitTemporary refuses a new queue with a lifetime if it would take one of the last places.
func (s *State) admitTemporary(m *Mutation) *Error {
	limit, temporary := s.limits().Queues, len(s.index.temporary)
	if m.Queue == nil || m.Queue.Lifetime == (Lifetime{}) || 100*len(s.queues) < limit*TemporaryQueuesPercent ||
		s.ClusterVersion() < feature.TemporaryQueuesLimit {
		return nil
	}
	if places := limit - (len(s.queues) - temporary); 100*temporary < places*TemporaryQueuesPercent {
		return nil
	}
	return &Error{Reason: TooMany, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf("the cluster has %d temporary "+
		"queues, and keeps its last places for lasting ones; delete some first", temporary)}
}
