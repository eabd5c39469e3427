package admin

import (
	"cmp"
	"context"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
)

// clientLimitRoutes shows what the clients with limits use.
type clientLimitRoutes struct{ *observer }

func (s clientLimitRoutes) routes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.uses, httpapi.Route{
		Method: "GET", Path: "/v1/client-limits", Needs: httpapi.AnyKey,
		Params:  []httpapi.Param{{Name: "client", Doc: "return only those of this client"}},
		Summary: "list the limits of clients, with their use on each node; the role client gets its own",
	})}
}

func (s clientLimitRoutes) uses(c *httpapi.Call) (status.ClientUseList, error) {
	list := status.ClientUseList{Items: []status.ClientUse{}, Silent: []string{}}
	who, err := c.Principal()
	if err != nil {
		return list, err
	}
	only := c.Query["client"]
	if !who.SeesStatus() {
		if who.Name == "" || cmp.Or(only, who.Name) != who.Name {
			return list, nil
		}
		only = who.Name
	}
	unused := s.limitedClients(only)
	if len(unused) == 0 {
		return list, nil
	}
	answers := s.ops.clientUses(c.Context(), only)
	list.Items, list.Silent = append(list.Items, answers.Items...), append(list.Silent, answers.Silent...)
	for _, use := range list.Items {
		delete(unused, use.Client)
	}
	for name, limits := range unused {
		list.Items = append(list.Items, status.ClientUse{Client: name, Limits: limits})
	}
	slices.SortFunc(list.Items, func(a, b status.ClientUse) int {
		return cmp.Or(cmp.Compare(a.Client, b.Client), cmp.Compare(a.Node, b.Node))
	})
	slices.Sort(list.Silent)
	return list, nil
}

// limitedClients returns the limits of the clients that have some, by name. only is one name, or "" for all.
func (s clientLimitRoutes) limitedClients(only string) map[string]control.ClientLimits {
	limited := make(map[string]control.ClientLimits)
	s.node.ReadState(func(state *control.State) {
		for _, c := range control.ClientsOf(state).List() {
			if name := c.Metadata.Name; c.Spec.Limits != nil && cmp.Or(only, name) == name {
				limited[name] = *c.Spec.Limits
			}
		}
	})
	return limited
}

func emitClientUses(e emit, uses []status.ClientUse) {
	for i := range uses {
		u := &uses[i]
		for _, g := range u.Gauges() {
			e.count("weida_client_use", g.Use, u.Client, g.Field)
			if g.Limit != 0 {
				e.count("weida_client_limit", g.Limit, u.Client, g.Field)
			}
		}
		e.count("weida_client_refusals_total", u.RefusedConnections, u.Client, "connection")
		e.count("weida_client_refusals_total", u.RefusedConsumers, u.Client, "consumer")
		e.count("weida_client_refusals_total", u.RefusedPublishes, u.Client, "publish")
		e.count("weida_client_published_total", u.Messages, u.Client)
		e.count("weida_client_published_bytes_total", u.Bytes, u.Client)
		e.put("weida_client_slowed_seconds_total", u.SlowedSeconds, u.Client)
	}
}

// readClientUses takes the name of a client, or "" for all.
var readClientUses = nodecall.Declare(&calls, "clientUses",
	func(o *Operations, _ context.Context, client string) ([]status.ClientUse, error) {
		isOther := func(u status.ClientUse) bool { return client != "" && u.Client != client }
		return slices.DeleteFunc(o.c.Limits.Uses(), isOther), nil
	})

// clientUses asks every member what a client with limits uses of it. The name "" asks for all such clients.
func (o *Operations) clientUses(ctx context.Context, client string) (list status.ClientUseList) {
	ctx, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
	defer cancel()
	answers := nodecall.AskAll(o.Nodes(), func(member *control.Node) status.ClientUseList {
		uses, err := readClientUses.On(ctx, o.members, member.Number(), client)
		if err != nil {
			return status.ClientUseList{Silent: []string{member.Metadata.Name}}
		}
		for i := range uses {
			uses[i].Node = member.Metadata.Name
		}
		return status.ClientUseList{Items: uses}
	})
	for _, a := range answers {
		list.Items, list.Silent = append(list.Items, a.Items...), append(list.Silent, a.Silent...)
	}
	return list
}
