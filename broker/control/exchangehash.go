package control

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/wire/routing"
)

// The types of exchanges that pass each message to one target, which a hash chooses. They need cluster version 11.
const (
	// ExchangeConsistentHash takes the key of a binding as the weight of its target.
	ExchangeConsistentHash = ExchangeType(routing.ConsistentHash)
	// ExchangeModulusHash ignores the keys of bindings. The weight of a target is the number of its bindings.
	ExchangeModulusHash = ExchangeType(routing.ModulusHash)
)

func (t ExchangeType) hashes() bool { return routing.Type(t).Hashes() }

// hashOn returns the value of routing.Options.HashOn.
func (s *ExchangeSpec) hashOn() string {
	if s.HashProperty != "" {
		return routing.PropertyPrefix + s.HashProperty
	}
	return s.HashHeader
}

// hashFlaw returns the first invalid field of those that say what is hashed, and what is wrong with it, or "".
func (s *ExchangeSpec) hashFlaw() (field, why string) {
	field = "spec.hashHeader"
	if s.HashProperty != "" {
		field = "spec.hashProperty"
	}
	switch {
	case s.hashOn() == "":
		return "", ""
	case s.Type != ExchangeConsistentHash:
		return field, fmt.Sprintf("needs the type %s", ExchangeConsistentHash)
	case s.HashProperty == "":
		return field, flaw(s.HashHeader, 0, routing.KeyMax)
	case s.HashHeader != "":
		return field, "does not go with hashHeader: set only one of them"
	case !slices.Contains(routing.HashProperties, s.HashProperty):
		return field, fmt.Sprintf("%.40q is not known: use %s", s.HashProperty, strings.Join(routing.HashProperties, ", "))
	}
	return "", ""
}

// checkKeys returns an error for the first of some new bindings whose key the exchange does not take, or nil.
func (e *Exchange) checkKeys(list []Binding) *Error {
	for i := range list {
		if err := routing.Type(e.Spec.Type).CheckKey(list[i].Key); err != nil {
			return invalid(KindExchange, e.Metadata.Name, fmt.Sprintf("bindings[%d].key", i), "%v", err)
		}
	}
	return nil
}
