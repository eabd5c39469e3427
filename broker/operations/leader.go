package operations

import (
	"context"
	"errors"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/session"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// readTimeout is how long one node may take to answer a call that changes nothing, before the next is asked.
	readTimeout = 3 * time.Second
	// changeTimeout bounds a call on the leader, which does not learn when the asking node gives up.
	changeTimeout = 25 * time.Second
)

// leaderCall is a call to the node that leads a queue.
type leaderCall[Q, A any] struct {
	name string // never changes once it is released
	// changes reports whether a request must not be repeated if its answer is lost. nil says that any may be.
	changes func(Q) bool
	serve   func(ledQueue, context.Context, Q) (A, *wire.Error)
	// dormant, unless it is nil, answers from the counts of a dormant replica, which then stays closed.
	dormant func(o *Node, uid uint64, live *status.Live) A

	call nodeCall[Q, A] // set by declareOnLeader
}

// declareOnLeader makes nodes serve a call. A node that does not lead the queue does nothing, and answers NotLeader.
func declareOnLeader[Q, A any](c leaderCall[Q, A]) leaderCall[Q, A] {
	c.call = declare(nodeCall[Q, A]{c.name, func(o *Node, ctx context.Context, uid uint64, r Q) (a A, _ error) {
		if s := o.cluster.Dormant(uid); c.dormant != nil && s != nil && s.Live() != nil {
			if live, answers := o.dormantLive(s); answers {
				return c.dormant(o, uid, &live), nil
			}
			return a, notLeading()
		}
		o.wake(ctx, uid)
		o.cluster.Hasten(uid)
		q := o.openQueue(uid)
		if q == nil || !q.Ready() {
			return a, notLeading()
		}
		term := q.Leadership().Local
		if term == nil {
			return a, notLeading()
		}
		defer q.BeginCall()()
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		a, err := c.serve(ledQueue{o, q, term}, ctx, r)
		if err != nil {
			return a, err
		}
		return a, nil
	}})
	return c
}

// onLeader makes the call for the queue with a uid. It looks for the leader for up to session.LeaderTimeout.
func (c leaderCall[Q, A]) onLeader(ctx context.Context, o *Node, uid uint64, r Q) (zero A, _ error) {
	for giveUp := time.Now().Add(session.LeaderTimeout); ; {
		k, exists := o.registry.QueueOf(uid)
		if !exists {
			return zero, queueDeleted()
		}
		for _, node := range o.leaderCandidates(&k) {
			if a, err := c.ask(ctx, o, node, uid, r); err == nil {
				return a, nil
			} else if err.Code != wire.NotLeader {
				return zero, err
			}
		}
		if time.Now().After(giveUp) || !wait.Sleep(ctx, registry.RetryInterval) {
			return zero, notLeading()
		}
	}
}

// ask makes the call on one node. The error NotLeader says that nothing was done, and another node may be asked.
func (c leaderCall[Q, A]) ask(ctx context.Context, o *Node, node, uid uint64, r Q) (A, *wire.Error) {
	changes := c.changes != nil && c.changes(r)
	if !changes && node != o.number() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, readTimeout)
		defer cancel()
	}
	a, err := c.call.forGroup(ctx, o, node, uid, r)
	if refusal, refused := errors.AsType[*wire.Error](err); refused || err == nil {
		return a, refusal
	}
	if !changes || errors.As(err, new(*peer.DownError)) {
		return a, notLeading()
	}
	return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: "The queue's leader did not answer: " + err.Error()}
}

func notLeading() *wire.Error {
	return &wire.Error{Code: wire.NotLeader, Detail: "No node that leads the queue answers"}
}

func queueDeleted() *wire.Error {
	return &wire.Error{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
}

// leaderCandidates returns the numbers of the nodes that may lead a queue, the likeliest first.
func (o *Node) leaderCandidates(k *control.Queue) (nodes []uint64) {
	if q := o.cluster.Queues.Of(k); q != nil {
		if l := q.Leadership(); l.Local != nil {
			return []uint64{o.number()}
		} else if l.Leader.Node != 0 {
			nodes = append(nodes, uint64(l.Leader.Node))
		}
	}
	for _, meantToLead := range []bool{true, false} {
		for _, r := range k.Status.Placement {
			if r.Lead == meantToLead && !slices.Contains(nodes, r.Number) {
				nodes = append(nodes, r.Number)
			}
		}
	}
	return nodes
}
