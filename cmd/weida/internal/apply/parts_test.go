package apply

import (
	"fmt"
	"testing"

	"weida/broker/api/specset"
	"weida/broker/control"
	"weida/cmd/weida/internal/manifest"
)

func TestExportedPartsOfAnExchangeAreJoined(t *testing.T) {
	spec := specset.ExchangeSpec{Type: control.ExchangeTopic, KeepOtherBindings: true}
	for i := range 5001 {
		spec.Bindings = append(spec.Bindings, control.Binding{Queue: fmt.Sprint("q", i)})
	}
	parts, err := manifest.Of(&specset.Set{Exchanges: []specset.Resource[specset.ExchangeSpec]{{Name: "x", Spec: spec}}})
	if err != nil || len(parts) != 2 {
		t.Fatalf("%d parts, %v", len(parts), err)
	}
	if warnings := RepeatWarnings(parts); warnings != nil {
		t.Error(warnings)
	}
	joined := WithoutRepeats(parts, false)
	changes := compareBindings(nil, bindingsOf(joined[0]))
	if len(joined) != 1 || len(changes.add) != len(spec.Bindings) {
		t.Errorf("%d manifests add %d bindings", len(joined), len(changes.add))
	}
}
