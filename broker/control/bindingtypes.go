package control

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// The headers of a binding may have types, and a binding without them may be exact. Both need feature.TypedBindings.

// needsHeadersExchange reports whether the binding has a match, or a header without a type.
func (b Binding) needsHeadersExchange() bool { return b.Match != "" || len(b.Types) < len(b.Headers) }

// typesFlaw returns what is wrong with the field Types, or "".
func (b *Binding) typesFlaw() string {
	for _, name := range slices.Sorted(maps.Keys(b.Types)) {
		value, stated := b.Headers[name]
		switch typ := routing.ValueType(b.Types[name]); {
		case !stated:
			return fmt.Sprintf("names %.40q, which is not in headers", name)
		case !slices.Contains(routing.ValueTypes, typ):
			return fmt.Sprintf("has the unknown type %.40q: use one of %v", typ, routing.ValueTypes)
		case typ == routing.Void && value != "":
			return fmt.Sprintf("says that %.40q is void, so its value must be empty", name)
		case typ == routing.Bytes:
			if raw, _ := base64.StdEncoding.DecodeString(value); base64.StdEncoding.EncodeToString(raw) != value {
				return fmt.Sprintf("says that %.40q is bytes, so its value must be in base64", name)
			}
		}
	}
	return ""
}

// removeBinding returns how many bindings it has removed. If there is no such binding, it removes those that the
// binding stands for. A program that knows no types can therefore remove what an AMQP client has bound.
func (t *exchangeTable) removeBinding(e *Exchange, b *Binding) int {
	list := t.matching(e, b)
	for _, one := range list {
		t.routes.Delete(e.Metadata.UID, one.Target, one.ID())
		t.rebound = append(t.rebound, one.Target.UID)
	}
	return len(list)
}

// Unbinds returns the bindings that an unbind of b would remove from an exchange.
func (s *State) Unbinds(exchange string, b *Binding) []routing.Binding {
	if e := s.exchanges.byName[exchange]; e != nil {
		return s.exchanges.matching(e, b)
	}
	return nil
}

func (t *exchangeTable) matching(e *Exchange, b *Binding) (list []routing.Binding) {
	uid, target := e.Metadata.UID, b.target()
	if same, found := t.routes.Find(uid, target, b.ID()); found {
		return []routing.Binding{same}
	}
	if b.Exact || len(b.Types) > 0 {
		return nil
	}
	for other := range t.routes.From(uid, target, b.Key) {
		if other.Target.Name != target.Name || other.Target.Exchange != target.Exchange || other.Key != b.Key {
			break
		}
		untyped := routing.NewFilter(other.Filter.Parts())
		if untyped != other.Filter && (e.Spec.Type != ExchangeHeaders || untyped == b.filter()) {
			list = append(list, other)
		}
	}
	return list
}

func (c *Bind) hasTypes() bool {
	return slices.ContainsFunc(c.Bindings, func(b Binding) bool { return b.Exact || len(b.Types) > 0 })
}

// writeTypes adds one value with the flag Exact and the types of every binding, if any binding has them.
func (c *Bind) writeTypes(add func([]byte)) {
	if !c.hasTypes() {
		return
	}
	var value []byte
	for _, b := range c.Bindings {
		value = appendTextMap(varint.AppendBool(value, b.Exact), b.Types)
	}
	add(value)
}

func (c *Bind) readTypes(d *decoder) {
	for i := range c.Bindings {
		c.Bindings[i].Exact, c.Bindings[i].Types = d.Bool(), d.textMap()
	}
	if !c.hasTypes() {
		d.Fail("no binding has types")
	}
}

// The import of release 0.7.0 has left the argument x-match out of a binding if it had the default. A binding that is
// made with that argument replaces such a one, so that its deletion ends the route.

const matchHeader = "x-match"

// WithoutMatch returns the binding that release 0.7.0 has imported in place of one that states the default of x-match.
func (b Binding) WithoutMatch() (_ Binding, states bool) {
	if b.Match != "" || b.Headers[matchHeader] != routing.MatchAll {
		return b, false
	}
	b.Headers, b.Types = maps.Clone(b.Headers), maps.Clone(b.Types)
	delete(b.Headers, matchHeader)
	delete(b.Types, matchHeader)
	return b, true
}

// withReplacedBindings returns a Bind whose bindings also have the creators of those that they replace, and the Bind
// that removes those, or nil.
func (s *State) withReplacedBindings(c *Bind) (added, replaced *Bind) {
	e := s.exchanges.byName[c.Exchange]
	if c.Remove || e == nil || e.Spec.Type != ExchangeHeaders || !s.computesPolicies() {
		return c, nil
	}
	added = new(*c)
	added.Bindings = slices.Clone(c.Bindings)
	removal := Bind{Exchange: c.Exchange, Remove: true}
	for i, b := range c.Bindings {
		plain, states := b.WithoutMatch()
		_, exists := s.exchanges.routes.Find(e.Metadata.UID, b.target(), b.ID())
		old, found := s.exchanges.routes.Find(e.Metadata.UID, b.target(), plain.ID())
		isAdmin := func(client string) bool { return !s.isRestricted(client) }
		mayBeImported := found && !old.Exact && (len(old.Creators) == 0 || slices.ContainsFunc(old.Creators, isAdmin))
		if !states || exists || !mayBeImported {
			continue
		}
		if len(b.CreatedBy) == 0 && c.By != "" {
			b.CreatedBy = []string{c.By}
		}
		if len(b.CreatedBy) > 0 && len(old.Creators) > 0 {
			added.Bindings[i].CreatedBy = s.clients.joinCreators(old, old.Creators, b.CreatedBy)
		}
		removal.Bindings = append(removal.Bindings, plain)
	}
	if removal.Bindings == nil {
		return c, nil
	}
	return added, &removal
}
