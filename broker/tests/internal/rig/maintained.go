package rig

import (
	"iter"
	"slices"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/fuzz/testbed/inprocess"
)

// Maintained is a cluster whose queue q allows one attempt, so that any attempt that maintenance costs removes a
// message.
type Maintained struct {
	*HTTP
	Spec control.QueueSpec
}

func NewMaintained(t *testing.T, nodes int, changes ...inprocess.Option) *Maintained {
	t.Helper()
	m := &Maintained{HTTP: NewHTTP(t, nodes, changes...)}
	m.Spec = control.QueueSpec{Replicas: nodes, Delivery: control.DeliveryPolicy{MaxAttempts: 1}}
	m.AwaitNewestVersion()
	m.Apply()
	return m
}

func (m *Maintained) Apply() {
	m.T.Helper()
	m.MakeQueue("q", m.Spec)
	m.Until("the policy is in force", func() bool { return m.Serving("q").Delivery() == m.Spec.Delivery })
}

// Leader returns the index of the node that serves q.
func (m *Maintained) Leader() int {
	q := m.Serving("q")
	return slices.IndexFunc(m.Nodes, func(n *broker.Node) bool { return n != nil && ReplicaOf(n, "q") == q })
}

func (m *Maintained) Follower() int { return (m.Leader() + 1) % len(m.Nodes) }

func (m *Maintained) Transfer() {
	next := m.Follower()
	m.Spec.Placement.PreferredLeader = m.Configs[next].Name
	m.Apply()
	m.Until("the leadership has moved", func() bool { return m.Leader() == next })
}

func (m *Maintained) Counts() queue.Counts { return m.Serving("q").Counts() }

// AwaitAccepted waits until n messages have left the queue, and checks that all were accepted.
func (m *Maintained) AwaitAccepted(n int) {
	m.T.Helper()
	m.Until("the messages have left", func() bool { return m.Counts().Removed() >= uint64(n) })
	if c := m.Counts(); c.Accepted != uint64(n) || c.Removed() != c.Accepted || c.Released+c.TimedOut > 0 {
		m.T.Fatalf("want %d accepted messages and no failed attempt: %+v", n, c)
	}
}

// Take opens a consumer, and returns a function that returns its next delivery.
func (m *Maintained) Take(c *client.Client, o client.ConsumerOptions) (*client.Consumer, func() *client.Delivery) {
	k := m.Consumer(c, "q", o)
	m.T.Cleanup(k.Close)
	next, stop := iter.Pull2(k.Deliveries(m.Ctx))
	m.T.Cleanup(stop)
	return k, func() *client.Delivery {
		m.T.Helper()
		d, err, _ := next()
		if d == nil {
			m.T.Fatalf("the consumer ended: %v", err)
		}
		return d
	}
}
