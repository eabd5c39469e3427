package operations

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp"
	"weida/broker/peer"
	"weida/raftstore"
)

// ownerAnswerWait is how long each node has to answer.
const ownerAnswerWait = time.Second

// OwnerState reports whether the connection that owns an exclusive queue can still exist.
func (o *Node) OwnerState(ctx context.Context, owner control.Exclusive) amqp.OwnerState {
	var node control.Node
	if o.registry.Read(func(s *control.State) { node, _ = s.Node(owner.Node) }); node.Number() == 0 ||
		node.Status.Incarnation > owner.Incarnation {
		return amqp.OwnerGone
	}
	if node.Number() == o.number() || o.reaches(node.Number()) {
		ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
		defer cancel()
		return ownerStateOf(askOwner.on(ctx, o, node.Number(), owner))
	}
	if o.mostCannotReach(ctx, node.Number()) {
		return amqp.OwnerGone
	}
	return amqp.OwnerUnknown
}

var askOwner = nodeFunc("owner", 0, func(o *Node, _ context.Context, owner control.Exclusive) (amqp.OwnerState, error) {
	return o.Ports.AMQP.Load().OwnerState(owner), nil
})

// ownerStateOf interprets the result of askOwner.
func ownerStateOf(answer amqp.OwnerState, err error) amqp.OwnerState {
	if _, refused := errors.AsType[*peer.StreamRefusedError](err); refused {
		return amqp.OwnerConnected // an older node does not know the question
	}
	if err != nil { // the call can fail before the link is reported as down
		return amqp.OwnerUnknown
	}
	return answer
}

// mostCannotReach reports whether a majority of the members has lost its link to a node.
func (o *Node) mostCannotReach(ctx context.Context, node uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	var lost atomic.Int64
	members := askAll(o.Nodes(), func(member *control.Node) none {
		if member.Number() == node {
			return none{}
		}
		if isLost, _ := hasLostLink.on(ctx, o, member.Number(), node); isLost {
			lost.Add(1)
		}
		return none{}
	})
	return 2*int(lost.Load()) > len(members)
}

var hasLostLink = nodeFunc("link", 0, func(o *Node, _ context.Context, node uint64) (bool, error) {
	return o.cluster.Peers != nil && o.cluster.Peers.LinkLost(raftstore.NodeID(node)), nil
})
