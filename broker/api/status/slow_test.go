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
	list := c.census().notices()
	if len(list) != 1 {
		t.Fatalf("the notices are %+v", list)
	}
	n := list[0]
	if n.Object != "node/n2" || n.Reason != ReasonDiskSaturated || n.Unhealthy || !strings.Contains(n.Message, "400 ms") {
		t.Errorf("the notice is %+v", n)
	}
}

func TestSaturatedDiskAdvisesRedoWhereItHelps(t *testing.T) {
	for disk, want := range map[Disk]bool{
		{SaturatedLogs: 200}:               true,
		{SaturatedLogs: 2}:                 false,
		{}:                                 false, // an earlier release, which refuses the setting
		{SaturatedLogs: 200, Redo: RedoOn}: false,
		{SaturatedLogs: 200, Redo: RedoUnavailable}: false,
	} {
		disk.SaturatedFlushMS = 400
		c := &Cluster{Facts: []Facts{{Name: "n1", Disk: &disk}}}
		if n := c.saturationNotices()[0]; strings.Contains(n.Message, "redo: true") != want {
			t.Errorf("%+v: %s", disk, n.Message)
		}
	}
}
