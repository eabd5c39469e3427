package operations

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	declarer "weida/broker/rabbit/declare"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/raftstore"
)

// amqpAskTimeout limits the wait for a member's list of AMQP connections or consumers.
const amqpAskTimeout = 3 * time.Second

var describeAMQP = nodeFunc("amqp",
	func(o *Node, _ context.Context, q status.AMQPQuery) (status.AMQPAnswer, error) {
		return o.Ports.AMQP.Load().Describe(q), nil
	})

// AMQP implements admin.Node.
func (o *Node) AMQP(ctx context.Context, q status.AMQPQuery) []status.AMQPAnswer {
	ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
	defer cancel()
	return askAll(o.Nodes(), func(member *control.Node) status.AMQPAnswer {
		q := q
		q.Node = member.Metadata.Name
		a, err := describeAMQP.on(ctx, o, member.Number(), q)
		if err != nil {
			a.Why = err.Error()
		}
		a.Node = q.Node
		return a
	})
}

// countRequest asks a queue's leader for the counts that the AMQP listener reports.
type countRequest struct {
	Keep    bool `json:"keep"`             // the request is a use of the queue, which postpones the end of its lifetime
	Passive bool `json:"passive,omitzero"` // that use is no declare; see engine.Queue.Keep
}

var count = declareOnLeader(leaderCall[countRequest, declarer.Counts]{
	name: "count", serve: ledQueue.count,
})

// CountQueue returns the counts of a queue's leader. With an error, it returns those of this node's replica. The kept
// messages of a stream count as ready, and its readers as consumers.
func (o *Node) CountQueue(ctx context.Context, k *control.Queue, use declarer.Use) (declarer.Counts, error) {
	local, _ := o.cluster.Local(k.Metadata.Name) // it also hastens the election of a queue without a leader
	request := countRequest{Keep: use != declarer.NoUse, Passive: use == declarer.PassiveUse}
	counts, err := count.onLeader(ctx, o, k.Metadata.UID, request)
	if err != nil && local != nil {
		counts = countsOf(local)
	}
	if k.Spec.Stream {
		counts.Ready, counts.Consumers = counts.Kept, counts.Readers
	}
	return counts, err
}

func (l ledQueue) count(ctx context.Context, r countRequest) (declarer.Counts, *wire.Error) {
	if !r.Keep {
		// A deletion may depend on the counts, so they must not be those of a former leader.
		if err := l.confirmLeadership(ctx); err != nil {
			return declarer.Counts{}, err
		}
		return countsOf(l.q), nil
	}
	err := l.q.Keep(ctx, r.Passive)
	if retry.Is(err, retry.LeaderMoved) {
		err = notLeading()
	}
	return countsOf(l.q), err
}

func countsOf(q *engine.Queue) declarer.Counts {
	consumers := q.Consumers() // first, because a consumer returns its messages before it ends
	messages := q.Counts()
	history, _, _ := q.History() // zero without one
	var origins []declarer.Origin
	var next uint64
	q.Read(func(s *queue.State) { origins, next = originsOf(s), s.Next() })
	return declarer.Counts{
		Ready: messages.Ready, Present: messages.Present(), Consumers: consumers, Kept: history.Messages,
		Readers: history.Connected, ReadersMayReturn: q.ReadersMayReturn(), Origins: origins, Next: next,
	}
}

// originsOf lists the origins of a restored history, the latest first.
func originsOf(s *queue.State) (origins []declarer.Origin) {
	if s.HistoryOrigin().UID == 0 {
		return nil
	}
	all := s.OriginsOfBackup(0) // the last is the queue itself
	for i := len(all) - 2; i >= 0; i-- {
		origins = append(origins, declarer.Origin{UID: all[i].UID, End: all[i].End})
	}
	return origins
}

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
		return amqp.OwnerAbsent
	}
	return amqp.OwnerUnknown
}

var askOwner = nodeFunc("owner", func(o *Node, _ context.Context, owner control.Exclusive) (amqp.OwnerState, error) {
	return o.Ports.AMQP.Load().OwnerState(owner), nil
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

var hasLostLink = nodeFunc("link", func(o *Node, _ context.Context, node uint64) (bool, error) {
	return o.cluster.Peers != nil && o.cluster.Peers.LinkLost(raftstore.NodeID(node)), nil
})
