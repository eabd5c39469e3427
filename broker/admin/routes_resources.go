package admin

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// resourceRoutes serves the resources of the registry: queues, exchanges, connectors, clients and nodes.
type resourceRoutes struct {
	*observer
	changes  *changeLimits
	clients  *clientRequests
	parsing  sync.Mutex                                      // held while a large body is parsed
	watches  atomic.Int64                                    // that are open
	outdated func(before, after *control.QueueSpec) []string // may be nil
}

var (
	paramLocal   = httpapi.Param{Name: "local", Doc: "1 asks no other node, so live is set only for what this node serves"}
	paramCurrent = httpapi.Param{
		Name: "current", Doc: "1 refuses the list unless this node has caught up with the control group's leader",
	}
	paramSetBy = httpapi.Param{
		Name: "setBy", Doc: "the status.setBy of the new resource, instead of the caller; needs the role admin",
	}
	paramCutHistory    = httpapi.Param{Name: "cutHistory", Doc: "1 is the consent to a spec that keeps less history"}
	paramDrainDeadline = httpapi.Param{
		Name: "drainDeadline", Doc: "how long consumers may drain the queue; overrides the spec",
	}
)

func (s *resourceRoutes) routes() (all []httpapi.Route) {
	for _, k := range servedKinds {
		if k.HasManifests() {
			all = append(all, s.routesOf(k)...)
		}
	}
	all = append(all, s.revocationRoutes()...)
	all = append(all, s.reviewRoute(), s.emptyQueuesRoute())
	return append(all, httpapi.JSON(s.outdatedQueues, httpapi.Route{
		Method: "GET", Path: "/v1/outdated-queues", Needs: httpapi.ClusterViewer,
		Summary: "list the queues whose specs the present defaults would change",
	}))
}

func (s *resourceRoutes) routesOf(k *kind) []httpapi.Route {
	base := "/v1/" + k.Plural()
	paramsList := []httpapi.Param{paramLimit, paramAfter, paramLocal, paramCurrent, paramWatch, paramWatchFrom}
	paramsCreate := []httpapi.Param{paramExpected, paramDryRun, paramYes}
	if k.HasSetter {
		paramsCreate = append(paramsCreate, paramSetBy)
	}
	paramsApply := []httpapi.Param{paramExpected, paramDryRun, paramReview, paramYes}
	paramsDelete := []httpapi.Param{paramExpected, paramDrainDeadline, paramDryRun, paramReview, paramYes}
	reviewed := httpapi.Answer{Status: http.StatusOK, Body: status.Review{}}
	deleted := []httpapi.Answer{
		{Status: http.StatusAccepted, Body: k.one},
		{Status: http.StatusOK, Body: status.Revoked{}}, // where nothing is left
		reviewed,
	}
	if k.Placed {
		deleted = append(deleted, httpapi.Answer{Status: http.StatusOK, Body: k.one}) // of a dry run
	}
	if k.Kind == control.KindClient {
		paramsApply, paramsDelete = append(paramsApply, paramTakeOver), append(paramsDelete, paramTakeOver)
	}
	// Only queues and exchanges have permissions of their own. A connector reads and writes files on a node.
	toList, toRead, toChange := httpapi.ClusterViewer, httpapi.ClusterViewer, httpapi.ClusterAdmin
	if k.Kind == control.KindQueue {
		toList, toRead, toChange = httpapi.AnyKey, httpapi.QueueUser, httpapi.QueueAdmin
		paramsList = append(paramsList, paramDelays)
		paramsApply = append(paramsApply, paramCutHistory, paramDefaults, paramKeep, paramFallbackReplicas)
		paramsCreate = append(paramsCreate, paramDefaults, paramKeep, paramFallbackReplicas, paramRestoredDefaults)
	}
	if k.Kind == control.KindExchange {
		toList, toRead, toChange = httpapi.AnyKey, httpapi.ExchangeUser, httpapi.ExchangeAdmin
	}
	if k.Kind == control.KindQueue || k.Kind == control.KindExchange {
		paramsCreate = append(paramsCreate, paramIgnoreQuotas)
	}
	if k.Kind == control.KindQuota { // a team sees its own
		toList, toRead = httpapi.AnyKey, httpapi.AnyKey
	}
	return []httpapi.Route{
		{
			Method: "GET", Path: base, Needs: toList,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.all(w, c, k) },
			Summary: "list the resources by name, or watch them", Params: paramsList,
			Answers: append(httpapi.OK(k.list), eventStream),
		},
		{
			Method: "POST", Path: base, Needs: toChange,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.put(w, c, k, control.Create) },
			Summary: "create a resource; refused if the name is taken", Params: paramsCreate, Body: k.body,
			Answers: []httpapi.Answer{{Status: http.StatusCreated, Body: k.one}, {Status: http.StatusOK, Body: k.one}},
		},
		{
			Method: "GET", Path: base + "/{name}", Needs: toRead,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.one(w, c, k) },
			Summary: "get a resource", Answers: httpapi.OK(k.one),
		},
		{
			Method: "PUT", Path: base + "/{name}", Needs: toChange,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.put(w, c, k, control.Apply) },
			Summary: "create a resource or change its spec; the same spec again changes nothing",
			Params:  paramsApply, Body: k.body,
			Answers: []httpapi.Answer{
				{Status: http.StatusOK, Body: k.one}, {Status: http.StatusCreated, Body: k.one}, reviewed,
			},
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

// registryFor returns a registry that suffices to show one resource. It may lack the others.
func (s *resourceRoutes) registryFor(k *kind, name string) status.Registry {
	if k != queues && k != exchanges {
		return s.node.Registry()
	}
	return s.node.RegistryOfName(name)
}

// now returns the current resource, or nil.
func (s *resourceRoutes) now(k *kind, name string) any {
	reg := s.registryFor(k, name)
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
func (s *resourceRoutes) all(w http.ResponseWriter, c *httpapi.Call, k *kind) error {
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
	whole := s.node.Registry()
	reg := visible(who, whole)
	if delays, err := c.Flag(paramDelays.Name); err != nil {
		return err
	} else if k == exchanges {
		reg.Queues = whole.Queues
	} else if err := refuseIncomplete(c, k, reg.Queues); err != nil {
		return err
	} else if k == queues {
		reg.Queues = listedQueues(reg.Queues, delays)
	}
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
	} else if !local && k == exchanges {
		seen = s.exchangePresenter(c.Context(), reg, reg.Exchanges[from:to])
	} else if !local && k == queues {
		seen = s.pagePresenter(c.Context(), whole, reg.Queues[from:to])
	} else if !local && k == pools {
		seen = s.poolPresenter(c.Context(), whole)
	} else if !local && !k.Rule {
		seen = s.presenter(c.Context(), whole)
	}
	w.Header().Set("Content-Type", "application/json")
	b := fmt.Appendf(nil, `{"kind":"%sList","resourceVersion":%d,"items":[`, k.Kind, reg.Version)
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

func (s *resourceRoutes) one(w http.ResponseWriter, c *httpapi.Call, k *kind) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	reg := s.registryFor(k, c.Name)
	reg.Quotas = visibleQuotas(who, reg.Quotas)
	i, ok := k.find(&reg, c.Name)
	if !ok {
		return k.notFound(c.Name)
	}
	var seen *status.Presenter
	switch {
	case k == exchanges:
		seen = s.exchangePresenter(c.Context(), reg, reg.Exchanges[i:i+1])
	case k.Rule:
		seen = s.localPresenter()
	case k == queues:
		seen = s.queuePresenter(c.Context(), reg, i)
	case k == pools:
		seen = s.poolPresenter(c.Context(), reg)
	default:
		seen = s.presenter(c.Context(), reg)
	}
	view := k.view(seen, &reg, i)
	if q, ok := view.(*status.Queue); ok {
		s.node.ReadState(func(state *control.State) { q.Status.UntakenDefaults = state.UntakenDefaults(c.Name) })
	}
	httpapi.WriteJSON(w, http.StatusOK, redacted(who, view))
	return nil
}
