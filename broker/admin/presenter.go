package admin

import (
	"slices"
	"sync"

	"weida/broker/control"
)

// presenter adds live state to the resources of a response.
type presenter struct {
	node Node
	reg  Registry
	led  map[uint64]*view // by uid; nil where there is no other node, or none was asked
	k    *Cluster         // nil likewise
	// alone returns this node's own facts, in a cluster of one node; otherwise it is nil.
	alone func() *Cluster
}

// look collects the nodes' facts for a response. With a nil call it asks no node, so that a mutation's response does
// not wait.
func (h *handler) look(c *call, reg Registry) *presenter {
	s := &presenter{node: h.node, reg: reg}
	if c == nil {
		return s
	}
	if len(reg.Nodes) < 2 {
		s.alone = sync.OnceValue(func() *Cluster { return h.cluster(c, false) })
		return s
	}
	s.k = h.cluster(c, true)
	s.k.Registry = reg
	s.led = make(map[uint64]*view, len(reg.Queues)+1)
	for _, v := range s.k.views() {
		s.led[v.id] = v
	}
	return s
}

func (s *presenter) member(n control.Node) *Member {
	m := Member{Node: n}
	switch {
	case s.k != nil:
		m.Live = s.k.live(n.Number())
	case s.alone != nil:
		m.Live = s.alone().live(n.Number())
	}
	return &m
}

func (s *presenter) queue(q *control.Queue, how answerOf) *Queue {
	out := &Queue{Queue: *q, Status: QueueStatus{Status: q.Status}, Changed: how.changed, DryRun: how.dry}
	if l, ok := s.node.Live(q.Metadata.UID); ok {
		out.Live = &l
	}
	v := s.led[q.Metadata.UID]
	switch {
	case out.Live != nil: // this node leads it
	case v != nil && v.leader != nil:
		out.Live = v.leader.Live
	case v != nil && v.hint != nil:
		out.Status.Leader = s.k.nameOfNode(v.hint.Replication.LeaderNode)
	}
	if out.Live != nil {
		out.Status.Leader = out.Live.Leader
	}
	if v != nil {
		out.Status.Conditions = s.k.withProblems(v, q.Status.Conditions)
		if said, ok := s.k.unseen(v); ok {
			out.Status.Conditions = append(slices.Clone(out.Status.Conditions), said)
		}
	}
	return out
}

func (s *presenter) connector(c *control.Connector) *Connector {
	out := viewConnector(c, answerOf{})
	remote, degraded := c.Spec.Protocol != fileProtocol, c.Status.Phase == control.Degraded
	k := s.k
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
