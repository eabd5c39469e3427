package operations

import (
	"context"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// If several nodes stop together, the AMQP clients of one still need the queues of the others for their last acks.

const (
	// signalSpread is how much later than this node another one may be told to stop.
	signalSpread = time.Second
	// othersStopMax limits a node's stop up to the end of AwaitStoppingNodes. Another node waits that long for its acks
	// and its confirms.
	othersStopMax = amqp.StopWaitMax + 10*time.Second
	othersPoll    = 50 * time.Millisecond
)

var hasAMQPConnections = nodeFunc("hasConnections", func(o *Node, _ context.Context, _ none) (bool, error) {
	return o.Ports.AMQP.Load().HasConnections(), nil
})

// AwaitStoppingNodes waits until the other nodes that stop have closed their AMQP connections. This node has begun to
// stop at a time, and has handed over its leaderships.
func (o *Node) AwaitStoppingNodes(began time.Time, stopping func(raftstore.NodeID) bool) {
	ctx, cancel := context.WithDeadline(context.Background(), began.Add(othersStopMax))
	defer cancel()
	drains := func(n control.Node) bool {
		if !o.reaches(n.Number()) || !stopping(raftstore.NodeID(n.Number())) {
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
		defer cancel()
		has, _ := hasAMQPConnections.on(ctx, o, n.Number(), none{}) // a node that does not answer is not waited for
		return has
	}
	away := func(n control.Node) bool { return !o.reaches(n.Number()) || stopping(raftstore.NodeID(n.Number())) }
	others := o.others()
	for slices.ContainsFunc(others, drains) ||
		(time.Since(began) < signalSpread && o.takesAcksOfOthers(others, slices.ContainsFunc(others, away))) {
		if !wait.Sleep(ctx, othersPoll) {
			return
		}
	}
}

// takesAcksOfOthers reports whether an AMQP consumer of another node holds a message whose ack may need this node.
// weakened says that a replicated queue may lose its majority with it.
func (o *Node) takesAcksOfOthers(others []control.Node, weakened bool) bool {
	holds := func(u engine.Use) bool {
		owner, valid := amqp.ParseOwner(u.Owner)
		return valid && u.Unsettled > 0 && slices.ContainsFunc(others, func(n control.Node) bool {
			return n.Metadata.Name == owner.Node && o.reaches(n.Number())
		})
	}
	return slices.ContainsFunc(o.cluster.Queues.All(), func(q *engine.Queue) bool {
		needed := weakened || q.Leadership().Local != nil
		return needed && q.Counts().Unsettled > 0 && slices.ContainsFunc(q.Subscriptions(), holds)
	})
}
