package admin

import (
	"fmt"
	"math"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/internal/httpapi"
	"weida/internal/admin/status"
	"weida/internal/rabbitspec"
)

// changeWarnings returns what a change of a queue's spec breaks, whether or not the queue has messages.
func changeWarnings(before, after *control.QueueSpec) (warnings []string) {
	var stated []string
	for _, a := range rabbitspec.Outdated(before, after) {
		stated = append(stated, a.Name+"="+a.Text)
	}
	if len(stated) > 0 {
		warnings = append(warnings, fmt.Sprintf("an AMQP declare that still states %q gets 406; if an application makes "+
			"one, add that to spec.acceptedArguments, in the application's spelling", strings.Join(stated, ", ")))
	}
	lived, lives := before.Lifetime, after.Lifetime
	if (lives.AutoDelete && !lived.AutoDelete) || (lives.Expires != 0 && lived.Expires == 0) {
		warnings = append(warnings, "once it is unused, it is deleted with its bindings and any history")
	}
	if was, now := &before.Delivery, &after.Delivery; was.KeepUnroutable && !now.KeepUnroutable {
		warnings = append(warnings, "without keepUnroutable, a message beyond its maximum length is deleted if no binding "+
			"matches its dead letter")
	}
	return warnings
}

// exchangeWarnings says that a change of an exchange's spec ends its alternate exchange.
func (s *resourceRoutes) exchangeWarnings(m *control.Mutation) (warnings []string) {
	if m.Exchange == nil || m.Exchange.AlternateExchange != "" {
		return nil
	}
	s.node.ReadState(func(state *control.State) {
		before, _ := state.Exchange(m.Name)
		if before.Spec.AlternateExchange != "" {
			warnings = []string{"without alternateExchange, no queue gets the messages that it cannot route"}
		}
	})
	return warnings
}

// deletionWarnings returns what is lost with a queue or an exchange, as far as the caller may see it.
func (s *resourceRoutes) deletionWarnings(c *httpapi.Call, m *control.Mutation) (warnings []string) {
	who, err := c.Principal()
	if err != nil || m.Verb != control.Delete || s.mayChange(c, *m) != nil {
		return nil
	}
	var q control.Queue
	var isQueue bool
	s.node.ReadState(func(state *control.State) {
		if m.Kind == control.KindExchange {
			warnings = status.ExchangeDeletionLosses(topologyOf(state, who), m.Name)
		} else if m.Kind == control.KindQueue {
			q, isQueue = state.Queue(m.Name)
		}
	})
	if isQueue {
		live := s.liveOf(c, q.Metadata.UID)
		s.node.ReadState(func(state *control.State) {
			warnings = status.QueueDeletionLosses(topologyOf(state, who), m.Name, live)
		})
	}
	return warnings
}

// topologyOf returns the part of a state that who may see.
func topologyOf(state *control.State, who access.Principal) status.Topology {
	bindings := func(kind control.Kind, name string, incoming bool) []status.BindingStatus {
		uid, exists := control.RoutesOf(state).Exchange(name)
		if kind == control.KindQueue {
			var q control.Queue
			q, exists = state.Queue(name)
			uid = q.Metadata.UID
		}
		if !exists {
			return nil
		}
		page := bindingsPage{who: who, incoming: incoming, limit: math.MaxInt}
		return page.read(state, uid).Items
	}
	return status.Topology{
		Queues:       func() []control.Queue { return visible(who, Registry{Queues: state.Queues()}).Queues },
		Exchanges:    func() []control.Exchange { return visible(who, Registry{Exchanges: state.Exchanges()}).Exchanges },
		Exchange:     state.Exchange,
		BindingsFrom: func(name string) []status.BindingStatus { return bindings(control.KindExchange, name, false) },
		BindingsTo:   func(kind control.Kind, name string) []status.BindingStatus { return bindings(kind, name, true) },
	}
}
