package admin

import (
	"cmp"
	"math"
	"strconv"

	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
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
	if err := s.changes.begin(); err != nil {
		return a, err
	}
	defer s.changes.end()
	uid, err := s.queueUID(c)
	if err != nil {
		return a, err
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	before, err := s.node.AcknowledgeLoss(ctx, uid, term, dry)
	if err != nil {
		return a, refusedByQueue(err, wire.Unsafe)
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
