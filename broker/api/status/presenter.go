package status

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/internal/lists"
)

// Presenter adds live state to the resources of one response.
type Presenter struct {
	live    func(uid uint64) (Live, bool)
	cluster *census        // nil unless other nodes were asked
	alone   func() *census // nil unless the cluster has one node
}

// NewPresenter returns a Presenter that knows only the queues which live reports, by uid.
func NewPresenter(live func(uid uint64) (Live, bool)) *Presenter { return &Presenter{live: live} }

// WithCluster adds the facts of all nodes, and returns s.
func (s *Presenter) WithCluster(c *Cluster) *Presenter {
	s.cluster = c.census()
	return s
}

// WithSingleNode adds the facts of a cluster of one node, and returns s. It calls gather only if a resource needs them.
func (s *Presenter) WithSingleNode(gather func() *Cluster) *Presenter {
	s.alone = sync.OnceValue(func() *census { return gather().census() })
	return s
}

// joiningMessages replace the messages of a joining node's conditions, by reason. The registry's are replicated state,
// and so cannot be reworded.
var joiningMessages = map[string]string{
	"NotCome":  "the node was added, and has not contacted the cluster yet",
	"Learning": "the node has contacted the cluster, and is copying the control log",
}

// ShownNode returns a node with the messages that the API shows for its conditions.
func ShownNode(n control.Node) control.Node {
	n.Status.Conditions = slices.Clone(n.Status.Conditions)
	for i, c := range n.Status.Conditions {
		n.Status.Conditions[i].Message = cmp.Or(joiningMessages[c.Reason], c.Message)
	}
	return n
}

// Member returns a node as the API shows it.
func (s *Presenter) Member(n control.Node) *Member {
	m := Member{Node: ShownNode(n)}
	switch {
	case s.cluster != nil:
		m.Live = s.cluster.live(n.Number())
	case s.alone != nil:
		m.Live = s.alone().live(n.Number())
	}
	return &m
}

// Queue returns a queue as the API shows it.
func (s *Presenter) Queue(q *control.Queue) *Queue {
	out := &Queue{Queue: *q, Status: QueueStatus{Status: q.Status}}
	if l, ok := s.live(q.Metadata.UID); ok {
		out.Live = &l
	}
	v := s.cluster.viewOfUID(q.Metadata.UID)
	if v != nil && v.pool != nil {
		out.Status.Placement = v.queue.Status.Placement
	}
	switch {
	case out.Live != nil: // this node leads it
	case v != nil && v.leader != nil:
		out.Live = v.leader.Live
	case v != nil && v.hint != nil:
		out.Status.Leader = s.cluster.nameOfNode(v.hint.Replication.LeaderNode)
	}
	if out.Live != nil {
		out.Status.Leader = out.Live.Leader
	}
	if v != nil {
		v = cmp.Or(v.pool, v)
		if !q.HasGroup() && q.Status.Phase == control.Ready && v.queue.Status.Phase == control.Degraded {
			out.Status.Phase = control.Degraded
		}
		out.Status.Conditions = s.cluster.withProblems(v, q.Status.Conditions)
		if said, ok := s.cluster.unseen(v); ok {
			out.Status.Conditions = append(slices.Clone(out.Status.Conditions), said)
		}
	}
	out.Status.Conditions = withNotices(out.Status.Conditions, out.Live)
	return out
}

// Exchange returns an exchange as the API shows it. queue is that of a delayed exchange, or nil.
func (s *Presenter) Exchange(e *control.Exchange, queue *control.Queue) *Exchange {
	out := &Exchange{Exchange: *e}
	if queue != nil {
		out.Live = s.Queue(queue).Live
	}
	return out
}

// fileProtocol is the protocol of the connectors that use no other broker.
const fileProtocol = "file"

// Connector returns a connector as the API shows it.
func (s *Presenter) Connector(c *control.Connector) *Connector {
	out := &Connector{Connector: *c}
	remote, degraded := c.Spec.Protocol != fileProtocol, c.Status.Phase == control.Degraded
	k := s.cluster
	if s.alone != nil && (remote || degraded) {
		k = s.alone()
	}
	if k == nil {
		return out
	}
	if host := k.hostOf(c); degraded || host != nil && host.Why != "" {
		out.Status.Conditions = k.connectorConditions(c)
	}
	if remote {
		out.Activity = k.activityOf(c)
	}
	return out
}

// NotServed is the type of the condition of a queue or connector that no answering node serves. It is computed on
// reading, and is not in the registry.
const NotServed = "Service"

// unseen returns the NotServed condition of a queue, or false if the queue is served or is not expected to be.
func (c *Cluster) unseen(v *view) (control.Condition, bool) {
	q := v.queue
	if q == nil || q.Status.ObservedGeneration == 0 || q.Metadata.DeletionTimestamp != 0 {
		return control.Condition{}, false
	}
	s := c.state(v)
	reason := ""
	switch s.Health {
	case Unavailable:
		reason = "NotServed"
	case Unknown:
		reason = "OutOfSight"
	default:
		return control.Condition{}, false
	}
	if v.leader != nil && v.leader.Trouble != "" {
		return control.Condition{}, false // Live.Trouble reports it
	}
	return control.Condition{Type: NotServed, Reason: reason, Message: s.Why + "; " + s.Remedy}, true
}

// withProblems returns a queue's stored conditions, and after them what the nodes of its replicas report now.
func (c *Cluster) withProblems(v *view, stored []control.Condition) []control.Condition {
	if len(v.problems) == 0 {
		return stored
	}
	list := slices.Clone(stored)
	if slices.ContainsFunc(v.problems, func(p replicaProblem) bool { return p.divergence != nil }) {
		list = slices.DeleteFunc(list, func(x control.Condition) bool { return x.Reason == ReasonDiverged })
	}
	for _, p := range v.problems {
		node := c.nameOf(p.node)
		x := control.Condition{Type: control.CondGroup}
		switch {
		case p.divergence != nil:
			why, remedy := c.describeDivergence(v, p)
			x.Reason, x.Message = ReasonDiverged, why+"; "+remedy
		case slices.ContainsFunc(stored, func(s control.Condition) bool { return s.Message == p.failure.Message }):
			continue
		default:
			x.Reason, x.Message = p.failure.Reason, fmt.Sprintf("on %s: %s", node, p.failure.Message)
		}
		list = append(list, x)
	}
	return list
}

// connectorConditions returns a connector's conditions with the current text of its error, which the registry takes
// only once.
func (c *Cluster) connectorConditions(k *control.Connector) []control.Condition {
	list := slices.Clone(k.Status.Conditions)
	replace := func(reason, message string) {
		list = slices.DeleteFunc(list, func(x control.Condition) bool { return x.Type == control.CondGroup })
		list = append(list, control.Condition{Type: control.CondGroup, Reason: reason, Message: message})
	}
	for i := range c.Facts {
		for _, f := range c.Facts[i].Failures {
			if f.UID == k.Metadata.UID {
				replace(f.Reason, f.Message)
			}
		}
	}
	if a := c.activityOf(k); a != nil && a.failing() {
		replace(a.Reason, a.Message)
	}
	if f := c.hostOf(k); f != nil && f.Why != "" {
		list = append(list, control.Condition{Type: NotServed, Reason: "OutOfSight", Message: fmt.Sprintf(
			"its node %s does not answer, and a connector pauses while its node is down; start that node, or check "+
				"its network", c.nameOf(f))})
	}
	return list
}

// hostOf returns the facts of the node on which a connector is placed, or nil if there is none or it was not asked.
func (c *Cluster) hostOf(k *control.Connector) *Facts {
	if len(k.Status.Placement) == 0 {
		return nil
	}
	return c.factsOf(k.Status.Placement[0].Number)
}

// activityOf returns what the node on which a connector is placed reports of it, or nil.
func (c *Cluster) activityOf(k *control.Connector) *ConnectorActivity {
	f := c.hostOf(k)
	if f == nil {
		return nil
	}
	return lists.Find(f.Connectors, func(a *ConnectorActivity) bool { return a.UID == k.Metadata.UID })
}
