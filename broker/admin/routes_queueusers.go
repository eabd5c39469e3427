package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/http"
	"slices"
	"strconv"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/text/duration"
)

// queueUsers lists and ends the users of a queue, whichever node leads it. Tests replace it.
type queueUsers interface {
	Subscriptions(ctx context.Context, uid uint64, page status.UsersPage) (status.SubscriptionList, error)
	Producers(ctx context.Context, uid uint64, page status.UsersPage) (status.ProducerList, error)
	// End returns the ids that it has ended, in order. After wire.MutationIndeterminate, any of them may have ended.
	End(ctx context.Context, uid uint64, r status.EndRequest) ([]string, error)
}

func (s *queueRoutes) userRoutes() []httpapi.Route {
	paging := []httpapi.Param{
		{
			Name: "limit",
			Doc:  "the most items to return, up to " + strconv.Itoa(status.UsersPageMax) + ", which is the default",
		},
		{Name: "after", Doc: "the next of the previous page"},
	}
	ending := []httpapi.Param{
		{Name: "id", Doc: "end this one, even if it is connected"},
		{Name: "idle", Doc: "end all that are not connected and have been idle for this long, such as 24h"},
		paramDryRun,
	}
	const subscriptions, producers = "/v1/queues/{name}/subscriptions", "/v1/queues/{name}/producers"
	end := func(kind status.UserKind) func(*httpapi.Call) (status.EndResponse, error) {
		return func(c *httpapi.Call) (status.EndResponse, error) { return s.endUsers(c, kind) }
	}
	return []httpapi.Route{
		s.backlogRoute(), s.messageGroupsRoute(),
		httpapi.JSON(listUsers(s, queueUsers.Subscriptions), httpapi.Route{
			Method: "GET", Path: subscriptions, Needs: httpapi.QueueViewer,
			Summary: "list a queue's subscriptions by id", Params: paging,
		}),
		httpapi.JSON(end(status.Subscriptions), httpapi.Route{
			Method: "DELETE", Path: subscriptions, Needs: httpapi.QueueAdmin,
			Summary: "end subscriptions; their unsettled messages return to the queue",
			Params:  append(slices.Clone(ending), paramYes),
		}),
		httpapi.JSON(listUsers(s, queueUsers.Producers), httpapi.Route{
			Method: "GET", Path: producers, Needs: httpapi.QueueViewer,
			Summary: "list a queue's producer ids", Params: paging,
		}),
		httpapi.JSON(end(status.Producers), httpapi.Route{
			Method: "DELETE", Path: producers, Needs: httpapi.QueueAdmin,
			Summary: "end producer ids; any key may use them again, but not their old sequences", Params: ending,
		}),
	}
}

// listUsers returns the function of a route that serves one page of a list.
func listUsers[L status.SubscriptionList | status.ProducerList](
	s *queueRoutes, list func(queueUsers, context.Context, uint64, status.UsersPage) (L, error),
) func(*httpapi.Call) (L, error) {
	return func(c *httpapi.Call) (items L, err error) {
		page, err := usersPage(c)
		if err != nil {
			return items, err
		}
		return askQueue(s, c, func(ctx context.Context, uid uint64) (L, error) { return list(s.users, ctx, uid, page) })
	}
}

func (s *queueRoutes) endUsers(c *httpapi.Call, kind status.UserKind) (a status.EndResponse, err error) {
	c.Note("verb", "delete")
	c.Note("kind", string(kind))
	c.Note("name", c.Name)
	r, err := endRequest(c, kind)
	if err != nil {
		return a, err
	}
	if kind == status.Subscriptions && !r.DryRun {
		if err := s.admitReturns(c, r); err != nil {
			return a, err
		}
	}
	ids, err := changeQueue(s, c, func(ctx context.Context, uid uint64) ([]string, error) {
		return s.users.End(ctx, uid, r)
	})
	switch {
	case err != nil:
		return a, err
	case len(r.ID) > 0 && len(ids) == 0:
		return a, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "the %s of queue %s do not include %q", kind,
			httpapi.Quoted(c.Name), r.ID)
	}
	c.Note("count", strconv.Itoa(len(ids)))
	c.Audit.Unchanged = len(ids) == 0
	return status.EndResponse{IDs: append([]string{}, ids...), DryRun: r.DryRun}, nil
}

// admitReturns refuses the end of subscriptions without the caller's consent, if their messages may then be deleted.
func (s *queueRoutes) admitReturns(c *httpapi.Call, r status.EndRequest) error {
	var q control.Queue
	s.node.ReadState(func(state *control.State) { q, _ = state.Queue(c.Name) })
	returned := &harm.Return{Policy: q.Spec.Delivery, Count: 1, UsesAttempt: true}
	if v, err := s.judge(c, harm.Change{Return: returned}); err != nil || len(v.Harms) == 0 { // it needs no count
		return err
	}
	var err error
	returned.Count, err = askQueue(s, c, func(ctx context.Context, uid uint64) (uint64, error) {
		return s.unsettledOf(ctx, uid, r)
	})
	if err != nil {
		return err
	}
	v, err := s.judge(c, harm.Change{Return: returned})
	return cmp.Or(err, requireConsent(c, v.Harms))
}

// unsettledOf counts the messages of the subscriptions that a request would end.
func (s *queueRoutes) unsettledOf(ctx context.Context, uid uint64, r status.EndRequest) (count uint64, _ error) {
	r.DryRun = true
	ids, err := s.users.End(ctx, uid, r)
	for page := (status.UsersPage{Limit: status.UsersPageMax}); err == nil && len(ids) > 0; {
		var list status.SubscriptionList
		list, err = s.users.Subscriptions(ctx, uid, page)
		for _, sub := range list.Items {
			if slices.Contains(ids, sub.ID) {
				count += sub.Unsettled
			}
		}
		if err != nil || list.Next == "" {
			break
		}
		page.From, err = hex.DecodeString(list.Next)
	}
	return count, err
}

func usersPage(c *httpapi.Call) (page status.UsersPage, err error) {
	if page.From, err = hex.DecodeString(c.Query["after"]); err != nil {
		return page, httpapi.Bad("after is the next of the previous page, not %q", status.Clip(c.Query["after"]))
	}
	page.Limit, err = pageLimit(c, status.UsersPageMax)
	return page, err
}

// pageLimit reads the parameter limit. It returns most if the parameter is absent or higher.
func pageLimit(c *httpapi.Call, most int) (int, error) {
	text, given := c.Query["limit"]
	if !given {
		return most, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, httpapi.Bad("limit is a number from 1 on, not %q", status.Clip(text))
	}
	return min(n, most), nil
}

func endRequest(c *httpapi.Call, kind status.UserKind) (r status.EndRequest, err error) {
	r = status.EndRequest{Kind: kind, ID: []byte(c.Query["id"])}
	switch {
	case c.Given("id") == c.Given("idle"):
		return r, httpapi.Bad("give either id or idle")
	case c.Given("idle"):
		if r.Idle, err = duration.Parse(c.Query["idle"]); err != nil || r.Idle < 0 {
			return r, httpapi.Bad("idle is a time such as 90s or 24h, not %q", status.Clip(c.Query["idle"]))
		}
	case len(r.ID) == 0 || len(r.ID) > wire.IDMax:
		return r, httpapi.Bad("id has %d bytes; it must have 1 to %d", len(r.ID), wire.IDMax)
	}
	r.DryRun, err = c.Flag("dryRun")
	return r, err
}
