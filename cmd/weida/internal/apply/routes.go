package apply

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/wording"
	"weida/internal/lists"
	"weida/internal/text/pattern"
)

// route is where a queue, an exchange or a policy leads dead and unroutable messages. It is zero if they reach no
// exchange.
type route struct {
	deadLetters, alternate string // exchanges
	delivery               control.DeliveryPolicy
	host, policy           string // the prefix and the value of a policy
}

func routeOf(kind control.Kind, text json.RawMessage) (r route) {
	var spec struct {
		VirtualHost       string
		Delivery          control.DeliveryPolicy
		AlternateExchange string
	}
	_ = json.Unmarshal(text, &spec) // the node refuses an invalid one
	r = route{deadLetters: spec.Delivery.DeadLetterExchange, alternate: spec.AlternateExchange, delivery: spec.Delivery}
	if p := policyOf(kind, text); p != nil {
		r.host = strings.TrimPrefix(strings.Trim(spec.VirtualHost, "/")+"/", "/")
		r.deadLetters = p.Value.Definition.Text("dead-letter-exchange")
		r.alternate = p.Value.Definition.Text("alternate-exchange")
		r.policy = p.Value.String()
	}
	if r.deadLetters == "" && r.alternate == "" {
		return route{}
	}
	return r
}

// rerouting returns the manifests that wait for the bindings, because they change a route that may be in use. If a
// policy does, all policies wait, and so do the existing queues and exchanges. They thus keep their order.
func rerouting(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) map[*adminclient.Manifest]bool {
	if !slices.ContainsFunc(all, func(m *adminclient.Manifest) bool { return len(bindingsOf(m)) > 0 }) {
		return nil
	}
	var names []string // of queues and exchanges
	present := make(map[string]route)
	for _, kind := range []control.Kind{control.KindQueue, control.KindExchange, control.KindDefinition} {
		items, _ := a.List(ctx, kind) // the apply gets the same error
		for _, it := range items {
			present[wording.Resource(kind, it.Metadata.Name)] = routeOf(kind, it.Spec)
			if kind != control.KindDefinition {
				names = append(names, it.Metadata.Name)
			}
		}
	}
	policiesWait := slices.ContainsFunc(all, func(m *adminclient.Manifest) bool {
		was := present[wording.Resource(m.Kind, m.Name)]
		return isPolicy(m) && was != routeOf(m.Kind, m.Spec) && (was != route{} || mayMatch(m, names))
	})
	waits := make(map[*adminclient.Manifest]bool)
	for _, m := range all {
		if m.Kind == control.KindDefinition {
			waits[m] = policiesWait && isPolicy(m)
		} else if was, exists := present[wording.Resource(m.Kind, m.Name)]; exists {
			waits[m] = policiesWait || was != routeOf(m.Kind, m.Spec)
		}
	}
	return waits
}

// mayMatch reports whether the pattern of a policy with a route matches one of the names.
func mayMatch(policy *adminclient.Manifest, names []string) bool {
	host := routeOf(policy.Kind, policy.Spec).host
	wanted, _ := pattern.CompileRabbitMQ(policyOf(policy.Kind, policy.Spec).Value.Pattern) // policyOf has checked it
	return slices.ContainsFunc(names, func(name string) bool {
		local, inHost := strings.CutPrefix(name, host)
		return inHost && wanted.Matches(local)
	})
}

func bindingsOf(m *adminclient.Manifest) []control.Binding {
	if _, wanted := splitBindings(m); wanted != nil {
		return wanted.list
	}
	return nil
}

// AlongRoutes returns each manifest after those to which it leads messages.
func AlongRoutes(all []*adminclient.Manifest, bindings func(*adminclient.Manifest) []control.Binding,
) []*adminclient.Manifest {
	byName := make(map[string][]*adminclient.Manifest)
	for _, m := range all {
		name := wording.Resource(m.Kind, m.Name)
		byName[name] = append(byName[name], m)
	}
	return lists.TargetsFirst(all, func(m *adminclient.Manifest) (targets []*adminclient.Manifest) {
		r := routeOf(m.Kind, m.Spec)
		own := []control.Binding{{Exchange: r.host + r.deadLetters}, {Exchange: r.host + r.alternate}}
		for _, b := range slices.Concat(own, bindings(m)) {
			targets = append(targets, byName[wording.Resource(TargetOf(b))]...)
		}
		return targets
	})
}
