//go:build full

package amqptest

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// startFour returns a cluster from which a node can be removed, and a queue with one message that has one attempt.
func startFour(t *testing.T, options ...inprocess.Option) (r rig, queue string) {
	t.Helper()
	r = start(t, 4, options...)
	return r, r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 1)
}

// beginRemoval removes a node, and waits until its listener takes no more connections.
func (r rig) beginRemoval(node int) {
	r.Change(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: r.Configs[node].Name})
	r.Until("the listener closes", func() bool {
		socket, err := virtual.Dial("tcp", r.addr(node))
		if err == nil {
			r.Check(socket.Close())
		}
		return err != nil
	})
}

func (r rig) awaitRemoval(node int) {
	r.Until("the node is removed", func() bool { return r.Nodes[node].DisplacedBy() != nil })
}

func (r rig) controlLeader() (node int) {
	leads := func(g status.Group) bool { return g.ID == status.ControlID && g.Role == status.RoleLeader }
	r.Until("the control group has a leader", func() bool {
		node = slices.IndexFunc(r.Nodes, func(n *broker.Node) bool { return slices.ContainsFunc(n.Local().Groups, leads) })
		return node >= 0
	})
	return node
}

// longJob is longer than the removal of a node without clients.
const longJob = 6 * time.Second

// A job that runs while its node is removed finishes, and is not delivered again.
func TestRemovedNodeWaitsForAcks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, q := startFour(t)
		ch := r.channel(r.connect(3))
		closed := closure(ch)
		job := r.expect(r.subscribe(ch, q), false, 0)
		r.beginRemoval(3)
		time.Sleep(longJob)
		r.Check(job.Ack(false))
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
		r.awaitCounts(q, 0, 0)
		r.awaitRemoval(3)
	})
}

// The control leader is removed while a job on it waits for a reply in an exclusive queue.
func TestRemovedNodeKeepsExclusiveQueuesUntilTheLastAck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, q := startFour(t)
		node := r.controlLeader()
		ch := r.channel(r.connect(node))
		closed := closure(ch)
		private, err := ch.QueueDeclare("", false, false, true, false, nil)
		r.Check(err)
		replies := r.subscribe(ch, private.Name)
		job := r.expect(r.subscribe(ch, q), false, 0)
		r.beginRemoval(node)
		time.Sleep(longJob)
		other := r.channel(r.connect((node + 1) % 4))
		r.Check(other.Publish("", private.Name, false, false, amqp091.Publishing{Body: []byte("7")}))
		r.expect(replies, false, 7)
		r.Check(job.Ack(false))
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
		r.awaitCounts(q, 0, 0)
		r.awaitRemoval(node)
	})
}

// A client that never acks delays the removal only by amqp.stopWait. Its delivery returns without using an attempt.
func TestRemovedNodeReturnsItsDeliveries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, q := startFour(t, func(c *broker.Config) { c.AMQP.StopWait = longJob })
		ch := r.channel(r.connect(3))
		closed := closure(ch)
		r.expect(r.subscribe(ch, q), false, 0)
		r.beginRemoval(3)
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
		r.expect(r.subscribe(r.channel(r.connect(0)), q), true, 0)
		r.awaitRemoval(3)
	})
}
