package control

import (
	"fmt"
	"slices"
	"testing"
)

// readyFleet is three nodes with one queue of three replicas.
func readyFleet(t *testing.T, spec QueueSpec, change func(*Options)) (*fleet, uint64) {
	t.Helper()
	f := newFleet(t, 3, 0)
	for _, n := range f.nodes {
		change(&n.o)
		n.boot()
	}
	f.settle("start")
	spec.Replicas = 3
	res := f.user(Mutation{Verb: Create, Kind: KindQueue, Name: "q", Queue: &spec})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	f.settle("create")
	return f, res.Queue.Metadata.UID
}

// leaderChanges runs rounds and counts those in which another replica came to lead a queue.
func (f *fleet) leaderChanges(uid uint64, rounds int) (changes int) {
	for range rounds {
		for _, n := range f.nodes {
			before := f.groups[uid].leader
			if f.turn(n); f.groups[uid].leader != before {
				changes++
			}
		}
		f.replicate(uid, f.groups[uid])
		f.now += 100
	}
	return changes
}

func (f *fleet) mustChangeNode(verb Verb, name string) {
	f.t.Helper()
	if res := f.user(Mutation{Verb: verb, Kind: KindNode, Name: name}); res.Err != nil {
		f.t.Fatal(res.Err)
	}
}

func TestLeaderStaysWhenAllNodesAreDrained(t *testing.T) {
	for name, placement := range map[string]PlacementSpec{
		"free":      {},
		"preferred": {PreferredLeader: "n2"},
		"pinned":    {Nodes: []string{"n1", "n2", "n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			told := map[*Options][]string{}
			f, uid := readyFleet(t, QueueSpec{Placement: placement}, func(o *Options) {
				o.LeaderStays = func(queue, node string) { told[o] = append(told[o], queue+" on "+node) }
			})
			leader := f.groups[uid].leader
			node := f.nodeOf(memberOf(f.groups[uid].config, leader).Number).o.Name
			for _, n := range f.nodes {
				f.mustChangeNode(NodeDrain, n.o.Name)
			}
			if n := f.leaderChanges(uid, 200); n != 0 {
				t.Fatalf("the leader changed %d times", n)
			}
			f.settle("drained")
			if len(told) == 0 {
				t.Error("no node reported that the leader stays")
			}
			for o, list := range told {
				if !slices.Equal(list, []string{"q on " + node}) {
					t.Errorf("%s reported %q", o.Name, list)
				}
			}

			other := f.nodes[slices.IndexFunc(f.nodes, func(n *fnode) bool { return n.o.Name != node })]
			f.mustChangeNode(NodeUndrain, other.o.Name)
			f.settle("undrained")
			if m := memberOf(f.groups[uid].config, f.groups[uid].leader); m.Number != other.number {
				t.Errorf("node %d leads, want the undrained node %d", m.Number, other.number)
			}
		})
	}
}

// A node with a stale registry keeps returning the leadership that the others give it.
func TestTransfersBackOffWhenRegistryCopiesDiffer(t *testing.T) {
	f, uid := readyFleet(t, QueueSpec{Placement: PlacementSpec{PreferredLeader: "n1"}}, func(*Options) {})
	f.nodes[1].stalled = true // it keeps believing that n1 is to lead
	spec := QueueSpec{Replicas: 3, Placement: PlacementSpec{PreferredLeader: "n2"}}
	if res := f.user(Mutation{Verb: Apply, Kind: KindQueue, Name: "q", Queue: &spec}); res.Err != nil {
		t.Fatal(res.Err)
	}
	if n := f.leaderChanges(uid, 600); n == 0 || n > 14 {
		t.Errorf("the leader changed %d times in a minute", n)
	}
	f.nodes[1].stalled = false
	f.settle("caught up")
	if m := memberOf(f.groups[uid].config, f.groups[uid].leader); m.Number != f.nodes[1].number {
		t.Errorf("node %d leads, want n2", m.Number)
	}
}

func TestTransferBackoff(t *testing.T) {
	b := transferBackoff{first: 1000, limit: 4000}
	var waits []int64
	now := int64(1)
	for range 5 {
		now += b.wait(7, 1, now)
		b.started(7, 1, now)
		waits = append(waits, b.wait(7, 1, now))
	}
	if got := fmt.Sprint(waits); got != "[1000 2000 4000 4000 4000]" {
		t.Errorf("waits %s", got)
	}
	if b.wait(8, 1, now) != 0 || b.wait(7, 2, now) != 0 || b.wait(7, 1, now-1) != 0 {
		t.Error("another queue, a new placement or a clock that went back has to wait")
	}
	now += 60_000
	if b.started(7, 1, now); b.wait(7, 1, now) != 1000 {
		t.Errorf("after a calm minute the wait is %d", b.wait(7, 1, now))
	}
	if b.started(8, 1, now+60_000); len(b.queues) != 1 {
		t.Errorf("%d queues are remembered", len(b.queues))
	}
}

// Nothing signals that a replica has caught up, so a late designated leader is polled soon. A transfer ten seconds
// later would disturb the running load.
func TestLateDesignatedLeaderIsPolled(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("made")
	f.is("a", "Ready k1* k2 k3")
	q, _ := f.truth.Queue("a")
	g := f.group(q.Metadata.UID, q.Status.Placement[0].Replica)
	memberOf(g.Members, q.Status.Placement[0].Replica).CaughtUp = false
	r := NewNodeReconciler(f.nodes[1], f.nodes[1].o)
	if out := r.report(new(task), &q, f.truth, &g); out.wait == 0 || out.wait > r.o.Poll {
		t.Errorf("it looks again after %d ms", out.wait)
	}
}
