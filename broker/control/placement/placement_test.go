package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weida/fuzz/testbed/testseed"
)

// members returns a suitable member for each letter, which is its zone. A dash is no zone.
func members(zones string) (list []*Node) {
	for i, zone := range zones {
		list = append(list, &Node{
			Number: uint64(i + 1), Name: fmt.Sprint("n", i+1), Zone: strings.Trim(string(zone), "-"), State: Member,
			Suitable: true,
		})
	}
	return list
}

func queuesOn(n int, nodes ...uint64) (list []*Queue) {
	for i := range n {
		list = append(list, &Queue{UID: uint64(i + 1), Nodes: slices.Clone(nodes), Absent: nodes})
	}
	return list
}

func countsOf(queues []*Queue) map[uint64]int {
	counts := make(map[uint64]int)
	for _, q := range queues {
		for _, n := range q.Nodes {
			counts[n]++
		}
	}
	return counts
}

func TestGrowthTakesTheFewestMoves(t *testing.T) {
	for _, zones := range []string{"------", "abcabc"} {
		nodes, queues := members(zones), queuesOn(100, 1, 2, 3)
		if plan := Make(nodes, queues, false); len(plan.Moves) > 0 {
			t.Fatalf("%s: %d moves without a request", zones, len(plan.Moves))
		}
		plan := Make(nodes, queues, true)
		want := map[uint64]int{1: 50, 2: 50, 3: 50, 4: 50, 5: 50, 6: 50}
		if got := countsOf(queues); len(plan.Moves) != 150 || !maps.Equal(got, want) {
			t.Errorf("%s: %d moves lead to %v", zones, len(plan.Moves), got)
		}
	}
}

func TestDrainCountsItsOwnMoves(t *testing.T) {
	nodes, queues := members("-----"), queuesOn(60, 1, 2, 3)
	nodes[2].State = Draining
	Make(nodes, queues, false)
	if got, want := countsOf(queues), (map[uint64]int{1: 60, 2: 60, 4: 30, 5: 30}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOneReplica(t *testing.T) {
	const gib = 1 << 30
	absent := func(n []*Node) { n[2].Absent, n[2].Suitable = true, false }
	for name, c := range map[string]struct {
		zones  string
		change func([]*Node, *Queue)
		want   string
	}{
		"a repair stays in its zone": {"abcabc", func(n []*Node, _ *Queue) { absent(n) }, "repair n3 to n6"},
		"a lost zone is waited for": {
			"abcab", func(n []*Node, _ *Queue) { absent(n) }, "repair n3: no node in a fitting zone has room for it",
		},
		"the leader still reaches the replica": {"----", func(n []*Node, q *Queue) { absent(n); q.Absent = nil }, ""},
		"a pin wins": {
			"----", func(n []*Node, q *Queue) { absent(n); q.Pinned = []uint64{3} },
			"repair n3: spec.placement.nodes pins it there",
		},
		"a large queue avoids a full disk": {"-----", func(n []*Node, q *Queue) {
			absent(n)
			q.Bytes, n[3].Disk, n[4].Disk = 2*gib, Disk{21 * gib, 100 * gib}, Disk{23 * gib, 100 * gib}
		}, "repair n3 to n5"},
		"a repair needs little of a large disk": {"----", func(n []*Node, q *Queue) {
			absent(n)
			q.Bytes, n[3].Disk = gib, Disk{16 * gib, 100 * gib}
		}, "repair n3 to n4"},
		"a repair needs much of a full disk": {"----", func(n []*Node, q *Queue) {
			absent(n)
			q.Bytes, n[3].Disk = 2*gib, Disk{16 * gib, 100 * gib}
		}, "repair n3: no node in a fitting zone has room for it"},
		"a drain takes any member": {"abca", func(n []*Node, q *Queue) {
			n[2].State, q.Bytes, n[3].Disk = Draining, gib, Disk{10 * gib, 100 * gib}
		}, "drain n3 to n4"},
		"a drain fills no disk": {"abca", func(n []*Node, q *Queue) {
			n[2].State, q.Bytes, n[3].Disk, n[3].Reserve = Draining, gib, Disk{2 * gib, 100 * gib}, gib
		}, "drain n3: " + NoRoom},
		"a drain waits for the size of a disk": {"abca", func(n []*Node, _ *Queue) {
			n[2].State, n[3].Silent = Draining, true
		}, "drain n3: n4 is to take it, and does not answer"},
		"two in one zone":            {"aabc", func([]*Node, *Queue) {}, "zones n1 to n4"},
		"the preferred leader stays": {"aabc", func(_ []*Node, q *Queue) { q.Preferred = 1 }, "zones n2 to n4"},
		"a queue that waits":         {"aabc", func(_ []*Node, q *Queue) { q.Waits = "why" }, "zones n1: why"},
		"two zones are not enough":   {"aabb", func([]*Node, *Queue) {}, ""},
	} {
		nodes, queues := members(c.zones), queuesOn(1, 1, 2, 3)
		c.change(nodes, queues[0])
		plan := Make(nodes, queues, !strings.HasPrefix(c.want, "drain"))
		var got []string
		for _, m := range plan.Moves {
			got = append(got, fmt.Sprintf("%s %s to %s", m.Reason, m.From.Name, m.To.Name))
		}
		for _, b := range plan.Blocked {
			got = append(got, fmt.Sprintf("%s %s: %s", b.Reason, b.From.Name, b.Why))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A rebalance of any cluster narrows no queue's spread, keeps the pins, and leaves nothing for a second run.
func TestRebalanceEnds(t *testing.T) {
	for _, seed := range testseed.Range(t, 200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		zones := make([]byte, 5+rnd.IntN(6))
		for i := range zones {
			zones[i] = "-abc"[rnd.IntN(4)]
		}
		nodes := members(string(zones))
		spread := func(q *Queue) int {
			seen := make(map[string]bool)
			for _, number := range q.Nodes {
				n := nodes[number-1]
				seen[n.Zone+strings.Repeat(n.Name, 1-len(n.Zone))] = true
			}
			return len(seen)
		}
		var queues []*Queue
		before := make(map[*Queue]int)
		for range 40 {
			q := &Queue{Bytes: rnd.Int64N(1000)}
			for _, i := range rnd.Perm(5)[:[]int{1, 3, 3, 5}[rnd.IntN(4)]] {
				q.Nodes = append(q.Nodes, uint64(i+1))
			}
			q.Pinned = slices.Clone(q.Nodes[:rnd.IntN(8)/7])
			queues, before[q] = append(queues, q), spread(q)
		}
		Make(nodes, queues, true)
		for _, q := range queues {
			distinct := len(slices.Compact(slices.Sorted(slices.Values(q.Nodes)))) == len(q.Nodes)
			if spread(q) < before[q] || !distinct || len(q.Pinned) > 0 && !slices.Contains(q.Nodes, q.Pinned[0]) {
				t.Fatalf("seed %d: zones %s: %+v was in %d zones", seed, zones, q, before[q])
			}
		}
		if again := Make(nodes, queues, true); len(again.Moves) > 0 {
			t.Fatalf("seed %d: zones %s: a second run has %d moves", seed, zones, len(again.Moves))
		}
	}
}

func TestBudget(t *testing.T) {
	b := make(Budget)
	for size, want := range map[int64]int{LargeBytes: 32, LargeBytes + 1: 2, hugeBytes + 1: 1} {
		n := 0
		for ; b.Allows(1, size); n++ {
			b.Add(1, size)
		}
		if n != want || !b.Allows(2, size) {
			t.Errorf("%d moves of %d bytes, want %d for each node", n, size, want)
		}
	}
}
