package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

// apply applies a queue's spec, which must be accepted.
func (f *fleet) apply(name string, spec QueueSpec) {
	f.t.Helper()
	res := f.user(Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &spec})
	f.check(res.Err == nil, "apply: %v", res.Err)
}

// verb applies an operator's verb to a node, which must be accepted.
func (f *fleet) verb(v Verb, name string) {
	f.t.Helper()
	res := f.user(Mutation{Verb: v, Kind: KindNode, Name: name})
	f.check(res.Err == nil, "%s %s: %v", v, name, res.Err)
}

// is asserts where a queue is.
func (f *fleet) is(name, want string) {
	f.t.Helper()
	got := f.placed(name)
	f.check(got == want, "%s is %q, want %q: %+v", name, got, want, f.truth.queues[name])
}

// puts publishes n messages, each of which must be confirmed.
func (f *fleet) puts(name string, n int) {
	f.t.Helper()
	for range n {
		f.check(f.put(name), "%s takes nothing: %s", name, f.placed(name))
	}
}

// keeps asserts how many messages the serving replica holds.
func (f *fleet) keeps(name string, n int) {
	f.t.Helper()
	q, _ := f.truth.Queue(name)
	f.check(f.stored(q.Metadata.UID) >= n, "%s keeps %d of %d", name, f.stored(q.Metadata.UID), n)
}

// TestGrowAndShrink: 1→3 and 3→1 and other factors, with messages.
func TestGrowAndShrink(t *testing.T) {
	f := newFleet(t, 5, 0)
	n := 0
	for _, factor := range []int{1, 3, 1, 5, 3, 5, 1, 3} {
		f.apply("a", QueueSpec{Replicas: factor})
		f.settle("apply")
		q, _ := f.truth.Queue("a")
		f.check(len(q.Status.Placement) == factor && q.Status.Phase == Ready &&
			q.Status.ObservedGeneration == q.Metadata.Generation, "factor %d: %s", factor, f.placed("a"))
		n += 3
		f.puts("a", 3)
		f.keeps("a", n)
	}
	on := 0
	for _, m := range f.nodes {
		on += len(m.groups)
	}
	f.check(on == 3 && len(f.truth.placements.retired.byUID) == 0, "%d replicas on disks, %+v", on,
		f.truth.placements.retired.byUID)
	if !strings.HasPrefix(f.placed("a"), "Ready ") {
		t.Error(f.placed("a"))
	}
}

// Each runtime call in a scenario with all kinds of changes fails before and after its effect, loses its entry, or
// kills its node. The change must still complete.
func TestChangesWithFaults(t *testing.T) {
	tier.Search(t)
	clean := changes(t, 0, 0)
	if clean < 60 {
		t.Fatalf("only %d calls", clean)
	}
	for fault := range faultsEnd {
		for at := 1; at <= clean; at += tier.Size(t, 7, 1) {
			changes(t, at, fault)
		}
	}
}

func changes(t *testing.T, at int, fault fault) int {
	f := newFleet(t, 3, 1)
	f.at, f.fault = at, fault
	kept := 0
	step := func(what, want string, do func()) {
		t.Helper()
		do()
		f.settle(what)
		if f.placed("a") != want {
			f.check(false, "%s: a is %q, want %q\n%+v", what, f.placed("a"), want, f.truth.queues["a"])
		}
		if want == "absent" {
			return
		}
		f.keeps("a", kept)
		f.puts("a", 2)
		kept += 2
	}
	f.settle("beginning")
	step("made", "Ready k1!*", func() { f.apply("a", QueueSpec{}) })
	step("grown", "Ready k1* k2 k3", func() { f.apply("a", QueueSpec{Replicas: 3}) })
	step("a node more", "Ready k1* k2 k3", func() {
		res := f.user(Mutation{Verb: NodeAdd, Kind: KindNode, Name: "n4", Node: &NodeSpec{Fingerprint: "k4"}})
		f.check(res.Err == nil, "%v", res.Err)
		f.nodes[3].boot()
	})
	f.check(f.truth.nodes.byName["n4"].Status.State == NodeMember, "%+v", f.truth.nodes.byName["n4"])
	step("drained", "Ready k1* k3 k4", func() { f.verb(NodeDrain, "n2") })
	step("shrunk", "Ready k1!*", func() { f.apply("a", QueueSpec{}) })
	step("moved", "Ready k3!*", func() { f.verb(NodeDrain, "n1") })
	step("removed", "Ready k3!*", func() { f.verb(NodeRemove, "n1") })
	f.check(f.truth.nodes.byName["n1"] == nil, "%+v", f.truth.nodes.byName["n1"])
	step("deleted", "absent", func() {
		f.check(f.user(Mutation{Verb: Delete, Kind: KindQueue, Name: "a"}).Err == nil, "not deleted")
	})
	for _, n := range f.nodes[1:] {
		f.check(len(n.groups) == 0 && len(n.aside) == 0, "%s has %+v", n.o.Name, n.groups)
	}
	f.check(len(f.truth.placements.retired.byUID) == 0, "retired: %+v", f.truth.placements.retired.byUID)
	return f.calls
}

// lead returns the node that is designated to lead a queue.
func (f *fleet) lead(name string) string {
	for _, p := range f.truth.queues[name].Status.Placement {
		if p.Lead {
			return p.Node
		}
	}
	return ""
}

// A replica whose directory or disk is gone never returns under its id. A new one replaces it, on the same node if
// there is no other.
func TestLostReplicaIsReplaced(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("made")
	f.puts("a", 3)
	q, _ := f.truth.Queue("a")
	before := ids(q)
	n := f.nodes[1]
	n.die()
	delete(n.groups, q.Metadata.UID)
	n.boot()
	f.settle("a directory is lost")
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Ready && len(ids(q)) == 3 && !slices.Equal(ids(q), before), "%+v", q.Status)
	f.check(len(n.aside) == 0 && n.groups[q.Metadata.UID] != nil, "%+v", n)

	// A replica whose storage failed is set aside until its replacement is a member, and then retired.
	uid := q.Metadata.UID
	n.poisoned = n.groups[uid].replica
	n.r.Wake(uid)
	aside := false
	for range 60 {
		f.round()
		aside = aside || n.aside[n.poisoned]
	}
	f.settle("storage fails")
	f.check(aside && len(n.aside) == 0 && n.groups[uid].replica != n.poisoned, "%v, %+v", aside, n)
	f.is("a", "Ready k1* k3 k2")

	n.die()
	n.wipe()
	n.boot()
	f.settle("a disk is lost")
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Ready && len(q.Status.Placement) == 3, "%+v", q.Status)
	f.keeps("a", 3)
	c := f.truth.Cluster()
	f.check(len(c.Replicas) == 3 && c.Step == Steady && c.Replicas[2].Disk == "d2'", "%+v", c)
}

// A queue without a majority of its disks is left unchanged, reports why, and can be deleted. Other queues are
// unaffected.
func TestMajorityLost(t *testing.T) {
	f := newFleet(t, 5, 0)
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n1", "n2", "n3"}}})
	f.apply("b", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n1", "n4", "n5"}}})
	f.settle("made")
	for _, n := range f.nodes[1:3] {
		n.die()
		n.wipe()
		n.boot()
		f.settle("a disk is lost")
		if n == f.nodes[1] { // it is replaced; take the disk of that one too, and at once
			f.nodes[1].die()
			f.nodes[1].wipe()
		}
	}
	f.nodes[1].boot()
	f.settle("two disks are lost")
	q, _ := f.truth.Queue("a")
	f.check(q.Status.Phase == Degraded && q.Status.Conditions[0].Reason == "MajorityLost", "%+v", q.Status)
	f.puts("b", 1)
	zero := Duration(0)
	f.user(Mutation{Verb: Delete, Kind: KindQueue, Name: "a", Drain: &zero})
	f.settle("deleted")
	f.is("a", "absent")
}

// A queue without a leader is still deleted after its deadline.
func TestLeaderlessQueueIsDeleted(t *testing.T) {
	f := newFleet(t, 5, 0)
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n3", "n4", "n5"}}})
	f.settle("made")
	uid := f.truth.queues["a"].Metadata.UID
	f.down = f.nodes[3:]
	for _, n := range f.down {
		n.die()
	}
	zero := Duration(0)
	f.user(Mutation{Verb: Delete, Kind: KindQueue, Name: "a", Drain: &zero})
	f.settle("deleted")
	f.is("a", "absent")
	f.check(len(f.truth.RetiredOf(uid)) == 2 && f.truth.GroupRetired(uid), "%+v", f.truth.placements.retired.byUID)
	// The queue is recreated while two nodes still hold the old one. The two share nothing.
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n1", "n2", "n4"}}})
	f.settle("made again")
	f.puts("a", 1)
	f.down = nil
	for _, n := range f.nodes[3:] {
		n.boot()
	}
	f.settle("back")
	old := f.nodes[3].groups[uid] != nil || f.nodes[4].groups[uid] != nil
	f.check(len(f.truth.placements.retired.byUID) == 0 && !old, "%+v", f.truth.placements.retired.byUID)
	f.puts("a", 1)
	f.keeps("a", 2)
}

// Every node opens its replicas from its own copy of the registry without a control quorum, even after a cold start.
func TestServesWithoutControl(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.apply("b", QueueSpec{})
	spec := connectorSpec()
	f.user(Mutation{Verb: Apply, Kind: KindConnector, Name: "x", Connector: &spec})
	f.settle("made")
	f.puts("a", 1)
	f.noQuorum = true
	for _, n := range f.nodes {
		n.die()
	}
	for _, n := range f.nodes {
		n.boot()
	}
	length := len(f.log)
	for range 100 {
		f.round()
	}
	f.puts("a", 3)
	f.puts("b", 3)
	running := 0
	for _, n := range f.nodes {
		running += len(n.runs)
	}
	f.check(len(f.log) == length && running == 1, "%d entries, %d connectors", len(f.log)-length, running)
}

// A change that cannot complete is rolled back.
func TestAddingIsRolledBack(t *testing.T) {
	f := newFleet(t, 5, 0)
	f.apply("a", QueueSpec{Placement: PlacementSpec{Nodes: []string{"n1"}}})
	f.settle("made")
	f.down = f.nodes[4:]
	f.nodes[4].die()
	f.apply("a", QueueSpec{Replicas: 5})
	f.settle("n5 is away")
	f.check(f.truth.queues["a"].Status.Step == Adding, "%s", f.placed("a"))
	f.verb(NodeRemove, "n5")
	f.settle("n5 is to go")
	q, _ := f.truth.Queue("a")
	f.is("a", "Degraded k1!*")
	f.check(q.Status.Conditions[0].Reason == "NotEnoughNodes", "%+v", q.Status)
	f.check(f.truth.nodes.byName["n5"] == nil, "n5 stays: %+v", f.truth.nodes.byName["n5"])
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("three")
	f.check(len(f.truth.queues["a"].Status.Placement) == 3, "%s", f.placed("a"))
}

// A node that is removed without a drain follows the control log until its queues have left, because their leader and
// the destruction of their replicas act on it.
func TestRemovedNodeHandsOverItsQueues(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		f := newFleet(t, 4, 0)
		for i := range 8 {
			f.apply(fmt.Sprint("q", i), QueueSpec{Replicas: replicas})
		}
		f.settle("made")
		f.verb(NodeRemove, "n4")
		f.settle("removed")
		f.check(f.truth.nodes.byName["n4"] == nil, "n4 stays: %+v", f.truth.nodes.byName["n4"])
		f.check(len(f.nodes[3].groups) == 0, "n4 has %+v", f.nodes[3].groups)
	}
}

func noClients(uint64) bool { return false }

// A node that is being removed stays in the control group until its clients have left, or it becomes unreachable.
func TestRemovalWaitsForClients(t *testing.T) {
	for _, dies := range []bool{false, true} {
		f, done := newFleet(t, 4, 0), false
		for _, n := range f.nodes {
			n.o.DrainClients = func(node uint64) bool {
				f.check(node == f.nodes[3].number && n.s.LoadOf(node).drained(), "node %d loses its clients", node)
				return done
			}
			n.boot()
		}
		for i := range 4 {
			f.apply(fmt.Sprint("q", i), QueueSpec{Replicas: 3})
		}
		f.settle("made")
		f.verb(NodeRemove, "n4")
		for range 500 {
			f.round()
		}
		f.check(len(f.nodes[3].groups) == 0, "n4 has %+v", f.nodes[3].groups)
		f.check(len(f.truth.cluster.Replicas) == 4, "the control group is %+v", f.truth.cluster.Replicas)
		if dies {
			f.nodes[3].die()
		} else {
			done = true
		}
		f.settle("removed")
		f.check(f.truth.nodes.byName["n4"] == nil, "n4 stays: %+v", f.truth.nodes.byName["n4"])
	}
}

// After nodes join and leave, transfers alone balance the leaderships to within a tenth. Preferred leaders stay.
func TestLeadersAreBalanced(t *testing.T) {
	f := newFleet(t, 3, 0)
	for i := range 30 {
		f.apply(fmt.Sprint("q", i), QueueSpec{Replicas: 3})
	}
	f.apply("p", QueueSpec{Replicas: 3, Placement: PlacementSpec{PreferredLeader: "n2"}})
	f.settle("made")
	spread := func(want ...int) {
		t.Helper()
		for i, n := range f.nodes {
			have := 0
			for _, g := range f.groups {
				if m := memberOf(g.config, g.leader); m != nil && m.Number == n.number {
					have++
				}
			}
			if n.control() != 0 {
				have--
			}
			planned := f.truth.LoadOf(n.number).Leads
			if d := planned - want[i]; d < -1 || d > 1 || have != planned {
				t.Errorf("%s leads %d, is to lead %d, want about %d", n.o.Name, have, planned, want[i])
			}
		}
	}
	spread(10, 10, 10)
	f.verb(NodeDrain, "n1")
	f.settle("drained")
	spread(0, 15, 15)
	f.verb(NodeUndrain, "n1")
	f.settle("undrained")
	spread(10, 10, 10)
	if f.lead("p") != "k2" {
		t.Error("a preferred leader was moved")
	}
	length := len(f.log)
	f.settle("at rest")
	if len(f.log) != length {
		t.Errorf("%d entries at rest", len(f.log)-length)
	}
}

// An operator's transfer makes the leaderships uneven. Another queue moves to even them out.
func TestBalancingKeepsTheLatestTransfer(t *testing.T) {
	f := newFleet(t, 3, 0)
	for _, name := range []string{"a", "b", "c"} {
		f.apply(name, QueueSpec{Replicas: 3})
	}
	f.settle("made")
	a, _ := f.truth.Queue("a")
	from, to := f.lead("a"), f.lead("b")
	f.append(*placing(&a, leadBy(a.Status.Placement, f.truth.nodes.find(to).Number())))
	f.settle("transferred")
	f.check(f.lead("a") == to && f.lead("b") == from, "a is led by %s, and b by %s", f.lead("a"), f.lead("b"))
}

// The leadership goes to its designated node only when that has caught up, because publishes wait for the transfer.
func TestNoTransferToALaggingReplica(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{PreferredLeader: "n1"}})
	f.settle("made")
	g := f.groups[f.truth.queues["a"].Metadata.UID]
	first := g.leader
	f.lagging = true
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{PreferredLeader: "n2"}})
	f.settle("n2 lags")
	f.check(g.leader == first, "the leadership has moved")
	f.lagging = false
	f.settle("n2 has caught up")
	f.check(g.leader != first, "the leadership has not moved")
}

// A learner loses its disk just before its promotion. The switching is abandoned, and another replica replaces it.
func TestLostWhileSwitching(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Placement: PlacementSpec{Nodes: []string{"n1"}}})
	f.settle("made")
	f.puts("a", 2)
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n1"}}})
	for range 100 {
		if f.truth.queues["a"].Status.Step == Switching {
			break
		}
		f.round()
	}
	q, _ := f.truth.Queue("a")
	f.check(q.Status.Step == Switching && len(f.groups[q.Metadata.UID].config) == 3, "%+v", q.Status)
	if f.groups[q.Metadata.UID].next != nil {
		t.Fatal("it is switched already")
	}
	f.nodes[2].die()
	f.nodes[2].wipe()
	f.nodes[2].boot()
	f.settle("lost")
	f.is("a", "Ready k1* k2 k3")
	f.keeps("a", 2)
	stuck := slices.ContainsFunc(f.log, func(c Command) bool { return c.Stuck != nil })
	f.check(stuck, "it went on without the lost one")
}

// A connector starts on its new node only after the old one has stopped it. A node is removed only after it has
// reported that.
func TestConnectorMoves(t *testing.T) {
	f := newFleet(t, 4, 0)
	f.apply("a", QueueSpec{Placement: PlacementSpec{Nodes: []string{"n4"}}})
	spec := connectorSpec()
	spec.Policy = nil
	f.user(Mutation{Verb: Apply, Kind: KindConnector, Name: "x", Connector: &spec})
	f.settle("made")
	c, _ := f.truth.Connector("x")
	uid := c.Metadata.UID
	at := func() (list []string) {
		for _, n := range f.nodes {
			if n.up && n.runs[uid] {
				list = append(list, n.o.Name)
			}
		}
		return list
	}
	first := f.nodes[c.Status.Placement[0].Number-1]
	ready := c.Status.Phase == Ready && c.Status.ObservedGeneration == 1
	if got := at(); len(got) != 1 || got[0] != first.o.Name || !ready {
		t.Fatalf("runs on %v: %+v", got, c)
	}
	f.groups[0].leader = f.groups[0].config[c.Status.Placement[0].Number%3].Replica // another one leads
	first.stalled = true
	f.verb(NodeRemove, first.o.Name)
	for range 60 {
		f.round()
	}
	c, _ = f.truth.Connector("x")
	if got := at(); len(got) != 1 || c.Status.Placement[0].Node == first.o.Node || c.Status.Phase == Ready {
		t.Errorf("runs on %v: %+v", got, c.Status)
	}
	f.check(f.truth.nodes.byName[first.o.Name] != nil, "the node is gone before it has stopped what it ran")
	first.stalled = false
	f.settle("it goes on")
	c, _ = f.truth.Connector("x")
	if got := at(); len(got) != 1 || got[0] == first.o.Name || c.Status.Phase != Ready {
		t.Errorf("runs on %v: %+v", got, c.Status)
	}
	f.check(f.truth.nodes.byName[first.o.Name] == nil, "%+v", f.truth.nodes.byName[first.o.Name])
	f.user(Mutation{Verb: Delete, Kind: KindConnector, Name: "x"})
	f.settle("deleted")
	if got := at(); len(got) != 0 || len(f.truth.Connectors()) != 0 {
		t.Errorf("runs on %v", got)
	}
}

// A queue with more replicas than nodes stays pending with a reason. An even count is accepted with a warning, and two
// is always refused.
func TestFactorsAndNodes(t *testing.T) {
	f := newFleet(t, 1, 3)
	f.apply("a", QueueSpec{Replicas: 3})
	f.apply("b", QueueSpec{Replicas: 4})
	f.apply("c", QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: []string{"n1", "n9"}}})
	f.settle("one node")
	reason := func(name, want string) {
		t.Helper()
		q, _ := f.truth.Queue(name)
		f.check(len(q.Status.Conditions) == 1 && q.Status.Conditions[0].Reason == want, "%+v", q.Status)
	}
	f.is("a", "Pending")
	reason("a", "NotEnoughNodes")
	reason("c", "NoSuchNode")
	for i, n := range f.nodes[1:] {
		f.user(Mutation{Verb: NodeAdd, Kind: KindNode, Name: n.o.Name, Node: &NodeSpec{Fingerprint: n.o.Node}})
		n.boot()
		f.settle(n.o.Name)
		if i == 0 { // two are no cluster yet
			f.is("a", "Pending")
			reason("a", "NotEnoughNodes")
			f.check(f.truth.nodes.byName["n2"].Status.State == NodeJoining, "%+v", f.truth.nodes.byName["n2"])
		}
	}
	q, _ := f.truth.Queue("a")
	f.check(q.Status.Phase == Ready && len(q.Status.Placement) == 3, "%+v", q)
	q, _ = f.truth.Queue("b")
	f.check(q.Status.Phase == Ready && len(q.Status.Placement) == 4 && q.Status.ObservedGeneration == 1, "%+v", q)
	reason("b", "EvenReplicas")
	for from, name := range map[int]string{4: "b", 3: "a", 1: "d"} {
		if from == 1 {
			f.apply(name, QueueSpec{})
		}
		res := f.user(Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &QueueSpec{Replicas: 2}})
		f.check(res.Err != nil && res.Err.Field == "spec.replicas", "%d→2: %+v", from, res)
		f.check(strings.Contains(res.Err.Message, "tolerate no failure"), "%d→2: %v", from, res.Err)
	}
}

// WakeAll resumes the work that waits for a node to return.
func TestWakeAll(t *testing.T) {
	f := newFleet(t, 5, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("made")
	q, _ := f.truth.Queue("a")
	gone := f.nodes[q.Status.Placement[2].Number-1]
	f.down = []*fnode{gone}
	gone.die()
	for _, n := range f.nodes {
		if n.up {
			n.r.WakeAll()
		}
	}
	f.settle("one is away")
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Degraded && q.Status.Conditions[0].Reason == "ReplicaAbsent", "%+v", q.Status)
	f.down = nil
	gone.boot()
	for _, n := range f.nodes {
		n.r.WakeAll()
	}
	f.settle("it is back")
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Ready && len(q.Status.Conditions) == 0, "%+v", q.Status)
	for _, p := range q.Status.Placement {
		f.check(p.Made, "%+v is not known to be made", p)
	}
}

// A replica catches up only after the WakeAll for its node's return.
func TestDegradedQueueIsReadySoonAfterItsReplicaHasCaughtUp(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("made")
	f.setUp(false, 2)
	f.pass(15 * time.Second)
	q, _ := f.truth.Queue("a")
	f.groups[q.Metadata.UID].entries++
	f.setUp(true, 2)
	for _, n := range slices.Repeat(f.nodes, 5) {
		f.turn(n)
	}
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Degraded, "before it has caught up: %+v", q.Status)
	for range 10 {
		f.round()
	}
	q, _ = f.truth.Queue("a")
	f.check(q.Status.Phase == Ready, "five seconds later: %+v", q.Status)
}

func TestBlockedDrainNamesItsCause(t *testing.T) {
	const pin = "spec.placement.nodes pins it there; take the node out of that list"
	const few = "it has 3 replicas, each needs a node of its own, and the other nodes can hold only 2; " +
		"add or undrain a node, or lower spec.replicas"
	for _, row := range []struct {
		replicas int
		pins     []string
		want     string
	}{
		{1, []string{"n2"}, pin},
		{3, nil, few},
		{3, []string{"n1"}, few},
		{3, []string{"n2"}, pin + "; also, " + few},
	} {
		f := newFleet(t, 3, 0)
		f.apply("a", QueueSpec{Replicas: row.replicas, Placement: PlacementSpec{Nodes: row.pins}})
		f.settle("made")
		f.verb(NodeDrain, "n2")
		f.settle("drained")
		n, _ := f.truth.Node("n2")
		if c := n.Status.Conditions; len(c) != 1 || c[0].Message != `queue "a" cannot leave it: `+row.want {
			t.Errorf("%d replicas, pinned to %v: %+v", row.replicas, row.pins, c)
		}
	}
}

// A placement condition goes with the change that ends it, even while a new replica lags.
func TestPlacementConditionEndsWithItsCause(t *testing.T) {
	for lagsFrom, want := range map[Step]string{Adding: "Degraded/Changing", Steady: "Ready"} {
		f := newFleet(t, 1, 2)
		f.apply("a", QueueSpec{})
		f.settle("one replica")
		f.apply("a", QueueSpec{Replicas: 3})
		f.settle("too few nodes")
		status := func() *Status { return &f.truth.queues["a"].Status }
		f.check(errorKey(status()) == "Degraded/NotEnoughNodes", "%+v", status())
		// As after a recovery, the spec has been in force before.
		m := f.truth.queues["a"].Metadata
		res := f.append(Command{Observe: &Observe{
			Kind: KindQueue, UID: m.UID, Generation: m.Generation, Epoch: status().Epoch,
			Status: Status{ObservedGeneration: m.Generation, Phase: Degraded, Conditions: status().Conditions},
		}})
		f.check(res.Changed, "%+v", res)
		for _, n := range f.nodes[1:] {
			f.user(Mutation{Verb: NodeAdd, Kind: KindNode, Name: n.o.Name, Node: &NodeSpec{Fingerprint: n.o.Node}})
			n.boot()
		}
		for rounds := 0; len(status().Placement) < 3 || status().Step != lagsFrom; rounds++ {
			f.check(rounds < 1000, "%+v", status())
			f.round()
		}
		f.down = f.nodes[2:]
		f.nodes[2].die()
		for range 10 { // half of Options.Patience
			f.round()
		}
		f.check(errorKey(status()) == want, "a replica lags from step %q: %+v", lagsFrom, status())
	}
}
