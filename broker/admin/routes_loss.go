package admin

import (
	"cmp"
	"context"
	"math"
	"strconv"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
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
	before, err := changeQueue(s, c, func(ctx context.Context, uid uint64) (*status.DataLoss, error) {
		return s.node.AcknowledgeLoss(ctx, uid, term, dry)
	})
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
