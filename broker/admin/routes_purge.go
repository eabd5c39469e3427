package admin

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/internal/text/timestamp"
)

// purgeRoutes purges a queue on behalf of the caller, so the queue's leader checks the permission too.
type purgeRoutes struct {
	*queueRoutes
	gateway *gateway.Gateway // nil refuses every request
}

func (s purgeRoutes) routes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.purge, httpapi.Route{
		Method: "POST", Path: "/v1/queues/{name}/purge", Needs: httpapi.QueueAdmin,
		Summary: "delete all messages that are not being delivered, or those of the history",
		Params: []httpapi.Param{
			paramDryRun,
			{Name: "history", Doc: "1 cuts the history, and leaves the backlog as it is"},
			{Name: "before", Doc: "with history: cut only the messages below this offset"},
			{Name: "uid", Doc: "refuse the purge unless the queue has this uid"},
		},
	})}
}

func (s purgeRoutes) purge(c *httpapi.Call) (a status.PurgeResponse, err error) {
	c.Note("verb", "purge")
	c.Note("name", c.Name)
	dry, dryErr := c.Flag("dryRun")
	history, historyErr := c.Flag("history")
	before, beforeErr := c.Number("before", wire.InstanceMax, 0, wire.InstanceMax)
	seen, uidErr := c.Number("uid", 0, 1, wire.InstanceMax)
	if err := cmp.Or(dryErr, historyErr, beforeErr, uidErr); err != nil {
		return a, err
	}
	if c.Given("before") && !history {
		return a, httpapi.Bad("the parameter before needs history=1")
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	if uid, err := s.queueUID(c); err != nil {
		return a, err
	} else if seen != 0 && seen != uid {
		return a, httpapi.Refuse(http.StatusConflict, wire.MessageUnavailable,
			"the queue was deleted and created again, so it has other messages than you saw")
	}
	if err := s.checkBefore(c, before); err != nil {
		return a, err
	}
	if dry {
		return s.count(c, history, before)
	}
	if s.gateway == nil {
		return a, httpapi.Refuse(http.StatusNotImplemented, wire.BadRequest, "this node cannot purge")
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	var purged client.Purged
	var failure *wire.Error
	if history {
		purged, failure = s.gateway.CutHistory(ctx, c.Caller.Who.Key, c.Name, before)
	} else {
		purged, failure = s.gateway.Purge(ctx, c.Caller.Who.Key, c.Name)
	}
	if failure != nil {
		return a, notPurged(c.Name, failure)
	}
	c.Note("count", strconv.FormatUint(purged.Count, 10))
	c.Audit.Unchanged = purged.Count == 0
	return status.PurgeResponse{Queue: c.Name, Purged: purged.Count, Left: purged.Left}, nil
}

// checkBefore refuses a time in the place of an offset.
func (s purgeRoutes) checkBefore(c *httpapi.Call, before uint64) error {
	if timestamp.CheckOffset(before, 0, time.Now()) == nil {
		return nil
	}
	o, err := s.queueOverview(c)
	if err != nil {
		return err
	}
	var end uint64
	if live := o.Queue.Live; live != nil && live.History != nil {
		end = live.History.End
	}
	if err := timestamp.CheckOffset(before, end, time.Now()); err != nil {
		return httpapi.Bad("the parameter before: %v", err)
	}
	return nil
}

// count answers a dry run from the counts of the queue's leader.
func (s purgeRoutes) count(c *httpapi.Call, history bool, before uint64) (a status.PurgeResponse, err error) {
	o, err := s.queueOverview(c)
	if err != nil {
		return a, err
	}
	live := o.Queue.Live
	if live == nil {
		return a, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotLeader, "no node that leads the queue answers")
	}
	switch h := live.History; {
	case history && h == nil:
		return a, notPurged(c.Name, &wire.Error{Code: wire.NoHistory})
	case history:
		left := min(h.End-min(before, h.End), h.Messages)
		return status.PurgeResponse{Queue: c.Name, Purged: h.Messages - left, Left: left, DryRun: true}, nil
	case o.Queue.Spec.Stream:
		return a, notPurged(c.Name, &wire.Error{Code: wire.IsStream})
	}
	return status.PurgeResponse{
		Queue: c.Name, Purged: live.Present() - live.Unsettled, Left: live.Unsettled, DryRun: true,
	}, nil
}

func notPurged(queue string, e *wire.Error) error {
	switch e.Code {
	case wire.UnknownQueue, wire.QueueDeleted:
		return queues.notFound(queue)
	case wire.NotAllowed:
		return httpapi.NotAllowed("%s", e.Detail)
	case wire.NoHistory, wire.IsStream:
		return httpapi.Refuse(http.StatusConflict, e.Code, "%s", e.Detail)
	case wire.NotReady:
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted, "no node that leads the queue answers")
	case wire.Stopping: // the leader may have proposed the purge before it stopped
		return httpapi.Refuse(http.StatusGatewayTimeout, wire.MutationIndeterminate, "the queue's leader has stopped")
	default:
		return notAnswered(e)
	}
}
