package topology

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/definitions"
	"weida/internal/lists"
)

// Import writes the entries of a definitions file that are in the host. A dry run only checks them.
//
// In a host with queues, a policy may change a route that is in use. Policies and bindings are then written in one
// order, each after those that complete its target.
func (h *Host) Import(t *definitions.Topology, dry bool) error {
	inUse := false
	h.Declarer.Read(func(state *control.State) {
		inHost := func(q control.Queue) bool { return strings.HasPrefix(q.Metadata.Name, h.Prefix) }
		inUse = !dry && len(t.Bindings) > 0 && slices.ContainsFunc(state.Queues(), inHost)
	})
	if !inUse {
		if err := h.importPolicies(t.Policies, dry); err != nil {
			return err
		}
	}
	if err := h.importResources(t, dry); err != nil {
		return err
	}
	switch {
	case dry:
		return importBindings(t.Bindings, h.bindingCheck(t))
	case inUse:
		return h.importAlongRoutes(t)
	}
	return importBindings(t.Bindings, h.bind)
}

// importAlongRoutes writes the bindings and the policies, once the queues and exchanges exist.
func (h *Host) importAlongRoutes(t *definitions.Topology) error {
	var places []definitions.Place
	bindings := make(map[definitions.Place][]definitions.Binding)
	targets := make(map[definitions.Place][]definitions.Place)
	h.Declarer.Read(func(state *control.State) {
		for _, q := range state.Queues() {
			places = append(places, definitions.Place{Kind: control.KindQueue, Name: q.Metadata.Name})
		}
		for _, e := range state.Exchanges() {
			source := definitions.ExchangePlace(e.Metadata.Name)
			places = append(places, source)
			if e.Spec.AlternateExchange != "" {
				targets[source] = []definitions.Place{definitions.ExchangePlace(e.Spec.AlternateExchange)}
			}
		}
	})
	var sources []definitions.Place
	for _, b := range t.Bindings {
		source := definitions.ExchangePlace(h.Prefix + b.Source)
		sources = append(sources, source)
		bindings[source] = append(bindings[source], b)
		if b.ToExchange {
			targets[source] = append(targets[source], definitions.ExchangePlace(h.Prefix+b.Destination))
		}
	}
	var binds, policies []definitions.Step
	for _, p := range t.Policies {
		s := definitions.PolicyStep(h.Prefix, &p.Value)
		s.Replaces = h.storedPolicy(p.Name, p.Operator).Metadata.Name != ""
		policies = append(policies, s)
		sources = append(sources, s.Targets...)
	}
	for _, p := range lists.TargetsFirst(sources, func(p definitions.Place) []definitions.Place { return targets[p] }) {
		binds = append(binds, definitions.Step{Place: p, Targets: targets[p]})
	}
	var due []definitions.Binding
	for _, i := range definitions.Interleave(binds, policies, places) {
		if i < len(binds) {
			due = append(due, bindings[binds[i].Place]...)
			continue
		}
		if err := importBindings(due, h.bind); err != nil {
			return err
		}
		due = nil
		if err := h.importPolicies(t.Policies[i-len(binds):][:1], false); err != nil {
			return err
		}
	}
	return importBindings(due, h.bind)
}

func (h *Host) importPolicies(all []*definitions.Policy, dry bool) error {
	for _, p := range all {
		if _, err := h.PutPolicy(p, dry); err != nil {
			return within(err, "the policy "+httpapi.Quoted(p.Name))
		}
	}
	return nil
}

// importResources writes exchanges and queues.
func (h *Host) importResources(t *definitions.Topology, dry bool) error {
	err := declare.Each(t.Exchanges, func(e *definitions.Exchange) error {
		_, err := h.PutExchange(e, dry)
		return within(err, "the exchange "+httpapi.Quoted(e.Name))
	})
	if err != nil {
		return err
	}
	return declare.Each(t.Queues, func(q *definitions.Queue) error {
		_, err := h.PutQueue(q, dry)
		return within(err, "the queue "+httpapi.Quoted(q.Name))
	})
}

func (h *Host) bind(b *definitions.Binding) error {
	_, err := h.Bind(b)
	return err
}

func importBindings(all []definitions.Binding, bind func(*definitions.Binding) error) error {
	for _, group := range targetsFirst(all) {
		err := declare.Each(group, func(b *definitions.Binding) error {
			subject := fmt.Sprintf("the binding of %s to %s", httpapi.Quoted(b.Source), httpapi.Quoted(b.Destination))
			return within(bind(b), subject)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// targetsFirst groups bindings, so that an exchange has its own before another is bound to it.
func targetsFirst(all []definitions.Binding) (groups [][]definitions.Binding) {
	depth := make(map[string]int) // how many exchanges a message can pass after this one
	targets := make(map[string][]string)
	for _, b := range all {
		if b.ToExchange {
			targets[b.Source] = append(targets[b.Source], b.Destination)
		}
	}
	targetsOf := func(source string) []string { return targets[source] }
	for _, source := range lists.TargetsFirst(slices.Sorted(maps.Keys(targets)), targetsOf) {
		for _, target := range targets[source] {
			depth[source] = max(depth[source], depth[target]+1)
		}
	}
	for _, b := range all {
		for len(groups) <= depth[b.Source] {
			groups = append(groups, nil)
		}
		groups[depth[b.Source]] = append(groups[depth[b.Source]], b)
	}
	return groups
}

// bindingCheck returns a function that refuses a binding which cannot be made once the file's resources exist.
func (h *Host) bindingCheck(t *definitions.Topology) func(*definitions.Binding) error {
	types, queues := make(map[string]control.ExchangeType), make(map[string]bool)
	for _, e := range t.Exchanges {
		spec, _ := e.Declare().Spec(h.Prefix) // PutExchange has checked it
		types[e.Name] = spec.Type
	}
	for _, q := range t.Queues {
		queues[q.Name] = true
	}
	return func(b *definitions.Binding) error {
		var hasSource, hasTarget bool
		h.Declarer.Read(func(state *control.State) {
			isExchange := func(name string) bool {
				_, stored := state.Exchange(h.Prefix + name)
				return stored || types[name] != "" || declare.IsStandardExchange(name)
			}
			_, stored := state.Queue(h.Prefix + b.Destination)
			hasSource = isExchange(b.Source)
			hasTarget = (b.ToExchange && isExchange(b.Destination)) || (!b.ToExchange && (stored || queues[b.Destination]))
		})
		if !hasSource || !hasTarget {
			return httpapi.Bad("one of the two does not exist, and is not in the file")
		}
		if err := h.AdmitBinding(b); err != nil {
			return err
		}
		return h.run(func(_ context.Context, s *declare.Scope) error {
			return s.CheckBinding(requestOf(b), types[b.Source])
		})
	}
}
