package admin

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weida/broker/control"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

// resourceRoutes serves the resources of the registry: queues, exchanges, connectors, clients and nodes.
type resourceRoutes struct {
	*observer
	changes *changeLimits
	clients *clientRequests
	parsing sync.Mutex   // held while a large body is parsed
	watches atomic.Int64 // that are open
}

var (
	paramLocal   = httpapi.Param{Name: "local", Doc: "1 asks no other node, so live is set only for what this node serves"}
	paramCurrent = httpapi.Param{
		Name: "current", Doc: "1 refuses the list unless this node has caught up with the control group's leader",
	}
	paramSetBy = httpapi.Param{
		Name: "setBy", Doc: "the status.setBy of the new resource, instead of the caller; needs the role admin",
	}
	paramCutHistory    = httpapi.Param{Name: "cutHistory", Doc: "1 allows a spec that keeps less history"}
	paramDrainDeadline = httpapi.Param{
		Name: "drainDeadline", Doc: "how long consumers may drain the queue; overrides the spec",
	}
)

func (s *resourceRoutes) routes() []httpapi.Route {
	return slices.Concat(
		s.routesOf(queues, Queue{}, List[Queue]{}, QueueRequest{}),
		s.routesOf(connectors, Connector{}, List[Connector]{}, ConnectorRequest{}),
		s.routesOf(clients, Client{}, List[Client]{}, ClientRequest{}),
		s.routesOf(exchanges, status.Exchange{}, List[status.Exchange]{}, request[control.ExchangeSpec]{}),
		s.defaultsRoutes(),
	)
}

func (s *resourceRoutes) routesOf(k kind, one, list, body any) []httpapi.Route {
	base := "/v1/" + k.plural()
	paramsList := []httpapi.Param{paramLimit, paramAfter, paramLocal, paramCurrent, paramWatch, paramWatchFrom}
	paramsCreate := []httpapi.Param{paramExpected, paramDryRun}
	if k.kind != control.KindClient && k.kind != control.KindQueueDefaults {
		paramsCreate = append(paramsCreate, paramSetBy)
	}
	paramsApply := []httpapi.Param{paramExpected, paramDryRun}
	paramsDelete := []httpapi.Param{paramExpected, paramDrainDeadline, paramDryRun}
	deleted := []httpapi.Answer{
		{Status: http.StatusAccepted, Body: one},
		{Status: http.StatusOK, Body: Gone{}}, // where nothing is left
	}
	if k.kind == control.KindQueue || k.kind == control.KindConnector {
		deleted = append(deleted, httpapi.Answer{Status: http.StatusOK, Body: one}) // of a dry run
	}
	if k.kind == control.KindClient {
		paramsApply, paramsDelete = append(paramsApply, paramTakeOver), append(paramsDelete, paramTakeOver)
		deleted[1].Body = status.Revoked{}
	}
	// Only queues and exchanges have permissions of their own. A connector reads and writes files on a node.
	toList, toRead, toChange := httpapi.ClusterViewer, httpapi.ClusterViewer, httpapi.ClusterAdmin
	if k.kind == control.KindQueue {
		toList, toRead, toChange = httpapi.AnyKey, httpapi.QueueUser, httpapi.QueueAdmin
		paramsApply = append(paramsApply, paramCutHistory, paramDefaults, paramKeep, paramFallbackReplicas)
		paramsCreate = append(paramsCreate, paramDefaults, paramKeep, paramFallbackReplicas, paramRestoredDefaults)
	}
	if k.kind == control.KindExchange {
		toList, toRead, toChange = httpapi.AnyKey, httpapi.ExchangeUser, httpapi.ExchangeAdmin
	}
	return []httpapi.Route{
		{
			Method: "GET", Path: base, Needs: toList,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.all(w, c, k) },
			Summary: "list the resources by name, or watch them", Params: paramsList,
			Answers: append(httpapi.OK(list), eventStream),
		},
		{
			Method: "POST", Path: base, Needs: toChange,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.put(w, c, k, control.Create) },
			Summary: "create a resource; refused if the name is taken", Params: paramsCreate, Body: body,
			Answers: []httpapi.Answer{{Status: http.StatusCreated, Body: one}, {Status: http.StatusOK, Body: one}},
		},
		{
			Method: "GET", Path: base + "/{name}", Needs: toRead,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.one(w, c, k) },
			Summary: "get a resource", Answers: httpapi.OK(one),
		},
		{
			Method: "PUT", Path: base + "/{name}", Needs: toChange,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.put(w, c, k, control.Apply) },
			Summary: "create a resource or change its spec; the same spec again changes nothing",
			Params:  paramsApply, Body: body,
			Answers: []httpapi.Answer{{Status: http.StatusOK, Body: one}, {Status: http.StatusCreated, Body: one}},
		},
		{
			Method: "DELETE", Path: base + "/{name}", Needs: toChange,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.remove(w, c, k) },
			Summary: "request the deletion of a resource",
			Params:  paramsDelete, Answers: deleted,
		},
	}
}

// List is the resources of one kind, or a part of them.
type List[T any] struct {
	Kind            string `json:"kind"`
	ResourceVersion uint64 `json:"resourceVersion"` // a watch can continue from it
	Items           []T    `json:"items"`
	Next            string `json:"next,omitempty"` // name of the last item, where more follow
}

// kind describes how to find and show the resources of one kind.
type kind struct {
	kind  control.Kind
	count func(*Registry) int
	meta  func(*Registry, int) *control.Metadata
	view  func(*status.Presenter, *Registry, int) any
}

var queues = kind{
	kind:  control.KindQueue,
	count: func(r *Registry) int { return len(r.Queues) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Queues[i].Metadata },
	view:  func(p *status.Presenter, r *Registry, i int) any { return p.Queue(&r.Queues[i]) },
}

var connectors = kind{
	kind:  control.KindConnector,
	count: func(r *Registry) int { return len(r.Connectors) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Connectors[i].Metadata },
	view:  func(p *status.Presenter, r *Registry, i int) any { return p.Connector(&r.Connectors[i]) },
}

var clients = kind{
	kind:  control.KindClient,
	count: func(r *Registry) int { return len(r.Clients) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Clients[i].Metadata },
	view:  func(_ *status.Presenter, r *Registry, i int) any { return &Client{Client: r.Clients[i]} },
}

var exchanges = kind{
	kind:  control.KindExchange,
	count: func(r *Registry) int { return len(r.Exchanges) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Exchanges[i].Metadata },
	view:  func(_ *status.Presenter, r *Registry, i int) any { return &status.Exchange{Exchange: r.Exchanges[i]} },
}

var nodes = kind{
	kind:  control.KindNode,
	count: func(r *Registry) int { return len(r.Nodes) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Nodes[i].Metadata },
	view:  func(p *status.Presenter, r *Registry, i int) any { return p.Member(r.Nodes[i]) },
}

// find returns the index of the first resource whose name is not below name, and whether it has that name.
func (k kind) find(r *Registry, name string) (int, bool) {
	n := k.count(r)
	i := sort.Search(n, func(i int) bool { return k.meta(r, i).Name >= name })
	return i, i < n && k.meta(r, i).Name == name
}

func (k kind) notFound(name string) error {
	return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "%s %q", k.kind, status.Clip(name))
}

// now returns the current resource, or nil.
func (s *resourceRoutes) now(k kind, name string) any {
	reg := s.node.Registry()
	if i, ok := k.find(&reg, name); ok {
		return k.view(s.localPresenter(), &reg, i)
	}
	return nil
}

// awaitCurrent catches up with the control group's leader if the query asks for that.
func (s *resourceRoutes) awaitCurrent(c *httpapi.Call) error {
	current, err := c.Flag(paramCurrent.Name)
	if current && !s.node.CatchUp(c.Context()) {
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted,
			"no leader of the control group confirms that this node's copy of the registry is current")
	}
	return err
}

// all serves a list. It encodes item by item, so that a long list is not held in memory twice.
func (s *resourceRoutes) all(w http.ResponseWriter, c *httpapi.Call, k kind) error {
	watch, err := c.Flag("watch")
	switch {
	case err != nil:
		return err
	case watch:
		return s.watch(w, c, k)
	case c.Given("resourceVersion"):
		return httpapi.Bad("resourceVersion goes with watch=1")
	}
	if err := s.awaitCurrent(c); err != nil {
		return err
	}
	who, err := c.Principal()
	if err != nil {
		return err
	}
	reg := visible(who, s.node.Registry())
	q := c.Query
	from, to := 0, k.count(&reg)
	if after, ok := q["after"]; ok {
		var found bool
		if from, found = k.find(&reg, after); found {
			from++
		}
	}
	next := ""
	if text, ok := q["limit"]; ok {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 {
			return httpapi.Bad("limit is a whole number above 0, not %q", status.Clip(text))
		}
		if limit < to-from {
			to = from + limit
			next = k.meta(&reg, to-1).Name
		}
	}
	seen := s.localPresenter()
	if local, err := c.Flag(paramLocal.Name); err != nil {
		return err
	} else if !local && k.kind != control.KindExchange && k.kind != control.KindQueueDefaults { // no live state
		seen = s.presenter(c.Context(), reg)
	}
	w.Header().Set("Content-Type", "application/json")
	b := fmt.Appendf(nil, `{"kind":"%sList","resourceVersion":%d,"items":[`, k.kind, reg.Version)
	for i := from; i < to; i++ {
		if i > from {
			b = append(b, ',')
		}
		b = append(b, bytes.TrimSpace(httpapi.Encode(redacted(who, k.view(seen, &reg, i))))...)
		if len(b) > httpapi.Chunk {
			if _, gone := w.Write(b); gone != nil {
				return nil // nobody reads the rest
			}
			b = b[:0]
		}
	}
	b = append(b, ']')
	if next != "" {
		b = append(append(b, `,"next":`...), bytes.TrimSpace(httpapi.Encode(next))...)
	}
	_, _ = w.Write(append(b, "}\n"...)) // an error means that the client has gone
	return nil
}

func (s *resourceRoutes) one(w http.ResponseWriter, c *httpapi.Call, k kind) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	reg := s.node.Registry()
	i, ok := k.find(&reg, c.Name)
	if !ok {
		return k.notFound(c.Name)
	}
	var seen *status.Presenter
	switch k.kind {
	case control.KindExchange, control.KindQueueDefaults:
		seen = s.localPresenter()
	case control.KindQueue:
		seen = s.queuePresenter(c.Context(), reg, i)
	default:
		seen = s.presenter(c.Context(), reg)
	}
	view := k.view(seen, &reg, i)
	if q, ok := view.(*Queue); ok {
		s.node.ReadState(func(state *control.State) { q.Status.UntakenDefaults = state.UntakenDefaults(c.Name) })
	}
	httpapi.WriteJSON(w, http.StatusOK, redacted(who, view))
	return nil
}

// plural returns the word for the kind in paths.
func (k kind) plural() string { return strings.TrimSuffix(strings.ToLower(string(k.kind)), "s") + "s" }
