package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/control/placement"
)

const mib = 1 << 20

// withDisks makes the nodes report their free space. Each queue has 100 MiB. A change of the map takes effect at once.
func (f *fleet) withDisks(free map[int]int64) {
	for _, n := range f.nodes {
		n.o.Usage = func() *placement.Usage {
			u := &placement.Usage{Disks: map[uint64]placement.Disk{}, Queues: map[uint64]placement.QueueUsage{}}
			for i, n := range f.nodes {
				u.Disks[n.number] = placement.Disk{Free: 9000 * mib, Total: 10000 * mib}
				if bytes, small := free[i]; small {
					u.Disks[n.number] = placement.Disk{Free: bytes, Total: bytes}
				}
			}
			for _, q := range f.truth.Queues() {
				u.Queues[q.Metadata.UID] = placement.QueueUsage{Bytes: 100 * mib}
			}
			return u
		}
		n.boot()
	}
	f.settle("the disks")
}

func (f *fleet) failures() (text string) {
	for _, n := range f.nodes {
		for _, x := range n.r.Failures(f.now) {
			text += x.Message
		}
	}
	return text
}

func TestDrainPassesOverASmallDisk(t *testing.T) {
	f := zonedFleet(t, "abcca", 1)
	f.withDisks(map[int]int64{3: 50 * mib})
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
	f.settle("the drain")
	f.wantCounts(1, 1, 0, 0, 1)
}

func TestDrainSaysThatNoNodeHasRoom(t *testing.T) {
	f, free := zonedFleet(t, "----", 1), map[int]int64{3: 50 * mib}
	f.withDisks(free)
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
	f.settle("the drain")
	f.wantCounts(1, 1, 1, 0)
	n, _ := f.truth.Node("n3")
	c := n.Status.Conditions[0]
	f.check(c.Reason == ReasonBlocked && strings.Contains(c.Message, `"q0"`) && strings.Contains(c.Message, "room"),
		"%+v", c)
	clear(free)
	f.settle("the space")
	f.wantCounts(1, 1, 0, 1)
}

func TestMoreReplicasNeedRoom(t *testing.T) {
	f, free := zonedFleet(t, "----", 0), map[int]int64{1: 50 * mib, 2: 150 * mib}
	for _, name := range []string{"a", "b"} {
		f.apply(name, QueueSpec{Replicas: 1, Placement: PlacementSpec{Nodes: []string{"n1"}}})
	}
	f.withDisks(free)
	for _, name := range []string{"a", "b"} {
		f.apply(name, QueueSpec{Replicas: 3})
	}
	for range 3 {
		f.round()
	}
	f.wantCounts(2, 0, 1, 1) // n3 has room for one of them
	free[2] = 50 * mib
	f.settle("the first queue")
	f.check(strings.Contains(f.failures(), "has no room"), "the failures are %q", f.failures())
	clear(free)
	f.settle("the space")
	f.check(f.failures() == "" && strings.Count(f.placed("b"), "k") == 3, "%s: %s", f.placed("b"), f.failures())
}

// The first node keeps the replicas that no repair can move.
func TestSecondRepair(t *testing.T) {
	f := zonedFleet(t, "-----", 5)
	f.apply("one", QueueSpec{Replicas: 1, Placement: PlacementSpec{Nodes: []string{"n5"}}})
	f.apply("all", QueueSpec{Replicas: 5})
	f.settle("the queues")
	for _, lost := range []int{4, 0} { // the second is the control leader
		f.setUp(false, lost)
		f.pass(3 * time.Minute)
	}
	f.wantCounts(1, 6, 6, 6, 2)
}

func TestMoveOutlivesItsTargetWithoutRepair(t *testing.T) {
	f := zonedFleet(t, "-----", 1)
	f.append(Command{SetPlacement: &SetPlacement{RepairAfter: new(Duration(0))}})
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
	target := f.runUntil(Switching)
	f.setUp(false, target)
	f.pass(3 * time.Minute)
	counts := f.replicaCounts()
	f.check(counts[2] == 0 && counts[target] == 0 && f.put("q0"), "%v: %s", counts, f.placed("q0"))
}

// promoting drains a voter of seven nodes, and returns the node whose learner is about to vote in the control group.
func promoting(t *testing.T) (*fleet, int) {
	f := zonedFleet(t, "-------", 0)
	f.append(Command{SetPlacement: &SetPlacement{RepairAfter: new(Duration(0))}})
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n3"})
	for i := 0; f.truth.cluster.Step != Switching; i++ {
		f.check(i < 100, "the voters do not change")
		f.round()
	}
	rows := f.truth.cluster.Replicas
	rises := rows[slices.IndexFunc(rows, func(r Replica) bool { return r.Next == Rises })]
	return f, slices.Index(f.nodes, f.nodeOf(rises.Number))
}

func (f *fleet) wantControlVoters(want string) {
	f.t.Helper()
	var voters []string
	for _, m := range f.groups[0].config {
		if !m.Learner {
			voters = append(voters, f.nodeOf(m.Number).o.Name)
		}
	}
	slices.Sort(voters)
	f.check(strings.Join(voters, " ") == want && f.truth.cluster.Step == Steady, "%v vote in %+v", voters, f.truth.cluster)
}

func TestOtherLearnerVotesIfOneDiesInItsPromotion(t *testing.T) {
	f, target := promoting(t)
	f.setUp(false, target)
	f.pass(time.Minute)
	f.wantControlVoters("n1 n2 n4 n5 n7")
	f.setUp(true, target)
	f.settle("the return")
	f.check(!slices.ContainsFunc(f.truth.cluster.Replicas, func(r Replica) bool { return r.Lost != "" }),
		"a replica is lost")
	f.wantControlVoters("n1 n2 n4 n5 n7")
}

// The entry of a former leader arrives after the next one has switched the voters.
func TestPromotionThatIsAbandonedTooLate(t *testing.T) {
	f, _ := promoting(t)
	for i := 0; f.groups[0].next == nil; i++ {
		f.check(i < 100, "the switch does not begin")
		f.round()
	}
	res := f.append(Command{Stuck: &Stuck{Kind: KindCluster, Epoch: f.truth.cluster.Epoch}})
	f.check(res.Changed, "%+v", res.Err)
	f.settle("the change")
	f.wantControlVoters("n1 n2 n4 n5 n6")
}

func TestRebalanceWaitsForAJoiningNode(t *testing.T) {
	f := newFleet(t, 3, 1)
	f.append(Command{Raise: &Raise{To: MaxClusterVersion}})
	for i := range 4 {
		f.apply(fmt.Sprint("q", i), QueueSpec{Replicas: 3})
	}
	f.settle("the queues")
	f.user(Mutation{Verb: NodeAdd, Kind: KindNode, Name: "n4", Node: &NodeSpec{Fingerprint: "k4", Address: "h:1"}})
	f.rebalance()
	f.pass(3 * time.Second)
	f.setUp(true, 3)
	f.settle("the rebalance")
	f.wantCounts(3, 3, 3, 3)
	f.user(Mutation{Verb: NodeAdd, Kind: KindNode, Name: "n5", Node: &NodeSpec{Fingerprint: "k5", Address: "h:2"}})
	f.rebalance()
	f.pass(time.Minute)
	f.check(!f.truth.placements.policy.Rebalancing, "it waits for a node that never starts")
}
