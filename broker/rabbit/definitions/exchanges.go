package definitions

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/text/input/document"
)

func (c *converter) convertExchanges() error {
	taken := make(map[string]bool)
	for _, e := range slices.Concat(c.file.exchanges, c.usedStandardExchanges()) {
		h := c.hosts.byName[e.host]
		if h == nil || isRabbitMQsOwn(e.name) || rabbitspec.StandardType(e.name) != "" && taken[h.prefix+e.name] ||
			!c.admit(h, control.KindExchange, e.name, taken) {
			continue
		}
		if err := c.convertExchange(h, e); err != nil {
			return err
		}
	}
	for _, h := range c.hosts.byPrefix {
		slices.Sort(h.exchanges.sorted)
	}
	c.noteUnlistedExchanges(taken)
	return nil
}

// isRabbitMQsOwn reports whether an exchange is the default one, or carries RabbitMQ's logs, traces or events.
func isRabbitMQsOwn(name string) bool {
	return name == "" || name == control.DefaultExchange || strings.HasPrefix(name, "amq.rabbitmq.")
}

// noteUnlistedExchanges names the exchanges that the file uses and does not define. Their types are not known.
func (c *converter) noteUnlistedExchanges(listed map[string]bool) {
	check := func(fullName string) {
		name := fullName[strings.LastIndexByte(fullName, '/')+1:]
		if !listed[fullName] && !isRabbitMQsOwn(name) && rabbitspec.StandardType(name) == "" {
			c.note(wording.Resource(control.KindExchange, fullName), "the file uses it and does not define it; RabbitMQ "+
				"exports no internal exchanges, so add it to the file")
		}
	}
	for _, b := range c.file.bindings {
		if h := c.hosts.byName[b.host]; h != nil {
			if check(h.prefix + b.source); b.toExchange {
				check(h.prefix + b.destination)
			}
		}
	}
	for _, q := range c.Queues {
		check(q.Spec.Delivery.DeadLetterExchange)
	}
	for _, e := range c.Exchanges {
		check(e.Spec.AlternateExchange)
	}
	for _, p := range c.policies {
		check(p.host.prefix + p.Value.Definition.Text(keyDeadLetterExchange))
		check(p.host.prefix + p.Value.Definition.Text(keyAlternate))
	}
}

// usedStandardExchanges returns those that a binding names, to which a policy gives an alternate exchange, or that a
// user may read and could not create with its first binding.
func (c *converter) usedStandardExchanges() (list []exchange) {
	add := func(host, name string) {
		if typ := rabbitspec.StandardType(name); typ != "" {
			list = append(list, exchange{host: host, name: name, exchangeType: string(typ), durable: true})
		}
	}
	for _, b := range c.file.bindings {
		if add(b.host, b.source); b.toExchange {
			add(b.host, b.destination)
		}
	}
	for _, p := range c.file.permissions {
		configure, write, read := c.permitted(p.configure), c.permitted(p.write), c.permitted(p.read)
		for _, name := range slices.Sorted(maps.Keys(routing.StandardExchanges)) {
			if read.matches(name) && (!configure.matches(name) || !write.matches(name)) {
				add(p.host, name)
			}
		}
	}
	for _, prefix := range c.hosts.prefixes {
		for _, name := range slices.Sorted(maps.Keys(routing.StandardExchanges)) {
			if h := c.hosts.byPrefix[prefix]; c.policyWith(keyAlternate, h, name) {
				add(h.name, name)
			}
		}
	}
	return list
}

func (c *converter) convertExchange(h *host, e exchange) error {
	name := h.prefix + e.name
	subject := wording.Resource(control.KindExchange, name)
	declare := rabbitspec.Exchange{
		Name: name, Type: e.exchangeType, Durable: e.durable, AutoDelete: e.autoDelete, Internal: e.internal,
		Arguments: argumentsOf(e.arguments).Without(keyAlternate),
	}
	if !declare.HasKnownType() {
		c.note(subject, "left out, because the exchange type %s is not supported", shown(e.exchangeType))
		return nil
	}
	alternate := e.arguments.Field(keyAlternate)
	if !c.hosts.owns(h, alternate.Text()) {
		c.note(subject, "its alternate exchange is left out, because that name belongs to another virtual host")
	} else if !alternate.IsNull() {
		declare.Arguments = append(declare.Arguments, argumentOf(keyAlternate, alternate))
	}
	spec, err := declare.Spec(h.prefix)
	if !alternate.IsNull() && alternate.Kind() != document.String {
		return alternate.Expected("a string")
	}
	if err != nil {
		c.note(subject, "left out, because %v", err)
		return nil
	}
	if spec.IgnoredArguments != "" {
		c.note(subject, "these arguments have no effect: %s", shorten(spec.IgnoredArguments))
	}
	if invalid := control.ValidateExchange(name, spec); invalid != nil {
		c.note(subject, "left out, because %s", invalid.Message)
		return nil
	}
	rabbitspec.RecordHost(&spec.VirtualHost, h.prefix, name)
	if c.o.Declared && rabbitspec.StandardType(e.name) == "" {
		spec.DeclaredArguments = c.record(subject, e.declared())
	}
	h.exchanges.sorted = append(h.exchanges.sorted, e.name)
	c.Exchanges = append(c.Exchanges,
		specset.Resource[specset.ExchangeSpec]{Name: name, Spec: specset.NewExchangeSpec(spec, nil)})
	return nil
}
