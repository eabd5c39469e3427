package operations

import (
	"context"

	"weida/broker/control"
	"weida/broker/engine"
	declarer "weida/broker/internal/declare"
	"weida/broker/wire"
	"weida/internal/protocol/retry"
)

// countRequest asks a queue's leader for the counts that the AMQP listener reports.
type countRequest struct {
	Keep bool `json:"keep"` // the request is a use of the queue, which postpones the end of its lifetime
}

var count = declareOnLeader(leaderCall[countRequest, declarer.Counts]{
	name: "count", version: control.MaintenanceVersion, what: "Counting messages", serve: ledQueue.count,
})

// CountQueue returns the counts of a queue's leader. With an error, it returns those of this node's replica.
func (o *Node) CountQueue(ctx context.Context, k *control.Queue, keep bool) (declarer.Counts, error) {
	local, _ := o.cluster.Local(k.Metadata.Name) // it also hastens the election of a queue without a leader
	counts, err := count.onLeader(ctx, o, k.Metadata.UID, countRequest{Keep: keep})
	if err != nil && local != nil {
		return countsOf(local), err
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
	err := l.q.Keep(ctx)
	if retry.Is(err, retry.LeaderMoved) {
		err = notLeading()
	}
	return countsOf(l.q), err
}

func countsOf(q *engine.Queue) declarer.Counts {
	messages := q.Counts()
	return declarer.Counts{Ready: messages.Ready, Present: messages.Present(), Consumers: q.Consumers()}
}
