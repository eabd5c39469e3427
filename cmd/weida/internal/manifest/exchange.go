package manifest

import (
	"encoding/json"
	"reflect"
	"strings"

	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/text/input/document"
)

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
		Delayed    document.Value   `json:"delayed"`
		Header     document.Value   `json:"hashHeader"`
		Property   document.Value   `json:"hashProperty"`
		Declared   document.Value   `json:"declaredArguments"`
		Keep       document.Value   `json:"keepOtherBindings"`
		Bindings   []document.Value `json:"bindings"`
	}
	if err := manifestSchema.Decode(spec, &parts); err != nil {
		return err
	}
	for _, binding := range parts.Bindings {
		if err := checkBinding(binding, routing.Type(parts.Type.Text())); err != nil {
			return err
		}
	}
	return nil
}

func checkBinding(v document.Value, typ routing.Type) error {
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
	if err := typ.CheckKey(b.Key); err != nil {
		return v.Errorf("%v", err)
	}
	return nil
}

// isNull reports whether a JSON object has a key whose value is null.
func isNull(object json.RawMessage, key string) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(object, &fields) == nil && string(fields[key]) == "null"
}
