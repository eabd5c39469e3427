package document

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Schema says how documents map to structs. Every key has to name a field.
type Schema struct {
	// Tag is the struct tag that holds the keys: json or yaml.
	Tag string
	// Sizes are the keys whose values are numbers of bytes, which may have a unit.
	Sizes []string
	// Signed are the keys whose numbers may be negative.
	Signed []string
	// Short are the structs that may also be written as one value, which is that of their first field.
	Short []reflect.Type
}

// Decode stores v in the struct that into points to. A null leaves its field unchanged.
func (s Schema) Decode(v Value, into any) error {
	_, err := s.decode(v, reflect.ValueOf(into).Elem())
	return err
}

// JSON checks v against a type and returns it as JSON. The result has only the keys that were written. Its scalars
// have the JSON types of their fields, and its sizes are in bytes.
func (s Schema) JSON(v Value, t reflect.Type) (json.RawMessage, error) {
	written, err := s.decode(v, reflect.New(t).Elem())
	if err != nil {
		return nil, err
	}
	return json.Marshal(written)
}

// coreTags are the explicit tags that do not change how a value is read.
var coreTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!map", "!!seq"}

// decode stores v in target and returns what was written, in the types that encoding/json marshals.
func (s Schema) decode(v Value, target reflect.Value) (written any, err error) {
	v.node = resolve(v.node)
	switch {
	case target.Type() == reflect.TypeFor[Value]():
		target.Set(reflect.ValueOf(v))
		return nil, nil
	case v.node.Style&yaml.TaggedStyle != 0 && !slices.Contains(coreTags, v.node.Tag):
		if v.text.secret() {
			return nil, v.Errorf("tags are not supported; text that begins with ! needs quotes")
		}
		return nil, v.Errorf("the tag %s is not supported; text that begins with ! needs quotes", shown(v.node.Tag))
	case v.IsNull():
		return nil, nil
	}
	switch target.Kind() {
	case reflect.Pointer:
		target.Set(reflect.New(target.Type().Elem()))
		return s.decode(v, target.Elem())
	case reflect.Struct, reflect.Map:
		if v.node.Kind == yaml.ScalarNode && slices.Contains(s.Short, target.Type()) {
			return s.scalar(v, target.Field(0))
		}
		if v.node.Kind != yaml.MappingNode {
			return nil, v.wrong("fields with values")
		}
		fields := make(map[string]any)
		return fields, s.mapping(v, target, fields)
	case reflect.Slice:
		return s.list(v, target)
	default:
		return s.scalar(v, target)
	}
}

func (s Schema) list(v Value, target reflect.Value) ([]any, error) {
	if v.node.Kind != yaml.SequenceNode {
		return nil, v.wrong("a list")
	}
	written := make([]any, len(v.node.Content))
	target.Set(reflect.MakeSlice(target.Type(), len(written), len(written)))
	for i, n := range v.node.Content {
		var err error
		if written[i], err = s.decode(Value{v.text, n, v.path + "[" + strconv.Itoa(i) + "]"}, target.Index(i)); err != nil {
			return nil, err
		}
	}
	return written, nil
}

// mapping stores the entries of v that are not in written yet. The mapping's own keys come before those that a merge
// key (<<) brings in, and earlier merged mappings before later ones.
func (s Schema) mapping(v Value, target reflect.Value, written map[string]any) error {
	var merged []*yaml.Node
	for i := 0; i < len(v.node.Content); i += 2 {
		key, value := resolve(v.node.Content[i]), resolve(v.node.Content[i+1])
		if key.Value == "<<" && key.Style&^yaml.TaggedStyle == 0 {
			if merged = value.Content; value.Kind != yaml.SequenceNode {
				merged = []*yaml.Node{value}
			}
			continue
		}
		if _, ok := written[key.Value]; ok {
			continue
		}
		var err error
		if written[key.Value], err = s.entry(v, key, value, target); err != nil {
			return err
		}
	}
	for _, n := range merged {
		if v.node = resolve(n); v.node.Kind != yaml.MappingNode {
			return v.Errorf("<< merges a mapping or a list of mappings")
		}
		if err := s.mapping(v, target, written); err != nil {
			return err
		}
	}
	return nil
}

// entry stores one entry of the mapping parent in a struct or a map.
func (s Schema) entry(parent Value, key, value *yaml.Node, target reflect.Value) (any, error) {
	v := Value{parent.text, value, shown(key.Value)}
	if parent.path != "" {
		v.path = parent.path + "." + v.path
	}
	t := target.Type()
	if t.Kind() == reflect.Map {
		if isNull(value) || value.Kind != yaml.ScalarNode { // any other entry may have any key, such as app:tenant
			if err := v.text.strayKey(parent.node, key, value); err != nil {
				return nil, err
			}
		}
		if target.IsNil() {
			target.Set(reflect.MakeMap(t))
		}
		elem := reflect.New(t.Elem()).Elem()
		written, err := s.decode(v, elem)
		target.SetMapIndex(reflect.ValueOf(key.Value), elem)
		return written, err
	}
	var known []string
	for i := range t.NumField() {
		switch name, _, _ := strings.Cut(t.Field(i).Tag.Get(s.Tag), ","); name {
		case "", "-":
		case key.Value:
			return s.decode(v, target.Field(i))
		default:
			known = append(known, name)
		}
	}
	if err := v.text.strayKey(parent.node, key, value); err != nil {
		return nil, err
	}
	err := v.text.errorAt(key, "unknown field %q", clip(key.Value))
	err.UnknownField, err.Section, err.KnownFields = clip(key.Value), parent.path, known
	return nil, err
}

// wrong returns the error for a value that is not what its field allows.
func (v Value) wrong(allowed string) error {
	path := cmp.Or(v.path, "the document")
	if v.node.Kind != yaml.ScalarNode || v.text.secret() {
		return v.Errorf("%s has to be %s", path, allowed)
	}
	return v.Errorf("%s is %s; it has to be %s", path, shown(v.node.Value), allowed)
}
