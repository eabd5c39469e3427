package definitions

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/cmd/weida/internal/manifest"
	"weida/cmd/weida/internal/wording"
)

// standardExchanges exist in every virtual host of RabbitMQ, so an export does not list them.
var standardExchanges = map[string]control.ExchangeType{
	"amq.direct": control.ExchangeDirect, "amq.fanout": control.ExchangeFanout, "amq.topic": control.ExchangeTopic,
	"amq.headers": control.ExchangeHeaders, "amq.match": control.ExchangeHeaders,
}

func (c *converter) convertExchanges() error {
	taken := make(map[string]bool)
	for _, e := range slices.Concat(c.file.exchanges, c.usedStandardExchanges()) {
		h := c.hosts.byName[e.host]
		if h == nil || isRabbitMQsOwn(e.name) || standardExchanges[e.name] != "" && taken[h.prefix+e.name] ||
			!c.admit(h, control.KindExchange, e.name, taken) {
			continue
		}
		if err := c.convertExchange(h, e); err != nil {
			return err
		}
	}
	for _, h := range c.hosts.byPrefix {
		slices.Sort(h.exchanges)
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
		if !listed[fullName] && !isRabbitMQsOwn(name) && standardExchanges[name] == "" {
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
}

// usedStandardExchanges returns those that a binding names, or to which a policy gives an alternate exchange.
func (c *converter) usedStandardExchanges() (list []exchange) {
	add := func(host, name string) {
		if typ := standardExchanges[name]; typ != "" {
			list = append(list, exchange{host: host, name: name, exchangeType: string(typ), durable: true})
		}
	}
	for _, b := range c.file.bindings {
		if add(b.host, b.source); b.toExchange {
			add(b.host, b.destination)
		}
	}
	for _, p := range c.policies {
		for _, name := range slices.Sorted(maps.Keys(standardExchanges)) {
			h := c.hosts.byName[p.host]
			if h != nil && !p.definition.Field(keyAlternate).IsNull() && p.appliesTo(h, exchangeKind, name) {
				add(p.host, name)
			}
		}
	}
	return list
}

func (c *converter) convertExchange(h *host, e exchange) error {
	name := h.prefix + e.name
	subject := wording.Resource(control.KindExchange, name)
	spec := control.ExchangeSpec{
		Type: control.ExchangeType(e.exchangeType), AutoDelete: e.autoDelete, Transient: !e.durable, Internal: e.internal,
	}
	if spec.Type == "" || control.ValidateExchange(name, spec) != nil {
		c.note(subject, "left out, because the exchange type %s is not supported", shown(e.exchangeType))
		return nil
	}
	policy := c.definitionFor(h, exchangeKind, e.name, false)
	alternate, err := optionalText(firstSet(e.arguments.Field(keyAlternate), policy.Field(keyAlternate)))
	if err != nil {
		return err
	}
	if !c.hosts.owns(h, alternate) {
		c.note(subject, "its alternate exchange is left out, because that name belongs to another virtual host")
	} else if alternate != "" {
		spec.AlternateExchange = h.prefix + alternate
	}
	ignored := slices.DeleteFunc(e.arguments.Keys(), func(key string) bool { return key == keyAlternate })
	if spec.IgnoredArguments = describeIgnored(e.arguments, ignored); len(ignored) > 0 {
		c.note(subject, "these arguments have no effect: %s", shorten(spec.IgnoredArguments))
	}
	if invalid := control.ValidateExchange(name, spec); invalid != nil {
		c.note(subject, "left out, because %s", invalid.Message)
		return nil
	}
	h.exchanges = append(h.exchanges, e.name)
	c.Exchanges = append(c.Exchanges,
		manifest.Resource[manifest.ExchangeSpec]{Name: name, Spec: manifest.NewExchangeSpec(spec, nil)})
	return nil
}
