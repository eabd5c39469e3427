package admin

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

// The number of queues in an overview.
const (
	overviewRows    = 50
	overviewRowsMax = 500
)

// overviewRoutes serves the routes from which the web page reads.
type overviewRoutes struct {
	*observer
	sampler status.Sampler
}

func (s *overviewRoutes) routes() []httpapi.Route {
	return append(s.activityRoutes(), []httpapi.Route{
		httpapi.JSON(redacting(s.overview, redactOverview), httpapi.Route{
			Method: "GET", Path: "/v1/overview", Needs: httpapi.AnyKey,
			Summary: "the cluster's health and one page of its queues, from a recent sample",
			Params: []httpapi.Param{
				{Name: "search", Doc: "return only queues whose name contains this text, in any case"},
				{Name: "virtualHost", Doc: "return only queues whose name begins with this and a slash; / means none"},
				{Name: "sort", Doc: "one of " + rowKeyNames() + "; a leading - reverses the order"},
				{Name: "offset", Doc: "skip this many queues; beyond the end, the last page is returned"},
				paramLimit,
			},
		}),
		httpapi.JSON(s.queueOverview, httpapi.Route{
			Method: "GET", Path: "/v1/overview/queues/{name}", Needs: httpapi.QueueUser,
			Summary: "a queue with its group and replicas",
		}),
		httpapi.JSON(s.latency, httpapi.Route{
			Method: "GET", Path: "/v1/latency", Needs: httpapi.ClusterViewer,
			Summary: "each node's histograms of publish latency, by level of evidence",
		}),
	}...)
}

func rowKeyNames() string { return strings.Join(status.SortKeys(), ", ") }

func parseRowQuery(c *httpapi.Call) (q status.RowQuery, err error) {
	q.Search, q.VirtualHost = strings.ToLower(c.Query["search"]), c.Query["virtualHost"]
	q.Sort, q.Reverse = strings.CutPrefix(cmp.Or(c.Query["sort"], "name"), "-")
	if !slices.Contains(status.SortKeys(), q.Sort) {
		return q, httpapi.Bad("sort is one of %s, not %q", rowKeyNames(), status.Clip(c.Query["sort"]))
	}
	text := cmp.Or(c.Query["offset"], "0")
	if q.Offset, err = strconv.Atoi(text); err != nil || q.Offset < 0 {
		return q, httpapi.Bad("offset is a whole number, not %q", status.Clip(text))
	}
	text = cmp.Or(c.Query["limit"], strconv.Itoa(overviewRows))
	if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > overviewRowsMax {
		return q, httpapi.Bad("limit is a whole number from 1 to %d, not %q", overviewRowsMax, status.Clip(text))
	}
	return q, nil
}

func (s *overviewRoutes) overview(c *httpapi.Call) (status.Overview, error) {
	q, err := parseRowQuery(c)
	if err != nil {
		return status.Overview{}, err
	}
	who, err := c.Principal()
	if err != nil {
		return status.Overview{}, err
	}
	if !who.SeesStatus() {
		q.Only = func(queue string) bool { return httpapi.MaySee(who, queue) }
	}
	return s.sampler.Overview(q, func() (*status.Cluster, status.Health, status.Counters) {
		// Other requests use the sample too, so the end of this request must not make a node look unreachable.
		ctx := context.WithoutCancel(c.Context())
		return s.addPooledCounts(ctx, s.cluster(ctx)), s.node.Health(), s.node.Counters()
	}), nil
}

func (o *observer) queueOverview(c *httpapi.Call) (status.QueueOverview, error) {
	reg := o.node.RegistryOfName(c.Name)
	i, ok := queues.find(&reg, c.Name)
	if !ok {
		return status.QueueOverview{}, queues.notFound(c.Name)
	}
	return status.OverviewOfQueue(o.clusterOfQueue(c.Context(), reg, i), o.node.Live), nil
}

func (s *overviewRoutes) latency(c *httpapi.Call) (list status.LatencyList, err error) {
	for _, f := range s.groupFacts(c.Context(), status.ControlID) {
		n := status.NodeLatency{Node: f.Name, Why: f.Why, Levels: f.Latency}
		if n.Levels == nil {
			n.Levels = map[string]status.Histogram{}
			n.Why = cmp.Or(n.Why, "its version does not measure latency")
		}
		list.Nodes = append(list.Nodes, n)
	}
	return list, nil
}
