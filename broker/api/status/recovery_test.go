package status_test

import (
	"fmt"
	"strings"
	"testing"

	. "weida/broker/api/status"
	"weida/broker/control"
)

// twoOfFive returns a cluster in which only n1 and n2 answer, with those replicas of the queue q.
func twoOfFive(replicas [2]Group) *Cluster {
	q := control.Queue{Metadata: control.Metadata{Name: "q", UID: 9}}
	q.Status.ObservedGeneration = 1
	c := &Cluster{Registry: Registry{ClusterVersion: control.OperationsVersion}}
	for n := uint64(1); n <= 5; n++ {
		node := control.Node{Metadata: control.Metadata{Name: fmt.Sprint("n", n), UID: n}}
		c.Registry.Nodes = append(c.Registry.Nodes, node)
		q.Status.Placement = append(q.Status.Placement, control.Replica{Replica: n, Number: n})
	}
	c.Registry.Queues = []control.Queue{q}
	for i, g := range replicas {
		g.ID, g.Queue, g.Role, g.Tail = 9, "q", RoleFollower, &Tail{Term: 2}
		c.Facts = append(c.Facts, Facts{Node: uint64(i + 1), Groups: []Group{{ID: 1, Role: RoleLeader}, g}})
	}
	return c
}

func TestRecoveryKeepsASoundReplica(t *testing.T) {
	damage := &GroupDamage{Found: 1, Open: 1}
	for name, x := range map[string]struct {
		replicas   [2]Group
		keep, text string
	}{
		"longer":             {[2]Group{{Written: 5}, {Written: 6}}, "n2", ""},
		"equal and damaged":  {[2]Group{{Written: 5, Damage: damage}, {Written: 5}}, "n2", ""},
		"equal and halted":   {[2]Group{{Written: 5, Trouble: "corrupt"}, {Written: 5}}, "n2", ""},
		"longer and damaged": {[2]Group{{Written: 6, Damage: damage}, {Written: 5}}, "n1", "damaged on n1"},
		"longer and halted":  {[2]Group{{Written: 6, Trouble: "corrupt"}, {Written: 5}}, "", "restart that node"},
		"longer and full":    {[2]Group{{Written: 6, Trouble: "full", DiskFull: true}, {Written: 5}}, "n1", ""},
		"all halted":         {[2]Group{{Written: 5, Trouble: "corrupt"}, {Written: 6, Trouble: "corrupt"}}, "n2", ""},
	} {
		a, _, err := PlanRecovery(twoOfFive(x.replicas), QueueGroup("q"))
		if a.Keep != x.keep || !strings.Contains(fmt.Sprint(a.Loss, err), x.text) {
			t.Errorf("%s: it keeps %q and loses %q: %v", name, a.Keep, a.Loss, err)
		}
	}
}
