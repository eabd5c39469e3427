//go:build full

package export

import (
	"encoding/json"
	"fmt"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/control"
	"weida/fuzz/testbed/fields"
)

// checkFields changes each field of a spec in turn. The manifests that apply reads from the export must then differ,
// or the export must say why they do not.
func checkFields[Spec any](t *testing.T, specOf func(*Snapshot) *Spec) {
	exported := func(path string) string {
		s := &Snapshot{
			Role:          control.AdminRole,
			Clients:       []Item[control.ClientSpec]{{Name: "a"}},
			Pools:         []Item[control.PoolSpec]{{Name: "a"}},
			Queues:        []Item[control.QueueSpec]{{Name: "a"}},
			Exchanges:     []Item[control.ExchangeSpec]{{Name: "a"}},
			Connectors:    []Item[control.ConnectorSpec]{{Name: "a", Spec: control.ConnectorSpec{Queue: "a"}}},
			QueueDefaults: []Item[control.QueueDefaultsSpec]{{Name: "a"}},
		}
		if path != "" {
			fields.Change(specOf(s), path)
		}
		result := s.Portable(Options{Tokens: true})
		text, err := result.YAML()
		if err != nil {
			t.Fatal(err)
		}
		all := result.Notes
		for _, m := range readExport(t, text) {
			var exchange specset.ExchangeSpec
			if m.Kind == control.KindExchange && json.Unmarshal(m.Spec, &exchange) == nil {
				m = adminclient.NewManifest(m.Kind, m.Name, exchange.Own())
			}
			all = append(all, string(m.Spec))
		}
		return fmt.Sprint(all)
	}
	plain := exported("")
	for _, path := range fields.Paths[Spec]() {
		if exported(path) == plain {
			t.Errorf("%s of %T is lost without a note", path, *new(Spec))
		}
	}
}

func TestEveryFieldIsExportedOrNamed(t *testing.T) {
	checkFields(t, func(s *Snapshot) *control.ClientSpec { return &s.Clients[0].Spec })
	checkFields(t, func(s *Snapshot) *control.PoolSpec { return &s.Pools[0].Spec })
	checkFields(t, func(s *Snapshot) *control.QueueSpec { return &s.Queues[0].Spec })
	checkFields(t, func(s *Snapshot) *control.ExchangeSpec { return &s.Exchanges[0].Spec })
	checkFields(t, func(s *Snapshot) *control.ConnectorSpec { return &s.Connectors[0].Spec })
	checkFields(t, func(s *Snapshot) *control.QueueDefaultsSpec { return &s.QueueDefaults[0].Spec })
}
