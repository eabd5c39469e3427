package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/internal/lists"
)

// route is where a queue, an exchange or a policy leads dead and unroutable messages. It is zero if they reach no
// exchange.
type route struct {
	deadLetters, alternate string // exchanges
	delivery               control.DeliveryPolicy
	policy                 string // the value of a policy
}

func routeOf(kind control.Kind, text json.RawMessage) (r route) {
	var spec struct {
		Delivery          control.DeliveryPolicy
		AlternateExchange string
	}
	_ = json.Unmarshal(text, &spec) // the node refuses an invalid one
	r = route{deadLetters: spec.Delivery.DeadLetterExchange, alternate: spec.AlternateExchange, delivery: spec.Delivery}
	if p := policyOf(kind, text); p != nil {
		r.deadLetters = p.Value.Definition.Text("dead-letter-exchange")
		r.alternate = p.Value.Definition.Text("alternate-exchange")
		r.policy = p.Value.String()
	}
	if r.deadLetters == "" && r.alternate == "" {
		return route{}
	}
	return r
}

// Present has the queues, exchanges and definitions of a cluster.
type Present map[definitions.Place]*adminclient.Resource

// PlaceOf returns the key of a manifest in Present.
func PlaceOf(m *adminclient.Manifest) definitions.Place {
	return definitions.Place{Kind: m.Kind, Name: m.Name}
}

// presentFor returns nothing if the manifests have no bindings for which a route could wait.
func presentFor(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) Present {
	if !slices.ContainsFunc(all, func(m *adminclient.Manifest) bool { return len(bindingsOf(m)) > 0 }) {
		return nil
	}
	present := make(Present)
	for _, kind := range []control.Kind{control.KindQueue, control.KindExchange, control.KindDefinition} {
		items, _, _ := a.ListWith(ctx, kind, adminclient.ListOptions{Local: true}) // the apply gets the same error
		for _, it := range items {
			present[definitions.Place{Kind: kind, Name: it.Metadata.Name}] = it
		}
	}
	return present
}

// Places returns the queues and exchanges that exist or are among some manifests.
func (present Present) Places(all []*adminclient.Manifest) []definitions.Place {
	return lists.Filter(slices.AppendSeq(lists.Map(all, PlaceOf), maps.Keys(present)), func(p definitions.Place) bool {
		return p.Kind == control.KindQueue || p.Kind == control.KindExchange
	})
}

// rerouting returns the manifests that wait for the bindings, because they change a route that may be in use. If a
// policy does, all policies wait, and so do the existing queues and exchanges. They thus keep their order.
func (present Present) rerouting(all []*adminclient.Manifest) map[*adminclient.Manifest]bool {
	was := func(m *adminclient.Manifest) route {
		if it := present[PlaceOf(m)]; it != nil {
			return routeOf(m.Kind, it.Spec)
		}
		return route{}
	}
	places := present.Places(nil)
	policiesWait := slices.ContainsFunc(all, func(m *adminclient.Manifest) bool {
		return isPolicy(m) && was(m) != routeOf(m.Kind, m.Spec) &&
			(was(m) != route{} || slices.ContainsFunc(places, StepOf(m).Matches))
	})
	waits := make(map[*adminclient.Manifest]bool)
	for _, m := range all {
		if m.Kind == control.KindDefinition {
			waits[m] = policiesWait && isPolicy(m)
		} else if present[PlaceOf(m)] != nil {
			waits[m] = policiesWait || was(m) != routeOf(m.Kind, m.Spec)
		}
	}
	return waits
}

// StepOf returns the step that writes the spec of a manifest.
func StepOf(m *adminclient.Manifest) (s definitions.Step) {
	r := routeOf(m.Kind, m.Spec)
	if p := policyOf(m.Kind, m.Spec); p != nil {
		var spec control.DefinitionSpec
		_ = json.Unmarshal(m.Spec, &spec) // policyOf has read it
		return definitions.PolicyStep(strings.TrimPrefix(strings.Trim(spec.VirtualHost, "/")+"/", "/"), &p.Value)
	}
	if r.alternate != "" {
		s.Place = PlaceOf(m)
	}
	if target := cmp.Or(r.alternate, r.deadLetters); target != "" {
		s.Targets = []definitions.Place{definitions.ExchangePlace(target)}
	}
	return s
}

// targetsOf returns where a manifest with some bindings leads messages.
func targetsOf(m *adminclient.Manifest, bindings []control.Binding) []definitions.Place {
	return append(StepOf(m).Targets, lists.Map(bindings, func(b control.Binding) definitions.Place {
		kind, name := TargetOf(b)
		return definitions.Place{Kind: kind, Name: name}
	})...)
}

// Turn is the time for the bindings of a manifest, or for its spec.
type Turn struct {
	Manifest *adminclient.Manifest
	Binds    bool
}

// Turns returns one order for the bindings of all manifests and the specs of the late ones.
func (present Present) Turns(all, late []*adminclient.Manifest, bindings func(*adminclient.Manifest) []control.Binding,
) []Turn {
	var turns []Turn
	var binds, specs []definitions.Step
	routes := func(m *adminclient.Manifest) []control.Binding {
		list := bindings(m)
		if it := present[PlaceOf(m)]; it != nil && m.Kind == control.KindExchange && !slices.Contains(late, m) {
			alternate := control.Binding{Exchange: routeOf(it.Kind, it.Spec).alternate} // it may be from a policy
			list = append(slices.Clip(list), alternate)
		}
		return list
	}
	for _, m := range alongRoutes(all, routes) {
		if m.Kind == control.KindQueue || m.Kind == control.KindExchange { // a queue passes dead letters on
			turns = append(turns, Turn{m, true})
			binds = append(binds, definitions.Step{Place: PlaceOf(m), Targets: targetsOf(m, routes(m))})
		}
	}
	for _, m := range late {
		s := StepOf(m)
		s.Replaces = s.Policy != nil && present[PlaceOf(m)] != nil
		if m.Kind == control.KindExchange {
			s.Targets = append(s.Targets, PlaceOf(m)) // its own bindings come first
		}
		turns = append(turns, Turn{m, false})
		specs = append(specs, s)
	}
	return lists.Map(definitions.Interleave(binds, specs, present.Places(all)), func(i int) Turn { return turns[i] })
}

func bindingsOf(m *adminclient.Manifest) []control.Binding {
	if _, wanted := splitBindings(m); wanted != nil {
		return wanted.list
	}
	return nil
}

// alongRoutes returns each manifest after those to which it leads messages.
func alongRoutes(all []*adminclient.Manifest, bindings func(*adminclient.Manifest) []control.Binding,
) []*adminclient.Manifest {
	byPlace := make(map[definitions.Place][]*adminclient.Manifest)
	for _, m := range all {
		byPlace[PlaceOf(m)] = append(byPlace[PlaceOf(m)], m)
	}
	return lists.TargetsFirst(all, func(m *adminclient.Manifest) (targets []*adminclient.Manifest) {
		for _, p := range targetsOf(m, bindings(m)) {
			targets = append(targets, byPlace[p]...)
		}
		return targets
	})
}
