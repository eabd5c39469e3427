package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/filter"
	"weida/broker/api/status"
	"weida/broker/wire"
)

// searchCountDefault is how many offsets a search without a count returns at most.
const searchCountDefault = 100

// selectionRoutes searches messages, and removes or moves selected ones.
type selectionRoutes struct {
	*queueRoutes
	messages *httpmsg.Server
}

func (s selectionRoutes) routes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.search, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/search", Needs: httpapi.QueueConsumer,
			Summary: "find the offsets of the messages that meet all conditions, as far as one request reads",
			Params: []httpapi.Param{
				{Name: "group", Doc: "the message group"},
				{Name: "header", Doc: "KEY=VALUE; it may be given up to 16 times", Repeats: true},
				{Name: "contains", Doc: "a part of the body; likewise", Repeats: true},
				{Name: "matches", Doc: "a regular expression of RE2 that matches a part of the body; likewise", Repeats: true},
				{Name: "count", Doc: "the most offsets to return; 100 by default, at most 10000"},
				{Name: "from", Doc: "the lowest offset; to continue, next of the previous response"},
				{Name: "end", Doc: "the offset after the highest one; to continue, end of the previous response"},
			},
		}),
		httpapi.JSON(func(c *httpapi.Call) (status.SelectionResponse, error) { return s.take(c, "remove") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/remove", Needs: httpapi.QueueAdmin,
			Summary: "delete up to 256 messages by their offsets", Params: []httpapi.Param{paramDryRun},
			Body: status.Selection{},
		}),
		httpapi.JSON(func(c *httpapi.Call) (status.SelectionResponse, error) { return s.take(c, "move") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/move", Needs: httpapi.QueueAdmin,
			Summary: "move up to 256 messages to another queue, once and in order",
			Params:  []httpapi.Param{{Name: "to", Doc: "the queue that gets the messages; required"}, paramDryRun, paramYes},
			Body:    status.Selection{},
		}),
	}
}

func (s selectionRoutes) search(c *httpapi.Call) (r status.SearchResult, err error) {
	c.Audit.Logged = true
	c.Note("verb", "search")
	c.Note("name", c.Name)
	q, err := parseSearch(c)
	if err = cmp.Or(err, s.messages.CheckServes(c)); err != nil { // a search reveals what messages contain
		return r, err
	}
	return askQueue(s.queueRoutes, c, func(ctx context.Context, uid uint64) (status.SearchResult, error) {
		return s.node.Search(ctx, uid, q)
	})
}

func parseSearch(c *httpapi.Call) (q status.SearchQuery, err error) {
	values := c.URL.Query()
	for _, name := range []string{"group", "contains", "matches"} {
		if slices.Contains(values[name], "") {
			return q, httpapi.Bad("the parameter %s is empty, and would select every message; leave it out to mean that", name)
		}
	}
	count, countErr := c.Number("count", searchCountDefault, 1, status.SearchCountMax)
	from, fromErr := c.Number("from", 0, 0, math.MaxUint64)
	end, endErr := c.Number("end", 0, 1, math.MaxUint64)
	if err := cmp.Or(countErr, fromErr, endErr); err != nil {
		return q, err
	}
	q = status.SearchQuery{Group: []byte(c.Query["group"]), From: from, End: end, Count: int(count)}
	q.AddBodyConditions(values["contains"], values["matches"])
	for _, header := range values["header"] {
		q.Headers = append(q.Headers, []byte(header))
	}
	if _, err := filter.Compile(&q); err != nil {
		return q, httpapi.Bad("%v", err)
	}
	return q, nil
}

// take removes or moves the messages of a selection.
func (s selectionRoutes) take(c *httpapi.Call, verb string) (a status.SelectionResponse, err error) {
	c.Note("verb", verb)
	c.Note("name", c.Name)
	var r status.SelectionRequest
	if r.Selection, r.DryRun, err = readLever[status.Selection](c); err != nil {
		return a, err
	}
	if n := len(r.Offsets); n == 0 || n > status.SelectionMax {
		return a, httpapi.Bad("offsets has %d items; it must have 1 to %d", n, status.SelectionMax)
	}
	c.Note("offsets", fmt.Sprint(r.Offsets))
	if r.AllowDrops {
		if verb != "move" {
			return a, httpapi.Bad("allowDrops applies only to a move")
		}
		c.Note("allowDrops", "true")
	}
	if verb == "move" {
		if r.To, err = s.moveTarget(c); err != nil {
			return a, err
		}
	}
	if verb == "move" && !r.DryRun {
		if err := s.admitTransfer(c, true, r.AllowDrops); err != nil {
			return a, err
		}
	}
	a, err = changeQueue(s.queueRoutes, c, func(ctx context.Context, uid uint64) (status.SelectionResponse, error) {
		if r.UID != 0 && r.UID != uid {
			return a, httpapi.Refuse(http.StatusConflict, wire.MessageUnavailable,
				"the queue was deleted and created again after the search, so the offsets name other messages")
		}
		return s.node.TakeSelection(ctx, uid, r)
	})
	a.Queue, a.To, a.DryRun = c.Name, c.Query["to"], r.DryRun
	c.Note("count", strconv.FormatUint(a.Count, 10))
	c.Audit.Unchanged = a.Count == 0
	if no, refused := errors.AsType[*httpapi.Refusal](err); refused && a.Count > 0 {
		no.Now = &a // what was done before the error
	}
	return a, err
}

// moveTarget returns the uid of the queue that a move names. Only a caller with the permissions learns whether it
// exists.
func (s selectionRoutes) moveTarget(c *httpapi.Call) (uint64, error) {
	to := c.Query["to"]
	if to == "" || to == c.Name {
		return 0, httpapi.Bad("the parameter to must name another queue")
	}
	who, err := c.Principal()
	if err == nil {
		err = cmp.Or(needs("a move", who, access.Consume, c.Name), needs("a move", who, access.Publish, to))
	}
	if err != nil {
		return 0, err
	}
	return s.uidOfQueue(c, to)
}
