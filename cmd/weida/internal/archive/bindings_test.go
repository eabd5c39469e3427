package archive

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func exchangeNamed(name string, bindings ...Binding) Resource {
	return Resource{Kind: "Exchange", Name: name, Spec: []byte(`{"type":"topic"}`), Bindings: bindings}
}

// TestLongestBindings writes more bindings than one record holds, with names and keys that JSON escapes.
func TestLongestBindings(t *testing.T) {
	longest := Binding{
		Queue: strings.Repeat("<", 512), Key: strings.Repeat("&", 255),
		CreatedBy: slices.Repeat([]string{strings.Repeat("c", 128)}, 16),
	}
	want := []Resource{
		exchangeNamed("many", slices.Repeat([]Binding{longest}, 2*bindingsPerRecord+1)...),
		exchangeNamed("none"),
		exchangeNamed("cycle", Binding{Exchange: "cycle"}),
	}
	b, err := Verify(bytes.NewReader(written(t, func(w *Writer) {
		for _, r := range want {
			must(t, w.Resource(r))
		}
	})))
	must(t, err)
	if d := cmp.Diff(want, b.Resources); d != "" {
		t.Error(d)
	}
}

func TestInvalidBindingsAreRefused(t *testing.T) {
	for what, r := range map[string]Resource{
		"no target":           exchangeNamed("e", Binding{Key: "k"}),
		"two targets":         exchangeNamed("e", Binding{Queue: "q", Exchange: "e"}),
		"a control character": exchangeNamed("e", Binding{Queue: "\x1b"}),
		"no exchange":         {Kind: "Client", Name: "c", Spec: []byte("{}"), Bindings: []Binding{{Queue: "q"}}},
	} {
		refused(t, written(t, func(w *Writer) { must(t, w.Resource(r)) }), "bindings with %s", what)
	}
}
