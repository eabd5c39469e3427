package status

import (
	"strings"
	"testing"
)

func TestSaturatedDiskHasANotice(t *testing.T) {
	c := &Cluster{Facts: []Facts{
		{Name: "n1", Disk: &Disk{State: "ok"}},
		{Name: "n2", Disk: &Disk{State: "ok", SaturatedFlushMS: 400}},
		{Name: "n3"},
	}}
	list := c.notices()
	if len(list) != 1 {
		t.Fatalf("the notices are %+v", list)
	}
	n := list[0]
	if n.Object != "node/n2" || n.Reason != ReasonDiskSaturated || n.Unhealthy || !strings.Contains(n.Message, "400 ms") {
		t.Errorf("the notice is %+v", n)
	}
}
