package admin

import (
	"fmt"
	"math"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/internal/httpapi"
	rabbitdefs "weida/internal/admin/definitions"
	"weida/internal/admin/status"
	"weida/internal/protocol/routing"
)

// changeWarnings returns what a change of a queue's spec breaks, whether or not the queue has messages.
func changeWarnings(before, after *control.QueueSpec) (warnings []string) {
	var stated []string
	for _, a := range rabbitdefs.Outdated(before, after) {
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

// deletionWarnings returns what is lost with a queue or an exchange. It names only what the caller may see.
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

// endUID finds a queue or an exchange, which are the ends of bindings.
func endUID(state *control.State, kind control.Kind, name string) (uid uint64, exists bool) {
	if kind == control.KindExchange {
		return control.RoutesOf(state).Exchange(name)
	}
	q, exists := state.Queue(name)
	return q.Metadata.UID, exists
}

// topologyOf returns the part of a state that who may see.
func topologyOf(state *control.State, who access.Principal) status.Topology {
	bindings := func(kind control.Kind, name string, incoming bool) []status.BindingStatus {
		uid, exists := endUID(state, kind, name)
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
		Hidden: func(kind control.Kind, name string) status.Hidden {
			return status.Hidden{
				Bindings: hiddenBindings(state, who, kind, name), Senders: hiddenSenders(state, who, kind, name),
			}
		},
	}
}

// hiddenBindings counts the bindings of a queue or an exchange whose other end who may not see.
func hiddenBindings(state *control.State, who access.Principal, kind control.Kind, name string) (count int) {
	uid, exists := endUID(state, kind, name)
	if !exists {
		return 0
	}
	routes := control.RoutesOf(state)
	for b := range routes.To(uid, "", "") {
		if !maySeeEnd(who, b.Source) {
			count++
		}
	}
	if kind == control.KindQueue {
		return count
	}
	for b := range routes.From(uid, routing.End{}, "") {
		if !maySeeEnd(who, b.Target) {
			count++
		}
	}
	return count
}

// hiddenSenders counts the queues and exchanges that who may not see, and that pass their dead or unroutable messages
// to a queue or an exchange.
func hiddenSenders(state *control.State, who access.Principal, kind control.Kind, name string) (count int) {
	for _, q := range state.Queues() {
		target := q.Spec.Delivery.DeadLetterExchange
		if kind == control.KindQueue {
			target = q.Spec.Delivery.DeadLetterQueue
		}
		if target == name && !httpapi.MaySee(who, q.Metadata.Name) {
			count++
		}
	}
	if kind == control.KindQueue {
		return count
	}
	for _, e := range state.Exchanges() {
		if e.Spec.AlternateExchange == name && !httpapi.MaySeeExchange(who, e.Metadata.Name) {
			count++
		}
	}
	return count
}
