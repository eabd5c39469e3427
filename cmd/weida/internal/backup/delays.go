package backup

import (
	"context"
	"encoding/json"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/archive"
)

// A delayed exchange keeps its messages in a queue, which a backup copies like any other. This file has what differs.

// listWithDelays is adminclient.Client.ListWith that includes the queues of delayed exchanges.
func listWithDelays(ctx context.Context, a *adminclient.Client, k control.Kind, o adminclient.ListOptions) (
	[]*adminclient.Resource, error,
) {
	o.Delays = k == control.KindQueue
	items, _, err := a.ListWith(ctx, k, o)
	return items, err
}

// takesDelays reports whether a backup may take a queue with its delayed exchange; see selectsQueue.
func (b *backupRun) takesDelays(it *adminclient.Resource) bool {
	return specOf[control.QueueSpec](it.Spec).Delays && !slices.Contains(b.Selection.Skip, it.Metadata.Name)
}

// selectsQueue reports whether the backup takes a queue. With --queue, it also takes that of a delayed exchange which
// leads to a selected queue.
func (b *backupRun) selectsQueue(it *adminclient.Resource) bool {
	return b.Selection.takes(resourceOf(it)) ||
		(b.takesDelays(it) && slices.ContainsFunc(b.graph.targets(delayedExchange(it.Spec)), b.Selection.takesQueue))
}

// delayedExchange returns the exchange whose messages wait in the queue with a spec.
func delayedExchange(spec json.RawMessage) place {
	return place{control.KindExchange, policyOf(spec).DeadLetterExchange}
}

// addDelays lets the queue of a delayed exchange lead to the exchange's targets, and the exchange to that queue too.
// The graph has the bindings.
func (g deadLetterGraph) addDelays(queue, exchange string) {
	from := place{control.KindExchange, exchange}
	g[queuePlace(queue)] = slices.Clone(g[from])
	g[from] = append(g[from], queuePlace(queue))
}

// takesDelays reports whether a restore loads the queue of a delayed exchange, and removes the messages that are only
// for skipped queues. With --queue it loads that queue only by name. The cluster creates an empty one.
func (r *restoreRun) takesDelays(q *archive.Queue, routes *skippedRoutes) (bool, error) {
	all, exchange := q.Messages, delayedExchange(q.Spec).name
	takes := slices.Contains(r.Selection.Only, q.Name) || (r.Selection.takes(q.Resource) && !r.SkipExchanges)
	left := all
	if takes {
		if err := q.LeaveOut(func(m *archive.Message) bool { return routes.leavesOut(exchange, m.Headers) }); err != nil {
			return false, err
		}
		left -= q.Messages
	}
	if left > 0 {
		r.skipped = append(r.skipped, Line{Kind: control.KindQueue, Name: q.Name, Result: "skipped", Notes: []string{
			"left out, and waiting in a delayed exchange: " + wording.Amount(left, "message") +
				"; a restore of everything has them",
		}})
	}
	if takes && left > 0 { // the others have other sequences than in a restore of all
		r.filtered = append(r.filtered, q)
	}
	return left < all, nil
}

func (s *restoreStep) delays() bool { return s.queue != nil && routing.IsDelayQueue(s.manifest.Name) }

// ignoresQuotas reports whether the creation of a resource needs adminclient.ChangeOptions.IgnoreQuotas. That also
// admits a delayed exchange of an earlier release whose name is too long for its queue.
func (r *restoreRun) ignoresQuotas(s *restoreStep) bool {
	return r.quotas || (s.manifest.Kind == control.KindExchange && len(s.manifest.Name) > control.DelayedNameMax)
}

// releaseDelays lets the delayed exchanges route their messages. The restore has made all bindings.
func (r *restoreRun) releaseDelays(ctx context.Context, queues []*restoreStep) error {
	for _, s := range queues {
		if !s.delays() {
			continue
		}
		if err := r.admitReaders(ctx, s); err != nil {
			return s.failed(err)
		}
	}
	return nil
}
