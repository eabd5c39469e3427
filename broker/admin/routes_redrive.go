package admin

import (
	"strconv"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/wire"
)

func (s *queueRoutes) redriveRoutes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.redrive, httpapi.Route{
		Method: "POST", Path: "/v1/queues/{name}/redrive", Needs: httpapi.QueueAdmin,
		Summary: "move a dead-letter queue's ready messages back to their origin",
		Params: []httpapi.Param{
			{Name: "to", Doc: "the queue that gets all messages, instead of their origin"},
			{Name: "from", Doc: "move only the messages that came from this queue"},
			{Name: "count", Doc: "the most messages to move"},
			{Name: "start", Doc: "the lowest offset; to continue, next of the previous response"},
			{Name: "end", Doc: "the offset after the highest one; to continue, end of the previous response"},
			{Name: "allowDrops", Doc: "1 goes on although a target's policy then drops messages"},
			paramDryRun, paramYes,
		},
	})}
}

func (s *queueRoutes) redrive(c *httpapi.Call) (res status.RedriveResponse, err error) {
	r, err := parseRedrive(c)
	if err != nil {
		return res, err
	}
	if err := s.findTargets(c, &r); err != nil {
		return res, err
	}
	if r.To != 0 && !r.DryRun { // otherwise each message returns to the queue that its publisher has chosen
		if err := s.admitTransfer(c, false, r.AllowDrops); err != nil {
			return res, err
		}
	}
	if err := s.changes.begin(c); err != nil {
		return res, err
	}
	defer s.changes.end(c)
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err = s.node.Redrive(ctx, r)
	c.Note("moved", strconv.FormatUint(res.Moved, 10))
	c.Audit.Unchanged = res.Moved == 0
	if err != nil {
		no := refusedByQueue(err, wire.QueueFull, wire.QueueClosing, wire.QueueDeleted, wire.TooLarge, wire.BadRequest,
			wire.OutOfRange)
		no.Now = &res // what was done before the error
		return res, no
	}
	return res, nil
}

func parseRedrive(c *httpapi.Call) (r status.Redrive, err error) {
	for _, p := range []struct {
		name  string
		least uint64
		into  *uint64
	}{{"count", 1, &r.Count}, {"start", 0, &r.Start}, {"end", 1, &r.End}} {
		if text, given := c.Query[p.name]; given {
			if *p.into, err = strconv.ParseUint(text, 10, 64); err != nil || *p.into < p.least {
				return r, httpapi.Bad("parameter %s is a whole number, %d or more, not %q", p.name, p.least, status.Clip(text))
			}
		}
	}
	for _, name := range []string{"to", "from"} {
		if c.Given(name) && c.Query[name] == "" {
			return r, httpapi.Bad("parameter %s is empty; name a queue, or leave it out", name)
		}
	}
	if c.Query["to"] == c.Name {
		return r, httpapi.Bad("to names the queue itself")
	}
	r.From = c.Query["from"]
	if r.AllowDrops, err = c.Flag("allowDrops"); err != nil {
		return r, err
	}
	if r.AllowDrops {
		c.Note("allowDrops", "true")
	}
	r.DryRun, err = c.Flag("dryRun")
	return r, err
}

// findTargets sets the uids of a redrive. It checks a permission before it tells whether a queue exists.
func (s *queueRoutes) findTargets(c *httpapi.Call, r *status.Redrive) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	to := c.Query["to"]
	if err = needs("a redrive", who, access.Consume, c.Name); err == nil && to != "" {
		err = needs("a redrive", who, access.Publish, to)
	}
	if err != nil {
		return err
	}
	reg := s.node.Registry()
	if r.Queue, err = uidOf(&reg, c.Name); err != nil {
		return err
	}
	if to != "" {
		r.To, err = uidOf(&reg, to)
		return err
	}
	for i := range reg.Queues {
		switch q := &reg.Queues[i]; {
		case q.Spec.Delays, q.Spec.Delivery.DeadLetterQueue != c.Name && q.Spec.Delivery.DeadLetterExchange == "":
		case who.May(access.Publish, q.Metadata.Name):
			r.Allowed = append(r.Allowed, q.Metadata.UID)
		default:
			r.Denied = append(r.Denied, q.Metadata.UID)
		}
	}
	return nil
}
