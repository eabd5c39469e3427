package topology

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/declare"
	"weida/broker/internal/httpapi"
	"weida/internal/admin/definitions"
	"weida/internal/lists"
)

// Import writes the entries of a definitions file that are in the host. A dry run only checks them.
//
// In a host with queues, a policy may change a route that is in use. It therefore follows the bindings.
func (h *Host) Import(t *definitions.Topology, dry bool) error {
	steps := []func(*definitions.Topology, bool) error{h.importPolicies, h.importRoutes}
	h.Declarer.Read(func(state *control.State) {
		inHost := func(q control.Queue) bool { return strings.HasPrefix(q.Metadata.Name, h.Prefix) }
		if !dry && len(t.Bindings) > 0 && slices.ContainsFunc(state.Queues(), inHost) {
			slices.Reverse(steps)
		}
	})
	for _, step := range steps {
		if err := step(t, dry); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) importPolicies(t *definitions.Topology, dry bool) error {
	for _, p := range t.Policies {
		if _, err := h.PutPolicy(p, dry); err != nil {
			return within(err, "the policy "+httpapi.Quoted(p.Name))
		}
	}
	return nil
}

// importRoutes writes exchanges, queues and bindings.
func (h *Host) importRoutes(t *definitions.Topology, dry bool) error {
	err := declare.Each(t.Exchanges, func(e *definitions.Exchange) error {
		_, err := h.PutExchange(e, dry)
		return within(err, "the exchange "+httpapi.Quoted(e.Name))
	})
	if err != nil {
		return err
	}
	err = declare.Each(t.Queues, func(q *definitions.Queue) error {
		_, err := h.PutQueue(q, dry)
		return within(err, "the queue "+httpapi.Quoted(q.Name))
	})
	if err != nil {
		return err
	}
	bind := h.bindingCheck(t)
	if !dry {
		bind = func(b *definitions.Binding) error {
			_, err := h.Bind(b)
			return err
		}
	}
	for _, group := range targetsFirst(t.Bindings) {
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
