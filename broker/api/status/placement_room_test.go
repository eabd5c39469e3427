package status

import (
	"strings"
	"testing"

	"weida/broker/control"
)

func TestRepairWithoutRoomNamesTheDisk(t *testing.T) {
	for free, named := range map[int64]bool{40 << 20: true, 150 << 20: false} {
		q := control.Queue{Metadata: control.Metadata{Name: "q", UID: 70}}
		c := &Cluster{Registry: Registry{ClusterVersion: control.MaxClusterVersion}}
		for i, name := range []string{"n1", "n2", "n3", "n4"} {
			number := uint64(i + 1)
			c.Facts = append(c.Facts, Facts{Node: number, Name: name, Disk: &Disk{FreeBytes: free, TotalBytes: 200 << 20}})
			c.Registry.Nodes = append(c.Registry.Nodes, control.Node{
				Metadata: control.Metadata{Name: name, UID: number}, Status: control.NodeStatus{State: control.NodeMember},
			})
			if i < 3 {
				q.Status.Placement = append(q.Status.Placement, control.Replica{Number: number})
			}
		}
		c.Registry.Queues, c.Facts[2].Why = []control.Queue{q}, "it is unreachable"
		c.Facts[0].Groups = []Group{{ID: 70, Role: RoleLeader, Live: &Live{Bytes: 30 << 20}, Replication: &Replication{}}}
		list := c.census().repairNotices()
		if len(list) != 1 || strings.Contains(list[0].Message, `queue "q": free disk space on n4`) != named {
			t.Errorf("%d bytes are free: %+v", free, list)
		}
	}
}

func TestMovesCountTheHistory(t *testing.T) {
	live := &Live{Bytes: 100, History: &History{Bytes: 2 << 30}}
	c := &Cluster{Facts: []Facts{{Node: 1, Groups: []Group{{ID: 70, Role: RoleLeader, Live: live}}}}}
	c.Registry.Queues = []control.Queue{{
		Metadata: control.Metadata{Name: "q", UID: 70}, Status: control.Status{Placement: []control.Replica{{Number: 1}}},
	}}
	if got := c.Usage().Queues[70].Bytes; got != 2<<30 {
		t.Errorf("a new replica is to copy %d bytes", got)
	}
}
