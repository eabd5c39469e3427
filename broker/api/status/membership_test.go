package status_test

import (
	"testing"

	. "weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// n3 is down in every case.
func TestReplacingKeepsNeededReplicas(t *testing.T) {
	on := func(node int) control.Replica {
		n := statustest.New(3).Registry.Nodes[node-1]
		return control.Replica{Number: n.Number(), Node: n.Spec.Fingerprint, Disk: n.Status.Disk}
	}
	moving := []control.Replica{on(1), on(3)}
	moving[0].Next = control.Leaves
	moving[1].Learner, moving[1].Next = true, control.Rises
	all, only := []control.Replica{on(1), on(2), on(3)}, []control.Replica{on(3)}
	for name, test := range map[string]struct {
		status  control.Status
		refused bool
	}{
		"one of three":          {control.Status{Placement: all}, false},
		"the only copy":         {control.Status{Placement: only}, true},
		"of a draining queue":   {control.Status{Placement: only, Phase: control.Deleting}, true},
		"of a destroyed queue":  {control.Status{Placement: only, Phase: control.Deleting, Destroying: true}, false},
		"a learner":             {control.Status{Placement: moving, Step: control.Adding}, false},
		"the next only replica": {control.Status{Placement: moving, Step: control.Switching}, true},
	} {
		c := statustest.New(3)
		c.Down(3)
		q := &c.Registry.Queues[0]
		q.Status, q.Status.ObservedGeneration = test.status, 1
		if q.Status.Phase == control.Deleting {
			q.Metadata.DeletionTimestamp = 1
		}
		err := CheckReplacing(&c.Cluster, control.Mutation{Name: "n3", Node: &control.NodeSpec{Fingerprint: "new"}}, false)
		if (err != nil) != test.refused {
			t.Errorf("%s: %v; want refused = %v", name, err, test.refused)
		}
	}
}

func TestJoiningNodeIsShownInPlainWords(t *testing.T) {
	for reason, want := range map[string]string{
		"NotCome":  "the node was added, and has not contacted the cluster yet",
		"Learning": "the node has contacted the cluster, and is copying the control log",
		"Replaced": "stored",
	} {
		var n control.Node
		n.Status.Conditions = []control.Condition{{Type: control.CondMembership, Reason: reason, Message: "stored"}}
		shown := NewPresenter(nil).Member(n).Status.Conditions[0]
		if shown.Reason != reason || shown.Message != want || n.Status.Conditions[0].Message != "stored" {
			t.Errorf("%s is shown as %+v, and the registry then has %+v", reason, shown, n.Status.Conditions)
		}
	}
}
