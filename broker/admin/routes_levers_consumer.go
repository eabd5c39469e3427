package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

func (s *queueRoutes) closeConsumer(c *httpapi.Call) (a status.CloseResponse, err error) {
	c.Note("verb", "close")
	c.Note("kind", "consumer")
	c.Note("name", c.Name)
	r, dry, err := readLever[status.CloseConsumerRequest](c)
	if err != nil {
		return a, err
	}
	if c.Note("holder", r.Holder); r.Holder == "" {
		return a, httpapi.Bad("holder is missing; give a subscription id, a consumer tag or an address")
	}
	var q control.Queue
	s.node.ReadState(func(state *control.State) { q, _ = state.Queue(c.Name) })
	return s.closeWithConsent(c, dry, q.Spec.Delivery, func(dry bool) (status.CloseResponse, error) {
		return changeQueue(s, c, closeConsumer.with(s.ops, closeConsumerRequest{r, dry}))
	})
}

// closeConsumerRequest asks a queue's leader to close a consumer.
type closeConsumerRequest struct {
	status.CloseConsumerRequest
	DryRun bool `json:"dryRun,omitempty"`
}

var closeConsumer = declareOnLeader(leaderCall[closeConsumerRequest, status.CloseResponse]{
	name: "closeConsumer", serve: ledQueue.closeConsumer,
	changes: func(r closeConsumerRequest) bool { return !r.DryRun },
})

func (l ledQueue) closeConsumer(ctx context.Context, r closeConsumerRequest) (a status.CloseResponse, _ *wire.Error) {
	if err := l.needsBacklog("Its readers hold no messages; use `weida close reader` for one with a name"); err != nil {
		return a, err
	}
	if routing.IsReplyQueue(l.Queue.Name()) {
		return a, &wire.Error{Code: wire.Unsafe, Detail: "The consumer of a reply queue serves all connections of its " +
			"node; close the connection instead"}
	}
	if err := l.ConfirmLeadership(ctx); err != nil {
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
		if u.Session != 0 && !queue.IsPull(u.ID) && endsWithout(l.Queue, 1) {
			a.TemporaryQueues = append(a.TemporaryQueues, l.Queue.Name())
		}
		if r.DryRun {
			return a, nil
		}
		c := queue.Command{Kind: queue.CloseConsumer, Subscription: u.ID, Session: u.Session, Selection: leases}
		e, err := l.Ask(ctx, c)
		if err != nil {
			return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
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
	for _, u := range l.Queue.Subscriptions() {
		var own *queue.Selection
		if holdsLeases := u.Session == 0 && u.Unsettled > 0; holdsLeases && (r.From != "" || u.ID != r.Holder) {
			address := cmp.Or(r.From, r.Holder)
			own = leasesFrom(l.Queue, u.ID, address)
			if len(own.Offsets) > 0 {
				u.From, u.Unsettled = address, uint64(len(own.Offsets))
			}
		}
		named := u.ID == r.Holder || u.From == r.Holder || amqp.ConsumerOf(u.Owner).IsNamed(r.Holder)
		if !named || u.Session == 0 && u.Unsettled == 0 || r.From != "" && u.From != r.From {
			continue
		}
		found = append(found, u)
		leases = own
		if u.ID == r.Holder {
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

// TakeBack implements amqp.Options.TakeBack.
func (o *Operations) TakeBack(ctx context.Context, uid uint64, s amqp.Subscriber) bool {
	_, err := closeSubscriber.onLeader(ctx, o, uid, s)
	return err == nil
}

var closeSubscriber = declareOnLeader(leaderCall[amqp.Subscriber, nodecall.None]{
	name: "closeSubscriber", serve: ledQueue.closeSubscriber,
})

// closeSubscriber closes all subscriptions of an AMQP connection or channel, also those of basic.get and of cancelled
// consumers.
func (l ledQueue) closeSubscriber(ctx context.Context, s amqp.Subscriber) (nodecall.None, *wire.Error) {
	if err := l.ConfirmLeadership(ctx); err != nil {
		return nodecall.None{}, err
	}
	for _, u := range l.Queue.Subscriptions() {
		if !s.Has(u.Owner, u.From) {
			continue
		}
		r := closeConsumerRequest{CloseConsumerRequest: status.CloseConsumerRequest{Holder: u.ID}}
		if _, err := l.closeConsumer(ctx, r); err != nil && err.Code != wire.NoSuchResource {
			return nodecall.None{}, err
		}
	}
	return nodecall.None{}, nil
}
