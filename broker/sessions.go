package broker

import (
	"context"
	"fmt"

	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/internal/session"
	"weida/broker/wire"
	"weida/raftstore"
)

// newSessionServer connects the server of client streams to the node. Storage must be open.
func (n *Node) newSessionServer() *session.Server {
	o := session.Options{
		Log: n.c.Log, Identity: n.c.Identity, MessageMax: n.c.MessageMax, Queues: sessionQueues{n}, Router: n.router,
		Principal: n.nameOf, Role: n.roleOf, ClusterVersion: n.clusterVersion,
	}
	if !n.c.HurryLargeBodies {
		o.InlineBodies = n.host.InlineBodies
	}
	return session.NewServer(o)
}

// sessionQueues implements session.Queues.
type sessionQueues struct{ n *Node }

func (s sessionQueues) Local(name string) (*engine.Queue, *wire.Error) {
	if q := s.n.lookup(name); q != nil && q.Ready() {
		return q, nil
	}
	detail := "The name was " + quote(name)
	c, ok := s.n.registry.queue(name)
	if !ok {
		return nil, &wire.Error{Code: wire.UnknownQueue, Detail: detail}
	}
	// A client that has seen the queue ready in the registry must find it ready, even before the reconciler runs.
	if q := s.n.serving(c); q != nil && c.Status.ObservedGeneration > 0 && c.Metadata.DeletionTimestamp == 0 {
		q.SetReady()
		return q, nil
	}
	for _, condition := range c.Status.Conditions {
		detail = condition.Message
	}
	return nil, &wire.Error{Code: wire.NotReady, Detail: detail}
}

func (s sessionQueues) Current(name string) (raftstore.GroupID, bool) {
	c, ok := s.n.registry.queue(name)
	return raftstore.GroupID(c.Metadata.UID), ok && c.Metadata.DeletionTimestamp == 0
}

func (s sessionQueues) Opening(name string) <-chan struct{} { return s.n.coming(name) }
func (s sessionQueues) CatchUp(ctx context.Context) bool    { return s.n.learned(ctx) }

// alone is the Router of a node that knows no other.
type alone struct{}

func (alone) Node(raftstore.NodeID) (NodeAddress, bool) { return NodeAddress{}, false }
func (alone) Queue(string) (NodeAddress, bool)          { return NodeAddress{}, false }
func (alone) Member(endpoint.Fingerprint) bool          { return false }

// quote formats a name that a user chose, cut to a readable length.
func quote(name string) string { return fmt.Sprintf("%.80q", name) }
