package listeners

import (
	"context"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/nodecall"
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

var hasAMQPConnections = nodecall.Declare(&calls, "hasConnections",
	func(p *Peers, _ context.Context, _ nodecall.None) (bool, error) {
		return p.own().HasConnections(), nil
	})

// AwaitStoppingNodes waits until the other nodes that stop have closed their AMQP connections. This node has begun to
// stop at a time, and has handed over its leaderships.
func (p *Peers) AwaitStoppingNodes(began time.Time, stopping func(raftstore.NodeID) bool) {
	ctx, cancel := context.WithDeadline(context.Background(), began.Add(othersStopMax))
	defer cancel()
	drains := func(n control.Node) bool {
		if !p.members.Reaches(n.Number()) || !stopping(raftstore.NodeID(n.Number())) {
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
		defer cancel()
		// A node that does not answer is not waited for.
		has, _ := hasAMQPConnections.On(ctx, p.members, n.Number(), nodecall.None{})
		return has
	}
	away := func(n control.Node) bool {
		return !p.members.Reaches(n.Number()) || stopping(raftstore.NodeID(n.Number()))
	}
	others := p.members.Others()
	for slices.ContainsFunc(others, drains) ||
		(time.Since(began) < signalSpread && p.takesAcksOfOthers(others, slices.ContainsFunc(others, away))) {
		if !wait.Sleep(ctx, othersPoll) {
			return
		}
	}
}

// takesAcksOfOthers reports whether an AMQP consumer of another node holds a message whose ack may need this node.
// weakened says that a replicated queue may lose its majority with it.
func (p *Peers) takesAcksOfOthers(others []control.Node, weakened bool) bool {
	holds := func(u engine.Use) bool {
		owner, valid := amqp.ParseOwner(u.Owner)
		return valid && u.Unsettled > 0 && slices.ContainsFunc(others, func(n control.Node) bool {
			return n.Metadata.Name == owner.Node && p.members.Reaches(n.Number())
		})
	}
	return slices.ContainsFunc(p.cluster.Queues.All(), func(q *engine.Queue) bool {
		needed := weakened || q.Leadership().Local != nil
		return needed && q.Counts().Unsettled > 0 && slices.ContainsFunc(q.Subscriptions(), holds)
	})
}
