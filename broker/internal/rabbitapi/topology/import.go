package topology

import (
	"context"
	"fmt"

	"weida/broker/control"
	"weida/broker/internal/declare"
	"weida/broker/internal/httpapi"
	"weida/internal/admin/definitions"
)

// Import writes the entries of a definitions file that are in the host. A dry run only checks them.
func (h *Host) Import(t *definitions.Topology, dry bool) error {
	for _, p := range t.Policies {
		if _, err := h.PutPolicy(p, dry); err != nil {
			return within(err, "the policy "+httpapi.Quoted(p.Name))
		}
	}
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
	return declare.Each(t.Bindings, func(b *definitions.Binding) error {
		subject := fmt.Sprintf("the binding of %s to %s", httpapi.Quoted(b.Source), httpapi.Quoted(b.Destination))
		return within(bind(b), subject)
	})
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
