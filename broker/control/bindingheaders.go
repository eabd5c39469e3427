package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// A binding of a headers exchange has headers and a way to match them. They need feature.RoutingOptions.

// Bounds of the headers of one binding.
const (
	bindingHeadersMax     = 64
	bindingHeaderBytesMax = 2 << 10 // of their names and values
)

func (b *Binding) hasFilter() bool { return b.Match != "" || len(b.Headers) > 0 }

func (b *Binding) filter() routing.Filter { return routing.NewTypedFilter(b.Match, b.Headers, b.Types) }

// ID tells a binding from the others with the same source and target. Its form may change.
func (b Binding) ID() string { return routing.ID(b.Key, b.filter()) }

// BindingOf returns a binding of RoutesOf as a Bind has it.
func BindingOf(b routing.Binding) Binding {
	one := Binding{Queue: b.Target.Name, Key: b.Key, CreatedBy: b.Creators, Exact: b.Exact}
	one.Types = routing.TypesOf(b.Filter)
	if one.Match, one.Headers = b.Filter.Parts(); b.Target.Exchange {
		one.Queue, one.Exchange = "", b.Target.Name
	}
	return one
}

// filterFlaw is Binding.flaw for the fields of this file.
func (b *Binding) filterFlaw() (field, why string) {
	if b.Match != "" && !slices.Contains(routing.Matches, b.Match) {
		return "match", fmt.Sprintf("%.40q is not known: use %s", b.Match, strings.Join(routing.Matches, ", "))
	}
	if why := b.typesFlaw(); why != "" {
		return "types", why
	}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		if why := flaw(name, 1, routing.KeyMax); why != "" {
			return "headers", "has a name that " + why
		}
		if why := flaw(b.Headers[name], 0, bindingHeaderBytesMax); why != "" {
			return "headers", fmt.Sprintf("has a value for %.40q that %s", name, why)
		}
		size += len(name) + len(b.Headers[name])
	}
	if len(b.Headers) > bindingHeadersMax || size > bindingHeaderBytesMax {
		return "headers", fmt.Sprintf("has %d entries with %d bytes: at most %d with %d bytes are allowed",
			len(b.Headers), size, bindingHeadersMax, bindingHeaderBytesMax)
	}
	return "", ""
}

func (c *Bind) hasFilters() bool {
	return slices.ContainsFunc(c.Bindings, func(b Binding) bool { return b.hasFilter() })
}

// writeFilters adds one value with the match and the headers of every binding, if any binding has them.
func (c *Bind) writeFilters(add func([]byte)) {
	if !c.hasFilters() {
		return
	}
	var value []byte
	for _, b := range c.Bindings {
		value = appendTextMap(appendText(value, b.Match), b.Headers)
	}
	add(value)
}

func (c *Bind) readFilters(d *decoder) {
	for i := range c.Bindings {
		c.Bindings[i].Match, c.Bindings[i].Headers = d.text(), d.textMap()
	}
	if !c.hasFilters() {
		d.Fail("no binding has headers")
	}
}

func appendTextMap(b []byte, m map[string]string) []byte {
	b = varint.Append(b, uint64(len(m)))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		b = appendText(appendText(b, name), m[name])
	}
	return b
}

func (d *decoder) textMap() (m map[string]string) {
	var last string
	for n := range d.count(2) {
		name := d.text()
		if n > 0 && name <= last {
			d.Fail("the names are out of order")
		}
		insert(&m, name, d.text())
		last = name
	}
	return m
}
