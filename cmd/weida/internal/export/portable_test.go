//go:build full

package export

import (
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
)

func TestWhatEndsWithItsClusterIsLeftOut(t *testing.T) {
	exclusive := control.QueueSpec{Lifetime: control.Lifetime{Exclusive: control.Exclusive{Connection: 1, Node: "n1"}}}
	to := func(queue string) status.BindingStatus {
		return status.BindingStatus{Binding: control.Binding{Queue: queue}, Routes: true}
	}
	s := Snapshot{
		Role:       control.AdminRole,
		Queues:     []Item[control.QueueSpec]{{Name: "kept"}, {Name: "own", Spec: exclusive}, {Name: "old", Deleting: true}},
		Exchanges:  []Item[control.ExchangeSpec]{{Name: "x"}},
		Connectors: []Item[control.ConnectorSpec]{{Name: "sink", Spec: control.ConnectorSpec{Queue: "old"}}},
		Bindings:   map[string][]status.BindingStatus{"x": {to("kept"), to("own"), to("old"), to("newer")}},
	}
	r := s.Portable(Options{})
	if len(r.Queues) != 1 || len(r.Connectors) != 0 || len(r.Exchanges[0].Spec.Bindings) != 1 {
		t.Errorf("exported %+v", r.Set)
	}
	want := "queue/own: left out, because it is exclusive to a connection\n" +
		"queue/old: left out, because it is being deleted\n" +
		"exchange/x: left out with the target: 3 bindings\n" +
		"connector/sink: left out, because the export lacks queue/old"
	if got := strings.Join(r.Notes, "\n"); got != want {
		t.Errorf("the notes are\n%s", got)
	}
}
