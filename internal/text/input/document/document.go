package document

import (
	"bytes"
	"errors"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/input"
)

// Value is a document or a part of one. A struct field of this type takes any value, to be decoded later or ignored.
type Value struct {
	text source
	node *yaml.Node
	path string // such as spec.limits; empty for a document
}

// IsNull reports whether the value is absent or null.
func (v Value) IsNull() bool { return v.node == nil || isNull(v.node) }

// Errorf returns an error at the value's position.
func (v Value) Errorf(format string, args ...any) error {
	return v.text.errorAt(v.node, format, args...)
}

// Each calls visit for each document of a file, and stops at the first error. The file holds YAML documents, or JSON
// objects one after another. Empty documents are skipped.
func Each(file []byte, visit func(Value) error) error {
	b, err := input.Text(file)
	if err != nil {
		return err
	}
	text := source(b)
	limits := limiter{text: text}
	each := func(n *yaml.Node) error {
		if isNull(n) && n.Value == "" {
			return nil
		}
		if err := limits.check(n, 0, nil); err != nil {
			return err
		}
		return visit(Value{text: text, node: n})
	}
	if bytes.HasPrefix(bytes.TrimSpace(b), []byte("{")) {
		if err := eachJSON(text, each); !errors.Is(err, errNotJSON) {
			return err
		}
	}
	return eachYAML(text, each)
}

// Only returns the document of a file, and refuses a second one. Empty documents do not count.
func Only(file []byte) (only Value, err error) {
	err = Each(file, func(v Value) error {
		if only.node != nil {
			return v.Errorf("a second document begins here, and this file may have only one; remove it, or the line --- " +
				"before it")
		}
		only = v
		return nil
	})
	if err == nil && only.node == nil {
		err = errors.New("the file is empty")
	}
	return only, err
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// resolve returns the node that an alias refers to, and any other node itself.
func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
