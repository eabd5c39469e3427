package listeners

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/nodecall"
	"weida/broker/rabbit/amqp"
	"weida/raftstore"
)

// ownerAnswerWait is how long each node has to answer.
const ownerAnswerWait = time.Second

// OwnerState reports whether the connection that owns an exclusive queue can still exist.
func (p *Peers) OwnerState(ctx context.Context, owner control.Exclusive) amqp.OwnerState {
	var node control.Node
	if p.registry.Read(func(s *control.State) { node, _ = s.Node(owner.Node) }); node.Number() == 0 ||
		node.Status.Incarnation > owner.Incarnation {
		return amqp.OwnerGone
	}
	if node.Number() == p.members.Number() || p.members.Reaches(node.Number()) {
		ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
		defer cancel()
		return ownerStateOf(askOwner.On(ctx, p.members, node.Number(), owner))
	}
	if p.mostCannotReach(ctx, node.Number()) {
		return amqp.OwnerAbsent
	}
	return amqp.OwnerUnknown
}

var askOwner = nodecall.Declare(&calls, "owner",
	func(p *Peers, _ context.Context, owner control.Exclusive) (amqp.OwnerState, error) {
		return p.own().OwnerState(owner), nil
	})

// ownerStateOf interprets the result of askOwner.
func ownerStateOf(answer amqp.OwnerState, err error) amqp.OwnerState {
	if _, refused := errors.AsType[*peer.StreamRefusedError](err); refused {
		return amqp.OwnerConnected // a node that refuses the call is alive
	}
	if err != nil { // the call can fail before the link is reported as down
		return amqp.OwnerUnknown
	}
	return answer
}

// mostCannotReach reports whether a majority of the members has lost its link to a node.
func (p *Peers) mostCannotReach(ctx context.Context, node uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	var lost atomic.Int64
	members := nodecall.AskAll(p.members.All(), func(member *control.Node) nodecall.None {
		if member.Number() == node {
			return nodecall.None{}
		}
		if isLost, _ := hasLostLink.On(ctx, p.members, member.Number(), node); isLost {
			lost.Add(1)
		}
		return nodecall.None{}
	})
	return 2*int(lost.Load()) > len(members)
}

var hasLostLink = nodecall.Declare(&calls, "link", func(p *Peers, _ context.Context, node uint64) (bool, error) {
	return p.cluster.Peers != nil && p.cluster.Peers.LinkLost(raftstore.NodeID(node)), nil
})

// missedCopy names an exclusive queue that has not got a message which was routed to it.
type missedCopy struct {
	Queue string            `json:"queue"`
	Owner control.Exclusive `json:"owner"`
}

var reportMissedCopy = nodecall.Declare(&calls, "missedCopy",
	func(p *Peers, _ context.Context, m missedCopy) (nodecall.None, error) {
		p.own().CopyMissed(m.Queue, m.Owner)
		return nodecall.None{}, nil
	})

// ReportMissedCopy implements exchange.Options.ReportMissed.
func (p *Peers) ReportMissedCopy(ctx context.Context, uid uint64) bool {
	var q control.Queue
	var node control.Node
	p.registry.ReadNewest(func(s *control.State) {
		q, _ = s.QueueOf(uid)
		node, _ = s.Node(q.Spec.Lifetime.Exclusive.Node)
	})
	if node.Number() == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	_, err := reportMissedCopy.On(ctx, p.members, node.Number(), missedCopy{q.Metadata.Name, q.Spec.Lifetime.Exclusive})
	return err == nil
}
