package control

import (
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"
)

// zonedFleet returns a settled fleet with repair after a minute. Each letter is a node's zone, and a dash is none.
func zonedFleet(t *testing.T, zones string, queues int) *fleet {
	f := newFleet(t, len(zones), 0)
	for i, n := range f.nodes {
		if zones[i] != '-' {
			n.o.Zone = zones[i : i+1]
		}
		n.boot()
	}
	f.append(Command{Raise: &Raise{To: MaxClusterVersion}})
	f.append(Command{SetPlacement: &SetPlacement{RepairAfter: new(Duration(time.Minute))}})
	f.settle("the start")
	for i := range queues {
		f.apply(fmt.Sprint("q", i), QueueSpec{Replicas: 3})
	}
	f.settle("the queues")
	return f
}

// setUp stops or starts nodes, and tells the others as their links would.
func (f *fleet) setUp(up bool, nodes ...int) {
	for _, i := range nodes {
		if up {
			f.nodes[i].boot()
		} else {
			f.nodes[i].die()
		}
	}
	for _, n := range f.nodes {
		if n.up {
			n.r.WakeAll()
		}
	}
}

func (f *fleet) replicaCounts() (counts []int) {
	for _, n := range f.nodes {
		counts = append(counts, f.truth.LoadOf(n.number).Replicas)
	}
	return counts
}

func (f *fleet) wantCounts(want ...int) {
	f.t.Helper()
	f.check(slices.Equal(f.replicaCounts(), want), "the nodes have %v replicas, want %v", f.replicaCounts(), want)
}

// runUntil runs rounds until the first queue is in a step, and returns its learner's node.
func (f *fleet) runUntil(step Step) int {
	for range 1000 {
		if q, _ := f.truth.Queue("q0"); q.Status.Step == step {
			learner := q.Status.Placement[len(q.Status.Placement)-1]
			return slices.Index(f.nodes, f.nodeOf(learner.Number))
		}
		f.round()
	}
	f.check(false, "the step %s does not begin", step)
	return 0
}

func (f *fleet) rebalance() { f.append(Command{SetPlacement: &SetPlacement{Rebalancing: new(true)}}) }

func TestGroupsSpreadOverZones(t *testing.T) {
	f := zonedFleet(t, "aaabbcc", 14)
	voters := make(map[string]int)
	for _, n := range f.truth.Nodes() {
		voters[n.Status.Zone] += rank(n.Status.Voter)
	}
	f.check(maps.Equal(voters, map[string]int{"a": 2, "b": 2, "c": 1}), "the control group has the voters %v", voters)
	f.wantCounts(5, 5, 4, 7, 7, 7, 7)
}

func TestQueuesCreatedAtOnceSpreadOverNodes(t *testing.T) {
	zonedFleet(t, "-----", 20).wantCounts(12, 12, 12, 12, 12)
}

func TestDrainSpreadsItsReplicas(t *testing.T) {
	f := zonedFleet(t, "-----", 20)
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n5"})
	f.settle("the drain")
	counts := f.replicaCounts()
	f.check(counts[4] == 0 && slices.Min(counts[:4]) >= 14 && slices.Max(counts) <= 16, "the counts are %v", counts)
}

func TestDrainGoesOnWhenItsOnlyTargetReturns(t *testing.T) {
	f := zonedFleet(t, "----", 1)
	f.setUp(false, 3)
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
	f.pass(5 * time.Second)
	f.wantCounts(1, 1, 1, 0)
	f.setUp(true, 3)
	f.settle("the drain")
	f.wantCounts(1, 1, 0, 1)
}

func TestDrainTakesASlowNodeIfNoOtherFits(t *testing.T) {
	for _, zones := range []string{"----", "abcca"} {
		f := zonedFleet(t, zones, 1)
		f.slow = 4
		f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
		f.settle("the drain")
		q, _ := f.truth.Queue("q0")
		f.check(f.replicaCounts()[3] == 1 && q.Status.Epoch < 8, "%s: %+v", zones, q.Status)
	}
}

func TestRepair(t *testing.T) {
	f := zonedFleet(t, "abcabc", 6)
	for range 3 { // a node that keeps returning is not absent
		f.setUp(false, 2)
		f.pass(50 * time.Second)
		f.setUp(true, 2)
		f.pass(5 * time.Second)
	}
	f.wantCounts(3, 3, 3, 3, 3, 3)
	f.setUp(false, 2)
	f.pass(2 * time.Minute)
	f.wantCounts(3, 3, 0, 3, 3, 6)
	absent, _ := f.truth.Node("n3")
	f.check(!absent.Status.Voter && absent.Status.State == NodeMember, "the absent node is %+v", absent.Status)
	f.setUp(true, 2)
	f.settle("the return")
	f.check(len(f.nodes[2].groups) == 0, "the node keeps %d replicas", len(f.nodes[2].groups))
}

func TestRepairWaits(t *testing.T) {
	for name, c := range map[string]struct {
		zones string
		down  []int
		after Duration
	}{
		"for a lost zone":             {"abcabc", []int{2, 5}, Duration(time.Minute)},
		"while over a third are down": {"-----", []int{3, 4}, Duration(time.Minute)},
		"while it is off":             {"-----", []int{4}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := zonedFleet(t, c.zones, 10)
			f.append(Command{SetPlacement: &SetPlacement{RepairAfter: &c.after}})
			before := f.replicaCounts()
			f.setUp(false, c.down...)
			f.pass(5 * time.Minute)
			f.wantCounts(before...)
		})
	}
}

func TestRepairEndsIfTheNodeReturnsFirst(t *testing.T) {
	f := zonedFleet(t, "----", 1)
	f.setUp(false, 2)
	f.nodes[3].stalled = true // it does not open its learner
	f.runUntil(Adding)
	f.setUp(true, 2)
	f.pass(10 * time.Second)
	f.wantCounts(1, 1, 1, 0)
}

// Zones that come later move nothing by themselves, and the queues go on reporting.
func TestRebalanceCorrectsZones(t *testing.T) {
	f := zonedFleet(t, "------", 6)
	before, _ := f.truth.Queue("q0")
	for i, n := range f.nodes {
		n.o.Zone = "aabbcc"[i : i+1]
		n.boot()
	}
	f.apply("q0", QueueSpec{Replicas: 3, Limits: QueueLimits{Messages: 9}})
	f.settle("the zones")
	q, _ := f.truth.Queue("q0")
	f.check(slices.Equal(q.Status.Placement, before.Status.Placement) && q.Status.ObservedGeneration == 2,
		"%+v", q.Status)
	f.rebalance()
	f.settle("the rebalance")
	for _, q := range f.truth.Queues() {
		zones := make(map[string]bool)
		for _, r := range q.Status.Placement {
			zones[f.nodeOf(r.Number).o.Zone] = true
		}
		f.check(len(zones) == 3 && q.Status.Phase == Ready, "%s: %s", q.Metadata.Name, f.placed(q.Metadata.Name))
	}
	f.wantCounts(3, 3, 3, 3, 3, 3)
	entries := len(f.log)
	f.rebalance()
	f.settle("the second rebalance")
	f.check(len(f.log) == entries+2 && !f.truth.placements.policy.Rebalancing, "it took %d entries", len(f.log)-entries)
}

// A move whose target dies is rolled back in the step Adding. In Switching that waits until the node is absent.
func TestMoveOutlivesItsTarget(t *testing.T) {
	for _, step := range []Step{Adding, Switching} {
		f := zonedFleet(t, "-----", 1)
		f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
		target := f.runUntil(step)
		f.setUp(false, target)
		f.pass(3 * time.Minute)
		counts := f.replicaCounts()
		f.check(counts[2] == 0 && counts[target] == 0 && f.put("q0"), "%s: %v: %s", step, counts, f.placed("q0"))
	}
}

func TestPlacementEncodings(t *testing.T) {
	for want, c := range map[string]Command{
		"030e0801":                     {Raise: &Raise{To: 8, New: true}},
		"022201000101":                 {SetPlacement: &SetPlacement{RepairAfter: new(Duration(0)), Rebalancing: new(true)}},
		"0205000000000000002302016100": {Register: &Register{Zone: new("a")}},
		"0206000000000024010200":       {Place: &Place{Reason: MoveRebalance}},
	} {
		b := c.Append(nil)
		if back, err := Decode(b); hex.EncodeToString(b) != want || err != nil || !reflect.DeepEqual(back, c) {
			t.Errorf("%x decodes to %+v, %v; want the bytes %s", b, back, err, want)
		}
	}
	f := zonedFleet(t, "abcc", 1)
	f.setUp(false, 2)
	f.runUntil(Adding)
	s, err := Restore(f.truth.Snapshot())
	if err != nil || s.placements.policy != f.truth.placements.policy || !reflect.DeepEqual(s.Nodes(), f.truth.Nodes()) ||
		s.Queues()[0].Status.Placement[2].Reason != MoveRepair {
		t.Errorf("the snapshot has %+v, %v", s, err)
	}
}

func TestOnlyNewClustersRepairByDefault(t *testing.T) {
	for want, raises := range map[Duration][]Raise{
		repairAfterDefault: {{To: 8, New: true}},
		0:                  {{To: 7}, {To: 8, New: true}},
	} {
		s := NewState()
		if res := s.Apply(1, Command{SetPlacement: &SetPlacement{}}); res.Err == nil || res.Err.Reason != Unsafe {
			t.Errorf("at version 1: %+v", res)
		}
		for i := range raises {
			s.Apply(uint64(2+i), Command{Raise: &raises[i]})
		}
		if got := s.PlacementPolicy().RepairAfter; got != want {
			t.Errorf("after %v it is %v, want %v", raises, got, want)
		}
	}
}
