package definitions

import (
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/cmd/weida/internal/manifest"
	"weida/cmd/weida/internal/wording"
	"weida/internal/protocol/routing"
	"weida/internal/text/input/document"
)

func (c *converter) convertBindings() {
	sources := make(map[string]*manifest.ExchangeSpec)
	for i := range c.Exchanges {
		sources[c.Exchanges[i].Name] = &c.Exchanges[i].Spec
	}
	for _, b := range c.file.bindings {
		h := c.hosts.byName[b.host]
		if h == nil || b.source == "" && !b.toExchange && b.key == b.destination { // every queue has that binding
			continue
		}
		if why := addBinding(h, b, sources[h.prefix+b.source]); why != "" {
			kind := control.KindQueue
			if b.toExchange {
				kind = control.KindExchange
			}
			c.note(fmt.Sprintf("binding of %s to %s with the key %s", wording.Resource(control.KindExchange,
				h.prefix+b.source), wording.Resource(kind, h.prefix+b.destination), shown(b.key)), "left out, because %s", why)
		}
	}
}

// addBinding adds a binding to its source, which may be nil. It returns why it cannot, or "".
func addBinding(h *host, b binding, source *manifest.ExchangeSpec) (why string) {
	one, targets := control.Binding{Queue: h.prefix + b.destination, Key: b.key}, h.queues
	if b.toExchange {
		one.Queue, one.Exchange, targets = "", one.Queue, h.exchanges
	}
	switch {
	case !has(h.exchanges, b.source):
		return "its source is missing or left out"
	case !has(targets, b.destination):
		return "its target is missing or left out"
	case source.Type == control.ExchangeHeaders && !setFilter(&one, b.arguments):
		return "one of its headers is a list or a table"
	}
	bind := control.Bind{Exchange: h.prefix + b.source, Bindings: []control.Binding{one}}
	if invalid := bind.Validate(); invalid != nil {
		return "its " + strings.TrimPrefix(invalid.Message, "bindings[0].")
	}
	source.Bindings = append(source.Bindings, one)
	return ""
}

// setFilter maps the arguments of a binding of a headers exchange. It reports false if a value has no text.
func setFilter(b *control.Binding, arguments document.Value) bool {
	b.Headers = make(map[string]string)
	for _, name := range arguments.Keys() {
		switch text, ok := valueText(arguments.Field(name)); {
		case !ok:
			return false
		case name != "x-match":
			b.Headers[name] = text
		case text != routing.MatchAll: // the default
			b.Match = text
		}
	}
	return true
}
