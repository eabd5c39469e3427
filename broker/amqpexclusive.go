package broker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp"
	"weida/broker/peer"
	"weida/raftstore"
)

// This file tells the AMQP listener whether the connection of another node's exclusive queue can still exist.

// ownerAnswerWait is how long each node has to answer.
const ownerAnswerWait = time.Second

// ownerState implements amqp.DeclareOptions.Owner.
func (v *adminView) ownerState(ctx context.Context, owner control.Exclusive) amqp.OwnerState {
	var node control.Node
	if v.registry.Read(func(s *control.State) { node, _ = s.Node(owner.Node) }); node.Number() == 0 ||
		node.Status.Incarnation > owner.Incarnation {
		return amqp.OwnerGone
	}
	if node.Number() == v.number() {
		return v.amqp.Load().OwnerState(owner)
	}
	if v.reaches(node.Number()) {
		return v.askOwner(ctx, node.Number(), owner)
	}
	if v.mostCannotReach(ctx, node.Number()) {
		return amqp.OwnerGone
	}
	return amqp.OwnerUnknown
}

func (v *adminView) askOwner(ctx context.Context, node uint64, owner control.Exclusive) amqp.OwnerState {
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	reply, err := v.ask(ctx, node, nodeRequest{Op: "owner", Owner: owner})
	if _, refused := errors.AsType[*peer.StreamRefusedError](err); refused {
		return amqp.OwnerConnected // an older node does not know the question
	}
	if err != nil { // the call can fail before the link is reported as down
		return amqp.OwnerUnknown
	}
	return reply.Owner
}

// mostCannotReach reports whether a majority of the members has lost its link to a node.
func (v *adminView) mostCannotReach(ctx context.Context, node uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	members := v.Nodes()
	var lost atomic.Int64
	var asking sync.WaitGroup
	for _, member := range members {
		asking.Go(func() {
			if member.Number() == v.number() && v.hasLostLink(node) {
				lost.Add(1)
			} else if member.Number() != v.number() && member.Number() != node {
				if reply, _ := v.ask(ctx, member.Number(), nodeRequest{Op: "link", To: node}); reply.LinkLost {
					lost.Add(1)
				}
			}
		})
	}
	asking.Wait()
	return 2*int(lost.Load()) > len(members)
}

func (v *adminView) hasLostLink(node uint64) bool {
	return v.cluster.Peers != nil && v.cluster.Peers.LinkLost(raftstore.NodeID(node))
}
