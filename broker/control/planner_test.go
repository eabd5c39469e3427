package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// For any numbers of queues, replicas and nodes: no node has two replicas of a queue, every queue has a leader, and a
// new queue goes to the least loaded nodes.
func TestPlacementsAreEven(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.SampledFrom([]int{1, 3, 4, 5, 7}).Draw(t, "nodes")
		b, err := Genesis(seeds(n))
		if err != nil {
			t.Fatal(err)
		}
		s := NewState()
		index := uint64(GenesisIndex + 1)
		s.Apply(index, b.Command(1))
		for i := range n {
			index++
			s.Apply(index, Command{Register: &Register{
				NodeSpec: NodeSpec{Fingerprint: fmt.Sprintf("f%02d", i+1)}, Disk: fmt.Sprint("d", i), At: 1,
			}})
		}
		for i := range rapid.IntRange(1, 60).Draw(t, "queues") {
			factor := rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "factor")
			m := Mutation{Verb: Create, Kind: KindQueue, Name: fmt.Sprint(i), Queue: &QueueSpec{Replicas: factor}, At: 1}
			s.Prepare(&m, anywhere, nil)
			if (len(m.Want) == factor) != (factor <= n) {
				t.Fatalf("%d replicas on %d nodes: %+v", factor, n, m.Want)
			}
			index++
			q := s.Apply(index, Command{Mutation: &m}).Queue
			if fits, why := s.planner(anywhere).fits(q); fits != (factor <= n) || fits != (why == nil) {
				t.Fatalf("%+v, %+v", q.Status, why)
			}
			if d := spreadOf(s); d > 1 {
				t.Fatalf("replicas differ by %d: %v", d, s.placements.loads)
			}
		}
		even(t, s, index)
	})
}

// even applies balance until it proposes nothing, and asserts that the leaderships are then as even as transfers allow.
func even(t *rapid.T, s *State, index uint64) {
	r := NewLeaderReconciler(&node{}, Options{})
	for range 1000 {
		out := r.balance(s)
		if out.command == nil {
			hops := s.planner(anywhere).hops(s.ordered)
			for _, x := range s.nodes.sorted() {
				for _, y := range s.nodes.sorted() {
					d := s.LoadOf(x.Number()).Leads - s.LoadOf(y.Number()).Leads
					if hops[hop{x.Number(), y.Number()}] != nil && d > 2 {
						t.Fatalf("content with %v", s.placements.loads)
					}
				}
			}
			return
		}
		index++
		if res := s.Apply(index, *out.command); res.Err != nil || !res.Changed {
			t.Fatalf("%+v", res)
		}
	}
	t.Fatal("leaderships move for ever")
}

// spreadOf is by how many replicas the nodes differ.
func spreadOf(s *State) int {
	var counts []int
	for _, n := range s.nodes.sorted() {
		counts = append(counts, s.LoadOf(n.Number()).Replicas)
	}
	return slices.Max(counts) - slices.Min(counts)
}

// The planner works on a node table and loads alone.
func TestPlannerPicksNodes(t *testing.T) {
	var nodes nodeTable
	for n := uint64(1); n <= 4; n++ {
		nodes.put(&Node{
			Metadata: Metadata{Name: fmt.Sprint("n", n), UID: n},
			Spec:     NodeSpec{Fingerprint: fmt.Sprint("f", n)},
			Status:   NodeStatus{State: NodeMember, Disk: fmt.Sprint("d", n)},
		})
	}
	loads := loadTable{1: {Replicas: 5}, 2: {Replicas: 1, Leads: 1}, 3: {Replicas: 1}}
	for _, row := range []struct {
		name        string
		unavailable uint64
		pins        []string
		want        []Spot
	}{
		{"least loaded first", 0, nil, []Spot{{Number: 3, Lead: true}, {Number: 4}, {Number: 2}}},
		{"unavailable last", 4, nil, []Spot{{Number: 1, Lead: true}, {Number: 3}, {Number: 2}}},
		{"pins before load", 0, []string{"n1"}, []Spot{{Number: 1, Lead: true}, {Number: 4}, {Number: 3}}},
	} {
		p := planner{&nodes, loads, nil, new(retiredSet), func(n uint64) bool { return n != row.unavailable }, false}
		got, why := p.wanted(&Queue{Spec: QueueSpec{Replicas: 3, Placement: PlacementSpec{Nodes: row.pins}}})
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: %+v (%v), want %+v", row.name, got, why, row.want)
		}
	}
}

func TestRetiredSet(t *testing.T) {
	var set retiredSet
	set.add(Retired{KindQueue, 7, Replica{Replica: 56, Number: 1, Disk: "old"}})
	set.add(Retired{KindQueue, 7, Replica{Replica: 57, Number: 2, Disk: "d2"}})
	set.add(Retired{KindQueue, 8, Replica{Replica: 64, Number: 1, Disk: "new"}})
	if set.forgetNode(1, "new"); set.count != 2 || !set.onNode(1) {
		t.Fatalf("after node 1 changed its disk: %+v", set)
	}
	if !set.remove(&Gone{KindQueue, 8, 64}) || set.remove(&Gone{KindQueue, 8, 64}) {
		t.Error("a replica was not removed exactly once")
	}
	if set.count != 1 || len(set.byUID) != 1 || set.onNode(1) {
		t.Errorf("want only replica 57: %+v", set)
	}
}

// The registry refuses to place a queue that has lost its majority, so the balance must go on with another.
func TestBalanceSkipsAQueueWithLostReplicas(t *testing.T) {
	var nodes nodeTable
	var sound, lost Queue
	for n := uint64(1); n <= 3; n++ {
		key, disk := fmt.Sprint("f", n), fmt.Sprint("d", n)
		nodes.put(&Node{
			Metadata: Metadata{Name: fmt.Sprint("n", n), UID: n}, Spec: NodeSpec{Fingerprint: key},
			Status: NodeStatus{State: NodeMember, Disk: disk},
		})
		row := Replica{Number: n, Node: key, Disk: disk, Lead: n == 1}
		sound.Status.Placement = append(sound.Status.Placement, row)
		if n != 3 {
			row.Disk = "gone"
		}
		lost.Status.Placement = append(lost.Status.Placement, row)
	}
	p := planner{&nodes, loadTable{1: {Leads: 5}, 2: {Leads: 1}}, nil, new(retiredSet), anywhere, false}
	if q, _ := p.rebalance(func() []*Queue { return []*Queue{&lost, &sound} }); q != &sound {
		t.Errorf("the balance moves %+v", q)
	}
}

func TestUndrainHintIsQuoted(t *testing.T) {
	var nodes nodeTable
	nodes.put(&Node{Metadata: Metadata{Name: "rack 1; x", UID: 1}, Status: NodeStatus{State: NodeDraining, Disk: "d"}})
	p := planner{nodes: &nodes, available: anywhere}
	if got := p.tooFew(3).Message; !strings.Contains(got, "`weida node undrain 'rack 1; x'`") {
		t.Error(got)
	}
}
