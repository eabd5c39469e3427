package status

import (
	"strings"
	"testing"

	"weida/broker/control"
)

func TestUndrainHintIsQuoted(t *testing.T) {
	q := &control.Queue{Metadata: control.Metadata{Generation: 1}, Spec: control.QueueSpec{Replicas: 3}}
	n := control.Node{Status: control.NodeStatus{State: control.NodeDraining}}
	n.Metadata.Name = "rack 1; x"
	got := strings.Join(PlacementWarnings(q, []control.Node{n}), "")
	if !strings.Contains(got, "`weida node undrain 'rack 1; x'`") {
		t.Error(got)
	}
}
