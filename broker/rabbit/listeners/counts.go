package listeners

import (
	"context"

	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/declare"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// countRequest asks a queue's leader for the counts that the AMQP listener reports.
type countRequest struct {
	Keep    bool `json:"keep"`             // the request is a use of the queue, which postpones the end of its lifetime
	Passive bool `json:"passive,omitzero"` // that use is no declare; see engine.Queue.Keep
}

var count = cluster.DeclareOnLeader("count", nil, serveCount)

// CountQueue returns the counts of a queue's leader. With an error, it returns those of this node's replica. The kept
// messages of a stream count as ready, and its readers as consumers.
func (p *Peers) CountQueue(ctx context.Context, k *control.Queue, use declare.Use) (declare.Counts, error) {
	local, _ := p.cluster.Local(k.Metadata.Name) // it also hastens the election of a queue without a leader
	request := countRequest{Keep: use != declare.NoUse, Passive: use == declare.PassiveUse}
	counts, err := count.OnLeader(ctx, p.cluster, k.Metadata.UID, request)
	if err != nil && local != nil {
		counts = countsOf(local)
	}
	if k.Spec.Stream {
		counts.Ready, counts.Consumers = counts.Kept, counts.Readers
	}
	return counts, err
}

func serveCount(l cluster.LedQueue, ctx context.Context, r countRequest) (declare.Counts, *wire.Error) {
	if !r.Keep {
		// A deletion may depend on the counts, so they must not be those of a former leader.
		if err := l.ConfirmLeadership(ctx); err != nil {
			return declare.Counts{}, err
		}
		return countsOf(l.Queue), nil
	}
	err := l.Queue.Keep(ctx, r.Passive)
	if retry.Is(err, retry.LeaderMoved) {
		err = cluster.NotLeading()
	}
	return countsOf(l.Queue), err
}

func countsOf(q *engine.Queue) declare.Counts {
	consumers := q.Consumers() // first, because a consumer returns its messages before it ends
	messages := q.Counts()
	history, _, _ := q.History() // zero without one
	var origins []declare.Origin
	var next uint64
	q.Read(func(s *queue.State) { origins, next = originsOf(s), s.Next() })
	return declare.Counts{
		Ready: messages.Ready, Present: messages.Present(), Consumers: consumers, Kept: history.Messages,
		Readers: history.Connected, ReadersMayReturn: q.ReadersMayReturn(), Origins: origins, Next: next,
	}
}

// originsOf lists the origins of a restored history, the latest first.
func originsOf(s *queue.State) (origins []declare.Origin) {
	if s.HistoryOrigin().UID == 0 {
		return nil
	}
	all := s.OriginsOfBackup(0) // the last is the queue itself
	for i := len(all) - 2; i >= 0; i-- {
		origins = append(origins, declare.Origin{UID: all[i].UID, End: all[i].End})
	}
	return origins
}
