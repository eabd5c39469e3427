package admin

import (
	"cmp"
	"context"
	"math"
	"strconv"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/queue"
	"weida/broker/wire"
)

func (s *queueRoutes) lossRoutes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.acknowledgeLoss, httpapi.Route{
		Method: "POST", Path: "/v1/queues/{name}/acknowledge-loss", Needs: httpapi.QueueAdmin,
		Summary: "stop reporting a queue's data-loss events as problems",
		Params: []httpapi.Param{
			{Name: "term", Doc: "the term of the latest event to acknowledge; all events by default"},
			paramDryRun,
		},
	})}
}

func (s *queueRoutes) acknowledgeLoss(c *httpapi.Call) (a status.AcknowledgedLosses, err error) {
	c.Note("verb", "acknowledge-loss")
	c.Note("name", c.Name)
	term, termErr := c.Number("term", math.MaxUint64, 1, math.MaxUint64)
	dry, dryErr := c.Flag("dryRun")
	if err := cmp.Or(termErr, dryErr); err != nil {
		return a, err
	}
	before, err := changeQueue(s, c, acknowledgeLoss.with(s.ops, lossRequest{Term: term, DryRun: dry}))
	if err != nil {
		return a, err
	}
	a = status.AcknowledgedLosses{Queue: c.Name, DryRun: dry}
	a.Events, a.Remaining = status.LossesUpTo(before, term)
	if n := len(a.Events); n > 0 {
		c.Note("term", strconv.FormatUint(a.Events[n-1].Term, 10))
		c.Note("fromOffset", strconv.FormatUint(a.Events[n-1].FromOffset, 10))
	}
	c.Audit.Unchanged = len(a.Events) == 0
	return a, nil
}

// hasOpenLoss reports whether this node's replica of a queue has a data-loss event that is not acknowledged.
func (o *Operations) hasOpenLoss(uid uint64) (open bool) {
	if q := o.cluster.Queue(uid); q != nil {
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

// acknowledgeLoss returns the events as they were before it acknowledged them.
func (l ledQueue) acknowledgeLoss(ctx context.Context, r lossRequest) (before *status.DataLoss, _ *wire.Error) {
	if err := l.ConfirmLeadership(ctx); err != nil {
		return nil, err
	}
	l.Queue.Read(func(s *queue.State) { before = cluster.DataLossOf(s) })
	if before == nil || r.DryRun {
		return before, nil
	}
	// A later event must stay open, even if the command is applied after it.
	term := min(r.Term, before.Events[len(before.Events)-1].Term)
	if _, err := l.Ask(ctx, queue.Command{Kind: queue.AcknowledgeLoss, Term: term}); err != nil {
		return nil, &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
	}
	return before, nil
}
