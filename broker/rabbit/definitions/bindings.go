package definitions

import (
	"fmt"
	"strings"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

func (c *converter) convertBindings() {
	sources := make(map[string]*specset.ExchangeSpec)
	for i := range c.Exchanges {
		sources[c.Exchanges[i].Name] = &c.Exchanges[i].Spec
	}
	for _, b := range c.file.bindings {
		h := c.hosts.byName[b.host]
		if h == nil || b.source == "" && !b.toExchange && b.key == b.destination { // every queue has that binding
			continue
		}
		kind := control.KindQueue
		if b.toExchange {
			kind = control.KindExchange
		}
		subject := fmt.Sprintf("binding of %s to %s with the key %s", wording.Resource(control.KindExchange,
			h.prefix+b.source), wording.Resource(kind, h.prefix+b.destination), shown(b.key))
		if why := c.addBinding(subject, h, b, sources[h.prefix+b.source]); why != "" {
			c.note(subject, "left out, because %s", why)
		}
	}
}

// addBinding adds a binding to its source, which may be nil. It returns why it cannot, or "".
func (c *converter) addBinding(subject string, h *host, b binding, source *specset.ExchangeSpec) (why string) {
	targets := &h.queues
	if b.toExchange {
		targets = &h.exchanges
	}
	switch {
	case !h.exchanges.has(b.source):
		return "its source is missing or left out"
	case !targets.has(b.destination):
		return "its target is missing or left out"
	}
	if err := routing.Type(source.Type).CheckKey(b.key); err != nil {
		return err.Error()
	}
	arguments := argumentsOf(b.arguments)
	for i, a := range arguments {
		if a.Text != "undefined" {
			continue
		}
		arguments[i].Text, arguments[i].Type = "", routing.Void // RabbitMQ exports a void value so
		if source.Type == control.ExchangeHeaders {
			c.note(subject, "it asks only that the header %s is present; if the text undefined was meant, change the "+
				"manifest", shown(a.Name))
		}
	}
	one, err := rabbitspec.Typed(source.Type, arguments)
	if err != nil {
		return err.Error()
	}
	one.Exact = len(one.Types) > 0 && rabbitspec.LacksMatch(source.Type, arguments)
	one, _ = rabbitspec.WithStatedMatch(one, arguments)
	if one.Queue, one.Key = h.prefix+b.destination, b.key; b.toExchange {
		one.Queue, one.Exchange = "", one.Queue
	}
	bind := control.Bind{Exchange: h.prefix + b.source, Bindings: []control.Binding{one}}
	if invalid := bind.Validate(); invalid != nil {
		return "its " + strings.TrimPrefix(invalid.Message, "bindings[0].")
	}
	source.Bindings = append(source.Bindings, one)
	source.KeepOtherBindings = true // as RabbitMQ's own import does
	return ""
}
