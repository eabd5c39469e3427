package rabbitspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// This file has the types of exchanges that have arguments of their own.

// DelayedType is the type of an exchange that delays messages. It routes as the type in its argument delayedRouting.
const DelayedType = "x-delayed-message"

const (
	delayedRouting = "x-delayed-type"
	hashHeader     = "hash-header"
	hashProperty   = "hash-property"
)

// ExchangeTypeOf returns the type that the declare of an exchange states.
func ExchangeTypeOf(s *control.ExchangeSpec) string {
	if s.Delayed {
		return DelayedType
	}
	return string(s.Type)
}

// routesBy reports whether an exchange can route by a type.
func routesBy(typ string) bool {
	return typ != "" && control.ValidateExchange("any", control.ExchangeSpec{Type: control.ExchangeType(typ)}) == nil
}

// takeTypeArguments writes the arguments of the spec's type to it, and returns the others.
func takeTypeArguments(spec *control.ExchangeSpec, list Arguments) (Arguments, error) {
	if spec.Type == DelayedType {
		typ, _ := list.Get(delayedRouting)
		if typ.Kind != String || !routesBy(typ.Text) {
			return nil, fmt.Errorf("the argument '%s' must be an existing exchange type", delayedRouting)
		}
		spec.Type = control.ExchangeType(typ.Text)
		spec.Delayed = true
		list = list.Without(delayedRouting)
	}
	if spec.Type != control.ExchangeConsistentHash {
		return list, nil
	}
	header, byHeader := list.Get(hashHeader)
	property, byProperty := list.Get(hashProperty)
	switch {
	case byHeader && byProperty:
		return nil, fmt.Errorf("%s and %s are mutually exclusive", hashHeader, hashProperty)
	case byHeader && (header.Kind != String || header.Text == ""):
		return nil, &ArgumentError{header, "it must be the name of a header"}
	case byProperty && !slices.Contains(routing.HashProperties, property.Text):
		return nil, &ArgumentError{property, "use " + strings.Join(routing.HashProperties, ", ")}
	}
	spec.HashHeader = header.Text
	spec.HashProperty = property.Text
	return list.Without(hashHeader).Without(hashProperty), nil
}

// typeArguments returns the arguments that takeTypeArguments has written to a spec.
func typeArguments(s *control.ExchangeSpec) (list Arguments) {
	text := func(name, value string, stated bool) {
		if stated {
			list = append(list, Argument{Name: name, Kind: String, Text: value})
		}
	}
	text(delayedRouting, string(s.Type), s.Delayed)
	text(hashHeader, s.HashHeader, s.HashHeader != "")
	text(hashProperty, s.HashProperty, s.HashProperty != "")
	return list
}

// Redeclaring returns the declare with the arguments of its type replaced by those of an existing exchange. RabbitMQ
// reads them only when it creates an exchange, so a publisher may leave them out or state others.
func (e Exchange) Redeclaring(have *control.ExchangeSpec) Exchange {
	if e.Type == ExchangeTypeOf(have) {
		others := e.Arguments.Without(delayedRouting).Without(hashHeader).Without(hashProperty)
		e.Arguments = append(others, typeArguments(have)...)
	}
	return e
}

// CompareRouting returns an error if two exchanges of one type differ in the arguments that a redeclare ignores.
func CompareRouting(name string, have, want *control.ExchangeSpec) error {
	for _, key := range []string{delayedRouting, hashHeader, hashProperty} {
		has, _ := typeArguments(have).Get(key)
		if wants, _ := typeArguments(want).Get(key); has.Text != wants.Text {
			return differs("exchange", name, key, cmp.Or(has.Text, unset), cmp.Or(wants.Text, unset))
		}
	}
	return nil
}
