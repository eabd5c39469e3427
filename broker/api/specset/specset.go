// Package specset holds named specs of several kinds, as an import or an export produces them.
package specset

import (
	"encoding/json"

	"weida/broker/control"
)

// Set is resources that belong to no cluster.
type Set struct {
	Clients    []Resource[control.ClientSpec]
	Pools      []Resource[control.PoolSpec]
	Queues     []Resource[control.QueueSpec]
	Exchanges  []Resource[ExchangeSpec]
	Connectors []Resource[control.ConnectorSpec]

	QueueDefaults []Resource[control.QueueDefaultsSpec]
	// Others has the remaining kinds, whose specs are written as they are.
	Others map[control.Kind][]Resource[json.RawMessage]
}

// Resource is one manifest of a Set.
type Resource[Spec any] struct {
	Name  string
	SetBy string // the client on whose behalf it moves messages, or ""
	Spec  Spec
}

// ExchangeSpec is the spec of an exchange in a manifest. In the admin API, the bindings have routes of their own.
type ExchangeSpec struct {
	Type              control.ExchangeType `json:"type,omitempty"`
	AutoDelete        bool                 `json:"autoDelete,omitzero"`
	Transient         bool                 `json:"transient,omitzero"`
	Internal          bool                 `json:"internal,omitzero"`
	AlternateExchange string               `json:"alternateExchange,omitzero"`
	IgnoredArguments  string               `json:"ignoredArguments,omitzero"`
	VirtualHost       string               `json:"virtualHost,omitzero"`
	Delayed           bool                 `json:"delayed,omitzero"`
	HashHeader        string               `json:"hashHeader,omitzero"`
	HashProperty      string               `json:"hashProperty,omitzero"`
	DeclaredArguments string               `json:"declaredArguments,omitzero"`
	// KeepOtherBindings makes an apply add Bindings, and remove none.
	KeepOtherBindings bool `json:"keepOtherBindings,omitzero"`
	// Bindings are all bindings that lead from the exchange. Nil keeps the current ones, and an empty list removes them.
	Bindings []control.Binding `json:"bindings,omitzero"`
}

// NewExchangeSpec returns the spec of an exchange with its bindings.
func NewExchangeSpec(s control.ExchangeSpec, bindings []control.Binding) ExchangeSpec {
	return ExchangeSpec{
		Type: s.Type, AutoDelete: s.AutoDelete, Transient: s.Transient, Internal: s.Internal, Bindings: bindings,
		AlternateExchange: s.AlternateExchange, IgnoredArguments: s.IgnoredArguments, VirtualHost: s.VirtualHost,
		Delayed: s.Delayed, HashHeader: s.HashHeader, HashProperty: s.HashProperty, DeclaredArguments: s.DeclaredArguments,
	}
}

// Own returns the spec without its bindings.
func (s ExchangeSpec) Own() control.ExchangeSpec {
	return control.ExchangeSpec{
		Type: s.Type, AutoDelete: s.AutoDelete, Transient: s.Transient, Internal: s.Internal,
		AlternateExchange: s.AlternateExchange, IgnoredArguments: s.IgnoredArguments, VirtualHost: s.VirtualHost,
		Delayed: s.Delayed, HashHeader: s.HashHeader, HashProperty: s.HashProperty, DeclaredArguments: s.DeclaredArguments,
	}
}
