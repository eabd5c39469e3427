package admin

import (
	"context"
	"net/http"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// The queue of a delayed exchange is in no list of queues. The exchange shows its state.

var paramDelays = httpapi.Param{
	Name: "delays",
	Doc:  "1 also lists the queues of delayed exchanges, as a backup needs; with current=1, give 0 or 1 if there are any",
}

// refuseIncomplete refuses a current list of queues to a caller that may not know of the queues of delayed exchanges.
// The backup of 0.7.0 asks for that list, and would report success without their messages.
func refuseIncomplete(c *httpapi.Call, k *kind, list []control.Queue) error {
	current, err := c.Flag(paramCurrent.Name)
	if k == queues && current && !c.Given(paramDelays.Name) && slices.ContainsFunc(list, isDelayQueue) {
		return httpapi.Refuse(http.StatusConflict, wire.NeedsUpgrade, "this list would lack the messages of delayed "+
			"exchanges; use the command line of the nodes' release, or add delays=0 or delays=1 to the request")
	}
	return err
}

func isDelayQueue(q control.Queue) bool { return q.Spec.Delays }

// delayedExchangeOf returns the exchange whose messages wait in a queue, or "". That exchange may have ended.
func (o *observer) delayedExchangeOf(queue string) (exchange string, exists bool) {
	o.node.ReadState(func(state *control.State) {
		if q, _ := state.Queue(queue); q.Spec.Delays {
			exchange = q.Spec.Delivery.DeadLetterExchange
			e, _ := state.Exchange(exchange)
			exists = e.Spec.Delayed
		}
	})
	return exchange, exists
}

// refuseDelayQueueDeletion keeps the queue of a delayed exchange, which would refuse all messages during the drain.
// The code is not wire.Unsafe, which AMQP and the management API report as a refusal that passes.
func (o *observer) refuseDelayQueueDeletion(m *control.Mutation) error {
	if m.Kind != control.KindQueue || m.Verb != control.Delete {
		return nil
	}
	if exchange, exists := o.delayedExchangeOf(m.Name); exists {
		return httpapi.Refuse(http.StatusConflict, wire.BadRequest, "this queue belongs to a delayed exchange; `weida "+
			"delete exchange %s` deletes both, and `weida purge %s` only the messages", wording.ShellQuote(exchange),
			wording.ShellQuote(m.Name))
	}
	return nil
}

// listedQueues returns a list without the records of pools, and without the queues of delayed exchanges unless delays
// is set. It does not change the list.
func listedQueues(list []control.Queue, delays bool) []control.Queue {
	hidden := func(q control.Queue) bool { return q.Spec.IsPool || (q.Spec.Delays && !delays) }
	if !slices.ContainsFunc(list, hidden) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), hidden)
}

// withDelayQueues makes the kind of exchanges show the state of their queues, and returns it.
func withDelayQueues(k *kind) *kind {
	k.view = func(p *status.Presenter, r *status.Registry, i int) any {
		e := &r.Exchanges[i]
		if at, found := queues.find(r, routing.DelayQueue(e.Metadata.Name)); found && r.Queues[at].Spec.Delays {
			return p.Exchange(e, &r.Queues[at])
		}
		return p.Exchange(e, nil)
	}
	return k
}

// exchangePresenter is presenter for some exchanges. It asks other nodes only if one of those has a queue.
func (o *observer) exchangePresenter(
	ctx context.Context, reg status.Registry, list []control.Exchange,
) *status.Presenter {
	var found []int
	for i := range list {
		if at, ok := queues.find(&reg, routing.DelayQueue(list[i].Metadata.Name)); ok {
			found = append(found, at)
		}
	}
	switch len(found) {
	case 0:
		return o.localPresenter()
	case 1:
		return o.queuePresenter(ctx, reg, found[0])
	}
	return o.presenter(ctx, reg)
}
