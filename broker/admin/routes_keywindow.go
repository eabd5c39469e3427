package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

const keyWindowPath = "/v1/exchanges/{name}/key-window"

// keyWindowKeysMax is as many routing keys as a batch can have.
const keyWindowKeysMax = 1000

func (s *resourceRoutes) keyWindowRoutes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.keyWindow, httpapi.Route{
		Method: "POST", Path: keyWindowPath, Needs: httpapi.ExchangePublisher, Body: status.KeyWindowRequest{},
		Summary: "how long all queues that some routing keys reach remember an idempotency key; changes nothing",
	})}
}

// keyWindow tells a publisher for how long a retry is safe. The publisher need not have a permission on the queues.
func (s *resourceRoutes) keyWindow(c *httpapi.Call) (a status.KeyWindow, err error) {
	var r status.KeyWindowRequest
	if err := readJSON(c, &r); err != nil {
		return a, err
	}
	if n := len(r.RoutingKeys); n == 0 || n > keyWindowKeysMax {
		return a, httpapi.WrongField("routingKeys", "a request has 1 to %d keys, not %d", keyWindowKeysMax, n)
	}
	reached, err := s.reachedQueues(c, r.RoutingKeys)
	if err != nil {
		return a, err
	}
	reg := s.node.RegistryOfName(c.Name)
	reg.Queues = s.queuesOf(reached)
	found := lists.Filter(reg.Queues, func(q control.Queue) bool { return reached[q.Metadata.UID] })
	presenter := s.pagePresenter(c.Context(), reg, found)
	for i := range found {
		q := &found[i]
		live := presenter.Queue(q).Live
		if live == nil {
			return a, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady,
				"this node does not reach the leader of the queue %s", httpapi.Quoted(q.Metadata.Name))
		}
		remembers := q.Spec.Deduplication.WithDefaults()
		a.Keys = min(cmp.Or(a.Keys, remembers.Keys), remembers.Keys)
		seconds := time.Duration(remembers.Window).Seconds()
		if live.KeyWindowSeconds != 0 {
			seconds = min(seconds, live.KeyWindowSeconds)
		}
		if a.Seconds == nil || seconds < *a.Seconds {
			a.Seconds = &seconds
		}
	}
	return a, nil
}

// queuesOf returns the queues with some uids and the records of their pools, in order of name.
func (s *resourceRoutes) queuesOf(uids map[uint64]bool) []control.Queue {
	found := make(map[uint64]control.Queue)
	s.node.ReadState(func(state *control.State) {
		for uid := range uids {
			if group, exists := state.GroupOf(uid); exists {
				found[group.Metadata.UID] = group
				found[uid], _ = state.QueueOf(uid)
			}
		}
	})
	byName := func(a, b control.Queue) int { return cmp.Compare(a.Metadata.Name, b.Metadata.Name) }
	return slices.SortedFunc(maps.Values(found), byName)
}

// reachedQueues returns the uids of the queues that any of the routing keys reaches. It holds the registry for only
// one key at a time.
func (s *resourceRoutes) reachedQueues(c *httpapi.Call, keys []string) (map[uint64]bool, error) {
	reached := make(map[uint64]bool)
	var targets []routing.Target
	for _, key := range keys {
		if len(key) > routing.KeyMax {
			return nil, httpapi.WrongField("routingKeys", "a key has %d bytes: at most %d are allowed", len(key), routing.KeyMax)
		}
		err := s.withResource(c, exchanges, func(state *control.State, uid uint64) {
			targets, _ = control.RoutesOf(state).Route(targets[:0], uid, key) // a key that is too long reaches no queue
		})
		if err != nil {
			return nil, err
		}
		for _, t := range targets {
			reached[t.UID] = true
		}
	}
	return reached, nil
}
