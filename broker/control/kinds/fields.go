package kinds

import (
	"encoding/json"
	"reflect"

	"weida/broker/control"
)

// control.Mutation, control.Result and control.Change each have one pointer for every kind. The field has the kind's
// name.

func field[Holder control.Mutation | control.Result | control.Change](h *Holder, kind control.Kind) reflect.Value {
	return reflect.ValueOf(h).Elem().FieldByName(string(kind))
}

// SpecType returns the type of the kind's spec, such as control.QueueSpec.
func (r Row) SpecType() reflect.Type { return field(new(control.Mutation), r.Kind).Type().Elem() }

// Spec returns a pointer to the spec that a mutation has for its kind, or nil.
func Spec(m *control.Mutation) any {
	if spec := field(m, m.Kind); !spec.IsNil() {
		return spec.Interface()
	}
	return nil
}

// SetSpec gives a mutation a spec, which must have the SpecType of its kind.
func SetSpec[Spec any](m *control.Mutation, spec *Spec) { field(m, m.Kind).Set(reflect.ValueOf(spec)) }

// DecodeSpec gives a mutation the spec of its kind from JSON.
func DecodeSpec(m *control.Mutation, spec []byte) error {
	return json.Unmarshal(spec, field(m, m.Kind).Addr().Interface())
}

// InChange returns the resource of a change, such as a *control.Queue.
func InChange(c *control.Change) any { return field(c, c.Kind).Interface() }

// InResult returns the resource of a kind that a result has, or nil.
func InResult[Resource any](res *control.Result, kind control.Kind) *Resource {
	return field(res, kind).Interface().(*Resource)
}

// OfResult returns the kind and the metadata of a result's resource. Both are zero if it has none.
func OfResult(res *control.Result) (Row, control.Metadata) {
	for _, r := range All {
		if resource := field(res, r.Kind); !resource.IsNil() {
			return r, resource.Elem().FieldByName("Metadata").Interface().(control.Metadata)
		}
	}
	return Row{}, control.Metadata{}
}
