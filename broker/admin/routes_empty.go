package admin

import (
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

func (s *resourceRoutes) emptyQueuesRoute() httpapi.Route {
	return httpapi.JSON(s.emptyQueues, httpapi.Route{
		Method: "POST", Path: "/v1/empty-queues", Needs: httpapi.ClusterAdmin, Body: status.EmptyQueues{},
		Summary: "list those of some queues that are dormant and empty; it opens no replica, and changes nothing",
	})
}

func (s *resourceRoutes) emptyQueues(c *httpapi.Call) (a status.EmptyQueues, _ error) {
	c.Audit.Unchanged = true
	var r status.EmptyQueues
	if err := readJSON(c, &r); err != nil {
		return a, err
	}
	if r.Items == nil {
		return a, httpapi.WrongField("items", "the list of queues is missing")
	}
	if n := len(r.Items); n > status.EmptyQueuesMax {
		return a, httpapi.WrongField("items", "a request has at most %d queues, not %d", status.EmptyQueuesMax, n)
	}
	a.Items = append([]status.EmptyQueue{}, s.ops.c.Closer.EmptyQueues(c.Context(), r.Items)...)
	return a, nil
}
