package operations

import (
	"context"

	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/wire"
)

// dataLossOf returns the data-loss events of a queue, or nil if it has had none.
func dataLossOf(s *queue.State) *status.DataLoss {
	count, latest := s.Losses()
	if count == 0 {
		return nil
	}
	d := &status.DataLoss{Count: count, Acknowledged: s.AcknowledgedLosses()}
	for _, l := range latest {
		d.Events = append(d.Events, status.LossEvent(l))
	}
	return d
}

// hasOpenLoss reports whether this node's replica of a queue has a data-loss event that is not acknowledged.
func (o *Node) hasOpenLoss(uid uint64) (open bool) {
	if q := o.openQueue(uid); q != nil {
		q.Read(func(s *queue.State) {
			count, _ := s.Losses()
			open = count > s.AcknowledgedLosses()
		})
	}
	return open
}

// lossRequest asks a queue's leader to acknowledge its data-loss events up to a term.
type lossRequest struct {
	Term   uint64 `json:"term"`
	DryRun bool   `json:"dryRun"`
}

var acknowledgeLoss = declareOnLeader(leaderCall[lossRequest, *status.DataLoss]{
	name:    "loss",
	changes: func(r lossRequest) bool { return !r.DryRun }, serve: ledQueue.acknowledgeLoss,
})

// AcknowledgeLoss implements admin.Node.
func (o *Node) AcknowledgeLoss(ctx context.Context, uid, term uint64, dry bool) (*status.DataLoss, error) {
	return acknowledgeLoss.onLeader(ctx, o, uid, lossRequest{Term: term, DryRun: dry})
}

// acknowledgeLoss returns the events as they were before it acknowledged them.
func (l ledQueue) acknowledgeLoss(ctx context.Context, r lossRequest) (before *status.DataLoss, _ *wire.Error) {
	if err := l.confirmLeadership(ctx); err != nil {
		return nil, err
	}
	l.q.Read(func(s *queue.State) { before = dataLossOf(s) })
	if before == nil || r.DryRun {
		return before, nil
	}
	// A later event must stay open, even if the command is applied after it.
	term := min(r.Term, before.Events[len(before.Events)-1].Term)
	if _, err := l.ask(ctx, queue.Command{Kind: queue.AcknowledgeLoss, Term: term}); err != nil {
		return nil, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
	}
	return before, nil
}
