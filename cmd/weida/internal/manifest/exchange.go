package manifest

import (
	"encoding/json"
	"reflect"
	"strings"

	"weida/broker/control"
	"weida/internal/text/input/document"
)

// ExchangeSpec is the spec of an exchange in a manifest. In the admin API, the bindings have routes of their own.
type ExchangeSpec struct {
	Type              control.ExchangeType `json:"type,omitempty"`
	AutoDelete        bool                 `json:"autoDelete,omitzero"`
	Transient         bool                 `json:"transient,omitzero"`
	Internal          bool                 `json:"internal,omitzero"`
	AlternateExchange string               `json:"alternateExchange,omitzero"`
	IgnoredArguments  string               `json:"ignoredArguments,omitzero"`
	VirtualHost       string               `json:"virtualHost,omitzero"`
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
	}
}

// Own returns the spec without its bindings.
func (s ExchangeSpec) Own() control.ExchangeSpec {
	return control.ExchangeSpec{
		Type: s.Type, AutoDelete: s.AutoDelete, Transient: s.Transient, Internal: s.Internal,
		AlternateExchange: s.AlternateExchange, IgnoredArguments: s.IgnoredArguments, VirtualHost: s.VirtualHost,
	}
}

// checkBindings refuses the bindings of a spec that no node would take. written is the spec as JSON.
func checkBindings(spec document.Value, written json.RawMessage) error {
	if isNull(written, "bindings") {
		return spec.Errorf("spec.bindings has no value; write [] to remove all bindings, or leave it out to keep them")
	}
	var parts struct {
		Type       document.Value   `json:"type"`
		AutoDelete document.Value   `json:"autoDelete"`
		Transient  document.Value   `json:"transient"`
		Internal   document.Value   `json:"internal"`
		Alternate  document.Value   `json:"alternateExchange"`
		Ignored    document.Value   `json:"ignoredArguments"`
		Host       document.Value   `json:"virtualHost"`
		Keep       document.Value   `json:"keepOtherBindings"`
		Bindings   []document.Value `json:"bindings"`
	}
	if err := manifestSchema.Decode(spec, &parts); err != nil {
		return err
	}
	for _, binding := range parts.Bindings {
		if err := checkBinding(binding); err != nil {
			return err
		}
	}
	return nil
}

func checkBinding(v document.Value) error {
	written, err := manifestSchema.JSON(v, reflect.TypeFor[control.Binding]())
	if err != nil {
		return err
	}
	if isNull(written, "key") { // YAML reads `key: #` as a comment
		return v.Errorf(`the binding's key has no value; a key such as "#", "null" or "" needs quotes`)
	}
	var b control.Binding
	if err := json.Unmarshal(written, &b); err != nil {
		return err
	}
	bind := control.Bind{Exchange: "any", Bindings: []control.Binding{b}}
	if invalid := bind.Validate(); invalid != nil {
		return v.Errorf("the binding's %s", strings.TrimPrefix(invalid.Message, "bindings[0]."))
	}
	return nil
}

// isNull reports whether a JSON object has a key whose value is null.
func isNull(object json.RawMessage, key string) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(object, &fields) == nil && string(fields[key]) == "null"
}
