package admin

import (
	"cmp"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

// mayChange returns a refusal unless the caller may make a mutation now.
func (s *resourceRoutes) mayChange(c *httpapi.Call, m control.Mutation) error {
	if m.Kind == control.KindQueue {
		if err := c.Authorize(httpapi.QueueAdmin, m.Name); err != nil || m.Queue == nil {
			return err
		}
		if m.Defaults != nil && (m.Defaults.Restored != nil || m.Verb == control.Apply && !mustBeNew(&m)) {
			return c.Authorize(httpapi.ClusterAdmin, "")
		}
		// A route from defaults needs nobody's permissions. If it changes before the commit, the registry records the
		// caller as its setter, and checks those.
		var keeps bool
		var before control.Queue
		s.node.ReadState(func(state *control.State) {
			keeps = state.KeepsDefaultRoute(m.Name, m.Queue)
			before, _ = state.Queue(m.Name)
		})
		if pool := m.Queue.Pool; pool != "" && pool != before.Spec.Pool && c.May(httpapi.QueueAdmin, pool) != nil {
			return httpapi.NotAllowed("spec.pool needs the permission admin on the name %s; leave it out, and defaults "+
				"decide", httpapi.Quoted(pool))
		}
		// The node restores the route in that field when a policy ends. Its names are relative to the virtual host.
		moves := routing.PrefixIn(m.Name, m.Queue.VirtualHost) != routing.PrefixIn(m.Name, before.Spec.VirtualHost)
		changes := m.Queue.Policies != "" && (m.Queue.Policies != before.Spec.Policies || moves)
		if changes && c.May(httpapi.ClusterAdmin, "") != nil {
			return httpapi.NotAllowed("a change of spec.policies needs the role admin; leave the field out")
		}
		if keeps {
			return nil
		}
		return mayDeadLetter(c, m.Name, &m.Queue.Delivery)
	}
	if m.Kind == control.KindExchange {
		if err := c.Authorize(httpapi.ExchangeAdmin, m.Name); err != nil || m.Exchange == nil {
			return err
		}
		return maySetAlternate(c, m.Name, m.Exchange.AlternateExchange)
	}
	return c.Authorize(httpapi.ClusterAdmin, "")
}

// mayBind returns a refusal unless the caller may add or remove valid bindings. Both need the same permissions, so
// nobody removes what they could not make. The route has checked the permission on the source.
func (s *resourceRoutes) mayBind(c *httpapi.Call, r status.BindRequest, remove bool) error {
	statesCreators := r.Restore
	who, _ := c.Principal() // an error comes with the zero Principal
	for _, b := range r.Bindings {
		statesCreators = statesCreators || len(b.CreatedBy) > 0
		if who.MayBindByPublish(cmp.Or(b.Exchange, b.Queue)) {
			continue
		}
		need, target := httpapi.QueueAdmin, b.Queue
		if b.Exchange != "" {
			need, target = httpapi.ExchangeAdmin, b.Exchange
		}
		if err := c.Authorize(need, target); err != nil {
			return err
		}
	}
	if statesCreators && !remove {
		return c.Authorize(httpapi.ClusterAdmin, "")
	}
	return nil
}

// mayDeadLetter returns a refusal unless the caller may name a dead-letter queue or exchange. The node then takes
// messages from the source and publishes them to the target, so the caller must be allowed both.
func mayDeadLetter(c *httpapi.Call, source string, p *control.DeliveryPolicy) error {
	if !p.KeepsDeadLetters() {
		return nil
	}
	who, err := c.Principal()
	if err != nil {
		return err
	}
	if p.DeadLetterExchange == "" {
		const what = "spec.delivery.deadLetterQueue"
		return cmp.Or(needs(what, who, access.Publish, p.DeadLetterQueue), needs(what, who, access.Consume, source))
	}
	const what = "spec.delivery.deadLetterExchange"
	// With the default exchange, each move checks the permission on the queue that the message's key names.
	if _, byKey := p.DefaultExchangePrefix(); !byKey && !who.MayExchange(access.Publish, p.DeadLetterExchange) {
		return httpapi.NotAllowed("%s needs the permission %s on the exchange %s, which %v does not have",
			what, access.Publish, httpapi.Quoted(p.DeadLetterExchange), who)
	}
	return needs(what, who, access.Consume, source)
}

// maySetAlternate is mayDeadLetter for an alternate exchange.
func maySetAlternate(c *httpapi.Call, source, alternate string) error {
	if alternate == "" {
		return nil
	}
	const text = "spec.alternateExchange needs the permission %s on the exchange %s, which %v does not have"
	switch who, err := c.Principal(); {
	case err != nil:
		return err
	case !who.MayExchange(access.Publish, alternate):
		return httpapi.NotAllowed(text, access.Publish, httpapi.Quoted(alternate), who)
	case !who.MayExchange(access.Consume, source):
		return httpapi.NotAllowed(text, access.Consume, httpapi.Quoted(source), who)
	}
	return nil
}

// setter returns the client on whose behalf a mutation sets a dead-letter queue, an alternate exchange or a connector,
// or "". That is the caller, unless an admin names another client, as a restore does.
func (s *resourceRoutes) setter(c *httpapi.Call, m *control.Mutation) (string, error) {
	name, named := c.Query[paramSetBy.Name]
	if !named {
		name = c.Setter()
	} else if err := c.Authorize(httpapi.ClusterAdmin, ""); err != nil {
		return "", err
	}
	if m.Connector == nil && (m.Queue == nil || !m.Queue.Delivery.KeepsDeadLetters()) &&
		(m.Exchange == nil || m.Exchange.AlternateExchange == "") {
		return "", nil
	}
	return name, nil
}

// needs returns a refusal unless who may do an action with a queue. what names the thing that needs it.
func needs(what string, who access.Principal, action access.Action, queue string) error {
	if who.May(action, queue) {
		return nil
	}
	return httpapi.NotAllowed("%s needs the permission %s on the queue %s, which %v does not have",
		what, action, httpapi.Quoted(queue), who)
}
