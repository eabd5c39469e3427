package operations

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/broker/session"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// This file closes a consumer or an AMQP connection for an operator.

// closeConsumerRequest asks a queue's leader to close a consumer.
type closeConsumerRequest struct {
	status.CloseConsumerRequest
	DryRun bool `json:"dryRun,omitempty"`
}

var closeConsumer = declareOnLeader(leaderCall[closeConsumerRequest, status.CloseResponse]{
	name: "closeConsumer", serve: ledQueue.closeConsumer,
	changes: func(r closeConsumerRequest) bool { return !r.DryRun },
})

// CloseConsumer implements admin.Node.
func (o *Node) CloseConsumer(ctx context.Context, uid uint64, r status.CloseConsumerRequest, dry bool) (
	status.CloseResponse, error,
) {
	return closeConsumer.onLeader(ctx, o, uid, closeConsumerRequest{CloseConsumerRequest: r, DryRun: dry})
}

func (l ledQueue) closeConsumer(ctx context.Context, r closeConsumerRequest) (a status.CloseResponse, _ *wire.Error) {
	if err := l.needsBacklog("Its readers hold no messages; use `weida close reader` for one with a name"); err != nil {
		return a, err
	}
	if routing.IsReplyQueue(l.q.Name()) {
		return a, &wire.Error{Code: wire.Unsafe, Detail: "The consumer of a reply queue serves all connections of its " +
			"node; close the connection instead"}
	}
	if err := l.confirmLeadership(ctx); err != nil {
		return a, err
	}
	for ctx.Err() == nil {
		u, leases, err := l.findConsumer(&r)
		if err != nil {
			return a, err
		}
		a = status.CloseResponse{
			Name: u.ID, Description: describeConsumer(&u, l.node.identityNames()), Returned: u.Unsettled,
			TemporaryQueues: []string{}, DryRun: r.DryRun,
		}
		if u.Session != 0 && !queue.IsPull(u.ID) && endsWithout(l.q, 1) {
			a.TemporaryQueues = append(a.TemporaryQueues, l.q.Name())
		}
		if r.DryRun {
			return a, nil
		}
		c := queue.Command{Kind: queue.CloseConsumer, Subscription: u.ID, Session: u.Session, Selection: leases}
		e, err := l.ask(ctx, c)
		if err != nil {
			return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
		}
		if a.Returned = e.Count; e.Kind != queue.Refused {
			return a, nil
		}
		r.Holder = u.ID // the consumer has ended, or has resumed with another session
	}
	return a, &wire.Error{Code: wire.NotCommitted, Detail: "The consumer keeps reconnecting"}
}

// endsWithout reports whether a queue is deleted for having no consumer once some have left.
func endsWithout(q *engine.Queue, leaving uint64) (ends bool) {
	q.Read(func(s *queue.State) {
		_, _, paused := s.Paused()
		ends = s.Policy().AutoDelete != 0 && !paused && uint64(s.Consumers()) <= leaving
	})
	return ends
}

// findConsumer returns the only consumer that a request names. leases is nil unless the request selects some leases.
func (l ledQueue) findConsumer(r *closeConsumerRequest) (_ engine.Use, leases *queue.Selection, _ *wire.Error) {
	var found []engine.Use
	for _, u := range l.q.Subscriptions() {
		var own *queue.Selection
		if holdsLeases := u.Session == 0 && u.Unsettled > 0; holdsLeases && (r.From != "" || u.ID != r.Holder) {
			address := cmp.Or(r.From, r.Holder)
			if own = leasesFrom(l.q, u.ID, address); len(own.Offsets) > 0 {
				u.From, u.Unsettled = address, uint64(len(own.Offsets))
			}
		}
		named := u.ID == r.Holder || u.From == r.Holder || amqp.ConsumerOf(u.Owner).IsNamed(r.Holder)
		if !named || u.Session == 0 && u.Unsettled == 0 || r.From != "" && u.From != r.From {
			continue
		}
		if found, leases = append(found, u), own; u.ID == r.Holder {
			return u, leases, nil
		}
	}
	switch len(found) {
	case 0:
		return engine.Use{}, nil, &wire.Error{Code: wire.NoSuchResource, Detail: fmt.Sprintf(
			"The queue has no consumer %q; `weida describe queue` lists those that hold messages", status.Clip(r.Holder))}
	case 1:
		return found[0], leases, nil
	}
	var ids []string
	for _, u := range found[:min(len(found), status.CandidatesMax)] {
		ids = append(ids, fmt.Sprintf("%q from %s", u.ID, u.From))
	}
	return engine.Use{}, nil, &wire.Error{Code: wire.BadRequest, Detail: fmt.Sprintf(
		"%d consumers are named %q; give the id of one, such as %s", len(found), status.Clip(r.Holder),
		strings.Join(ids, ", "))}
}

// leasesFrom selects the leases of a subscription that an address holds.
func leasesFrom(q *engine.Queue, subscription, address string) *queue.Selection {
	x := new(queue.Selection)
	for h := range q.Held(0, math.MaxUint64) {
		if h.Subscription == subscription && h.From == address {
			x.Offsets = append(x.Offsets, h.Offset)
		}
	}
	return x
}

func describeConsumer(u *engine.Use, names identityNames) string {
	k := amqp.ConsumerOf(u.Owner)
	return status.DescribeClient(names.of(u.Identity), u.From, k.Connection, k.Tag)
}

// closeConnectionRequest asks a node to close one of its AMQP connections.
type closeConnectionRequest struct {
	ID     uint64 `json:"id"`
	From   string `json:"from"` // as the node has listed it; an id alone may be of a later start
	Reason string `json:"reason,omitempty"`
	DryRun bool   `json:"dryRun,omitempty"`
}

var closeConnection = nodeFunc("closeConnection",
	func(o *Node, _ context.Context, r closeConnectionRequest) (amqp.ConnectionUse, error) {
		use, found := o.Ports.AMQP.Load().CloseConnection(r.ID, r.From, r.Reason, r.DryRun)
		if !found {
			return use, &wire.Error{Code: wire.NoSuchResource, Detail: "The connection has ended"}
		}
		return use, nil
	})

// CloseConnection implements admin.Node.
func (o *Node) CloseConnection(ctx context.Context, c status.AMQPConnection, reason string, dry bool) (
	a status.CloseResponse, _ error,
) {
	var node control.Node
	o.registry.Read(func(s *control.State) { node, _ = s.Node(c.Node) })
	r := closeConnectionRequest{ID: c.ID, From: c.From, Reason: reason, DryRun: true}
	use, err := closeConnection.on(ctx, o, node.Number(), r)
	if err != nil {
		return a, err
	}
	a = status.CloseResponse{
		Name: c.Ref(), Description: status.DescribeClient(c.Client, c.From, c.Name, ""), DryRun: dry,
		TemporaryQueues: o.temporaryQueues(ctx, &use), // first, while the consumers count
	}
	if a.Returned = use.Unacked; dry {
		a.UnreachedQueues = o.unreachedQueues(ctx, use.Bounded)
		return a, nil
	}
	r.DryRun = false
	use, err = closeConnection.on(ctx, o, node.Number(), r)
	a.Returned = use.Unacked
	a.UnreachedQueues = slices.Sorted(maps.Values(use.Bounded))
	return a, err
}

// unreachedQueues takes the names of queues by uid, and returns the sorted names of those whose leader does not answer.
func (o *Node) unreachedQueues(ctx context.Context, queues map[uint64]string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, session.LeaderTimeout)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex // guards names
	for uid, name := range queues {
		calls.Go(func() {
			if _, err := confirmLeader.onLeader(ctx, o, uid, none{}); err != nil {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, name)
			}
		})
	}
	calls.Wait()
	slices.Sort(names)
	return names
}

var confirmLeader = declareOnLeader(leaderCall[none, none]{
	name: "confirmLeader",
	serve: func(l ledQueue, ctx context.Context, _ none) (none, *wire.Error) {
		return none{}, l.confirmLeadership(ctx)
	},
})

// TakeBack implements amqp.Options.TakeBack.
func (o *Node) TakeBack(ctx context.Context, uid uint64, s amqp.Subscriber) bool {
	_, err := closeSubscriber.onLeader(ctx, o, uid, s)
	return err == nil
}

var closeSubscriber = declareOnLeader(leaderCall[amqp.Subscriber, none]{
	name: "closeSubscriber", serve: ledQueue.closeSubscriber,
})

// closeSubscriber closes all subscriptions of an AMQP connection or channel, also those of basic.get and of cancelled
// consumers.
func (l ledQueue) closeSubscriber(ctx context.Context, s amqp.Subscriber) (none, *wire.Error) {
	if err := l.confirmLeadership(ctx); err != nil {
		return none{}, err
	}
	for _, u := range l.q.Subscriptions() {
		if !s.Has(u.Owner, u.From) {
			continue
		}
		r := closeConsumerRequest{CloseConsumerRequest: status.CloseConsumerRequest{Holder: u.ID}}
		if _, err := l.closeConsumer(ctx, r); err != nil && err.Code != wire.NoSuchResource {
			return none{}, err
		}
	}
	return none{}, nil
}

// temporaryQueues returns the sorted names of the queues that end with a connection.
func (o *Node) temporaryQueues(ctx context.Context, use *amqp.ConnectionUse) []string {
	names := append([]string{}, use.Exclusive...)
	for name, consumers := range use.Consumers {
		if k, _ := o.registry.Queue(name); k.Spec.Lifetime.AutoDelete && !k.Spec.IsExclusive() {
			if ends, err := askEndsWithout.onLeader(ctx, o, k.Metadata.UID, consumers); ends || err != nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

var askEndsWithout = declareOnLeader(leaderCall[uint64, bool]{
	name: "endsWithout",
	serve: func(l ledQueue, _ context.Context, leaving uint64) (bool, *wire.Error) {
		return endsWithout(l.q, leaving), nil
	},
})
