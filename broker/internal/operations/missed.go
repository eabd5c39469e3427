package operations

import (
	"context"

	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// missedCopy names an exclusive queue that has not got a message which was routed to it.
type missedCopy struct {
	Queue string            `json:"queue"`
	Owner control.Exclusive `json:"owner"`
}

var reportMissedCopy = nodeFunc("missedCopy", feature.MissedCopies,
	func(o *Node, _ context.Context, m missedCopy) (none, error) {
		o.Ports.AMQP.Load().CopyMissed(m.Queue, m.Owner)
		return none{}, nil
	})

// ReportMissedCopy implements exchange.Options.ReportMissed.
func (o *Node) ReportMissedCopy(ctx context.Context, uid uint64) bool {
	var q control.Queue
	var node control.Node
	o.registry.Read(func(s *control.State) {
		q, _ = s.QueueOf(uid)
		node, _ = s.Node(q.Spec.Lifetime.Exclusive.Node)
	})
	if node.Number() == 0 || o.cluster.Version() < feature.MissedCopies {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	_, err := reportMissedCopy.on(ctx, o, node.Number(), missedCopy{q.Metadata.Name, q.Spec.Lifetime.Exclusive})
	return err == nil
}
