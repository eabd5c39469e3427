package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/input"
)

// Another program's file has no Schema here, because that program may add keys. This file lets a reader walk it.

// ReadJSON reads a file that is one JSON value, with at most valuesMax keys and values.
func ReadJSON(file []byte, valuesMax int) (Value, error) {
	b, err := input.Text(file)
	if err == nil {
		err = input.CheckUTF8(b)
	}
	if err != nil {
		return Value{}, err
	}
	text, end := source(b), len(bytes.TrimRight(b, " \t\n"))
	if end == 0 {
		return Value{}, errors.New("the file is empty")
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(b[:end], new(json.RawMessage))); ok {
		return Value{}, text.errorAtOffset(max(int(syntax.Offset)-1, 0), "this is not JSON: %s", syntax)
	}
	p := newJSONParser(text)
	p.valuesMax = valuesMax
	root, err := p.document()
	if err != nil {
		return Value{}, err
	}
	return Value{text: text, node: root}, (&limiter{text: text}).check(root, 0, nil)
}

// Kind is the JSON type of a value.
type Kind int

// The kinds of values. One that is absent is Null.
const (
	Null Kind = iota
	String
	Number
	Boolean
	List
	Object
)

var kindOfTag = map[string]Kind{
	"!!str": String, "!!int": Number, "!!float": Number, "!!bool": Boolean, "!!seq": List, "!!map": Object,
}

// Kind returns the type of a value of ReadJSON.
func (v Value) Kind() Kind {
	if v.node == nil {
		return Null
	}
	return kindOfTag[v.node.Tag]
}

// Text returns a string, or a number or boolean as it was written. It is empty for the other kinds.
func (v Value) Text() string {
	if v.IsNull() {
		return ""
	}
	return v.node.Value
}

// Items returns the values of a list, and nil for the other kinds.
func (v Value) Items() (items []Value) {
	if v.Kind() != List {
		return nil
	}
	for i, n := range v.node.Content {
		items = append(items, Value{v.text, n, v.path + "[" + strconv.Itoa(i) + "]"})
	}
	return items
}

// Keys returns the keys of an object in their order, and nil for the other kinds.
func (v Value) Keys() (keys []string) {
	for i, content := 0, v.entries(); i < len(content); i += 2 {
		keys = append(keys, content[i].Value)
	}
	return keys
}

// Field returns the value of an object's key. If there is none, it returns a null at the object's position.
func (v Value) Field(key string) Value {
	field := Value{text: v.text, path: shown(key)}
	if v.path != "" {
		field.path = v.path + "." + field.path
	}
	for i, content := 0, v.entries(); i < len(content); i += 2 {
		if content[i].Value == key {
			field.node = content[i+1]
			return field
		}
	}
	if v.node != nil {
		field.node = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Line: v.node.Line, Column: v.node.Column}
	}
	return field
}

func (v Value) entries() []*yaml.Node {
	if v.Kind() != Object {
		return nil
	}
	return v.node.Content
}

// Expected returns the error for a value that is missing or is not what its place allows, such as "a list".
func (v Value) Expected(allowed string) error {
	if v.IsNull() && v.path != "" {
		return v.Errorf("%s is missing; it has to be %s", v.path, allowed)
	}
	return v.wrong(allowed)
}
