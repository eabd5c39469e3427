package raftstore

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
)

// testSlots replaces electionSlotsMax, so that a few groups are many.
const testSlots = 2

// crowd is a cluster with more groups than slots. It records their elections.
type crowd struct {
	*cluster
	groups  GroupID
	before  map[GroupID]Term
	order   []GroupID                  // in which the groups first asked for votes
	askers  map[GroupID]map[NodeID]int // requests for votes
	crowded int                        // the most candidates that one node has had at a time
	lose    func(from, to NodeID, g GroupID, m *raftpb.Message) bool
}

// newCrowd returns quiescent groups with a replica on every node.
func newCrowd(t *testing.T, nodes int, groups GroupID, written bool) *crowd {
	c := &crowd{cluster: newCluster(t, nodes, 50), groups: groups}
	c.written = written
	for g := range groups {
		c.openAll(g+1, nodes)
	}
	for g := range groups {
		c.leader(g + 1).kvs[g+1].must(note("first"))
	}
	c.tick(60)
	for _, n := range c.nodes {
		n.host.elections.free = testSlots
	}
	c.drop = c.observe
	c.mark()
	return c
}

// mark begins a new record.
func (c *crowd) mark() {
	c.before, c.order, c.askers, c.crowded = map[GroupID]Term{}, nil, map[GroupID]map[NodeID]int{}, 0
	for g := range c.groups {
		c.before[g+1] = c.leads(g + 1).kvs[g+1].term
	}
}

func (c *crowd) observe(p *packet) bool {
	if p.kind != "raft" {
		return false
	}
	p.frames = slices.DeleteFunc(p.frames, func(f Frame) bool {
		m, err := codec.ParseMessage(withoutHistory(f))
		if err != nil {
			return false
		}
		if m.GetType() == raftpb.MsgVote {
			if c.askers[f.Group] == nil {
				c.order, c.askers[f.Group] = append(c.order, f.Group), map[NodeID]int{}
			}
			c.askers[f.Group][p.from]++
		}
		return c.lose != nil && c.lose(p.from, p.to, f.Group, m)
	})
	from, candidates := c.node(p.from), 0
	for g := range from.kvs {
		if c.group(from, g).election.phase == voting {
			candidates++
		}
	}
	c.crowded = max(c.crowded, candidates)
	return false
}

// meantToLead spreads the groups over the nodes.
func (c *crowd) meantToLead(g GroupID) *node { return c.nodes[int(g)%len(c.nodes)] }

// boot starts nodes and opens all their groups.
func (c *crowd) boot(nodes ...*node) {
	for _, n := range nodes {
		c.start(n)
		n.host.elections.free = testSlots
		for g := range c.groups {
			c.open(n, g+1, nil)
			r := c.group(n, g+1)
			r.ranking.preferred, r.quiescer.inUseUntil = c.meantToLead(g+1).self, 0
		}
	}
}

func (c *crowd) crashAll(power bool) {
	for _, n := range c.nodes {
		c.crash(n, power, memfs.KeepNone)
	}
}

// elected waits for the leaders of all groups from first on. Each must have had one candidate and one new term, and no
// node more candidates than slots. It returns the number of groups that each node leads.
func (c *crowd) elected(first GroupID) map[NodeID]int {
	c.t.Helper()
	leads := map[NodeID]int{}
	for g := first; g <= c.groups; g++ {
		n := c.leader(g)
		leads[n.id]++
		if rise := n.kvs[g].term - c.before[g]; rise != 1 || len(c.askers[g]) > 1 {
			c.t.Errorf("group %d: the term rose by %d; requests for votes by node: %v", g, rise, c.askers[g])
		}
	}
	if c.crowded > testSlots {
		c.t.Errorf("a node had %d candidates at a time", c.crowded)
	}
	return leads
}

func TestColdStartElectsPreferredOnce(t *testing.T) {
	for _, nodes := range []int{1, 3, 5} {
		c := newCrowd(t, nodes, 30, false)
		c.crashAll(false)
		c.boot(c.nodes...)
		c.settle() // without a tick
		for g := range c.groups {
			if c.leads(g+1) != c.meantToLead(g+1) {
				t.Errorf("%d nodes: group %d is not led by its preferred voter", nodes, g+1)
			}
		}
		c.elected(1)
	}
}

// Flushes that take longer than an election timeout delay the elections, and repeat none.
func TestColdStartOnSlowDisks(t *testing.T) {
	c := newCrowd(t, 3, 30, false)
	c.crashAll(false)
	c.boot(c.nodes...)
	for tick := 0; len(c.order) < int(c.groups) && tick < 5000; tick++ {
		for len(c.net) > 0 {
			c.deliver(0)
		}
		for _, n := range c.nodes {
			n.host.Tick()
			for n.host.shards[0].round() {
			}
			if tick%(testTimeout+5) == 0 {
				n.host.Step()
				n.fl.Step()
			}
		}
	}
	c.elected(1)
}

func TestColdStartWithoutMinority(t *testing.T) {
	tier.Volume(t)
	for _, nodes := range []int{3, 5} {
		c := newCrowd(t, nodes, 60, false)
		c.crashAll(false)
		c.boot(c.nodes[nodes/2:]...)
		for id, n := range c.elected(1) {
			if even := 60 / (nodes/2 + 1); n < even*2/3 || n > even*4/3 {
				t.Errorf("%d nodes: node %d leads %d groups", nodes, id, n)
			}
		}
	}
}

func TestColdStartOfWrittenGroupsAfterPowerCut(t *testing.T) {
	c := newCrowd(t, 3, 12, true)
	for range 2 { // the first entry sets the flag
		for g := range c.groups {
			c.leads(g + 1).kvs[g+1].must(note("unflushed"))
		}
		c.settle()
	}
	c.crashAll(true)
	c.boot(c.nodes...)
	for g := range c.groups {
		if c.group(c.nodes[0], g+1).recovering == nil {
			t.Fatalf("group %d does not recover", g+1)
		}
	}
	for g := range c.groups {
		if c.leader(g + 1); len(c.askers[g+1]) != 1 {
			t.Errorf("group %d: requests for votes by node: %v", g+1, c.askers[g+1])
		}
	}
	if c.crowded > testSlots {
		t.Errorf("a node had %d candidates at a time", c.crowded)
	}
}

// The request reaches the voter that is to campaign, wherever the client waits.
func TestRequestedGroupElectsFirst(t *testing.T) {
	tier.Volume(t)
	for asked := range 3 {
		c := newCrowd(t, 3, 60, false)
		c.crashAll(false)
		c.boot(c.nodes...)
		c.nodes[asked].host.Expedite(c.groups)
		c.elected(1)
		if at := slices.Index(c.order, c.groups); at >= 2*3*testSlots || c.leads(c.groups) != c.meantToLead(c.groups) {
			t.Errorf("asked at node %d: the group is number %d, and node %d leads", asked+1, at, c.leads(c.groups).id)
		}
	}
}

func TestGroupsThatCannotElectHoldNoSlot(t *testing.T) {
	const stuck = 20
	c := newCrowd(t, 3, 30, false)
	c.lose = func(_, _ NodeID, g GroupID, _ *raftpb.Message) bool { return g <= stuck }
	c.crashAll(false)
	c.boot(c.nodes...)
	c.elected(stuck + 1)
	c.tick((backlogTimeouts + 4) * testTimeout)
	for _, n := range c.nodes {
		if free := n.host.elections.free; free != testSlots || n.kvs[1].term != c.before[1] {
			t.Errorf("node %d has %d free slots, and term %d after %d", n.id, free, n.kvs[1].term, c.before[1])
		}
	}
	c.lose = nil
	c.elected(1)
}

// A dead node's groups are spread over the survivors without a tick. Those in use go first.
func TestDeathOfLeaderOfManyGroups(t *testing.T) {
	tier.Volume(t)
	for _, nodes := range []int{3, 5} {
		c := newCrowd(t, nodes, 60, false)
		c.nodes[0].kvs[c.groups].must(note("in use"))
		c.settle()
		c.crash(c.nodes[0], false, 0)
		c.settle()
		if len(c.order) != 60 || slices.Index(c.order, c.groups) >= 2*(nodes-1)*testSlots {
			t.Errorf("%d nodes: the groups elected in the order %v", nodes, c.order)
		}
		if leads := c.elected(1); len(leads) != nodes-1 {
			t.Errorf("%d nodes lead %v groups", nodes, leads)
		}
	}
}

// A node that returns disturbs no leader, and takes its leaderships back a few at a time.
func TestReturnOfLeaderOfManyGroups(t *testing.T) {
	c := newCrowd(t, 3, 30, false)
	back := c.nodes[0]
	c.crash(back, false, 0)
	c.elected(1)
	c.tick(10)
	c.mark()
	c.boot(back)
	if c.tick(60); len(c.order) > 0 {
		t.Fatalf("the groups %v had elections", c.order)
	}
	for g := range c.groups {
		if err := c.leads(g + 1).kvs[g+1].group.Reconfigure(Change{TransferTo: back.self}); err != nil {
			t.Fatal(err)
		}
	}
	if c.settle(); c.crowded > 2*testSlots {
		t.Errorf("two nodes began %d transfers at a time", c.crowded)
	}
	c.crowded = 0
	if leads := c.elected(1); leads[back.id] != 30 {
		t.Errorf("the nodes lead %v groups", leads)
	}
	c.tick(2)
	for _, n := range c.nodes {
		if free := n.host.elections.free; free != testSlots {
			t.Errorf("node %d has %d free slots", n.id, free)
		}
	}
}

func TestVoterWithCompleteLogWinsAtOnce(t *testing.T) {
	c := newCrowd(t, 3, 12, false)
	c.cut[[2]NodeID{1, 2}] = true
	for g := range c.groups {
		c.nodes[0].kvs[g+1].must(note("node 2 lacks this"))
	}
	c.settle()
	c.crash(c.nodes[0], false, 0)
	if c.settle(); len(c.order) != 12 || c.elected(1)[3] != 12 {
		t.Errorf("the groups %v elected without a tick, and node 3 must lead all", c.order)
	}
}

// The survivors learn of the death at different times. A pre-vote that the later one has ignored is repeated soon.
func TestPeerDownAtDifferentTimes(t *testing.T) {
	for first := range 2 {
		c := newCrowd(t, 3, 4, false)
		lead, rest := c.nodes[0], c.nodes[1:]
		lead.disk.Kill()
		lead.up = false
		rest[first].host.PeerDown(lead.id)
		c.tick(3)
		rest[1-first].host.PeerDown(lead.id)
		if c.tick(preVoteTicks); len(c.order) != 4 {
			t.Errorf("node %d learned first: only the groups %v elected", rest[first].id, c.order)
		}
		c.elected(1)
	}
}

// One follower believes its leader to be down, wrongly or because only their link is. The groups keep their leader.
func TestPeerDownAtOneFollower(t *testing.T) {
	for _, cut := range []bool{false, true} {
		c := newCrowd(t, 3, 8, false)
		c.nodes[1].host.PeerDown(1)
		if cut {
			c.cut[[2]NodeID{1, 2}], c.cut[[2]NodeID{2, 1}] = true, true
			c.nodes[0].host.PeerDown(2)
		}
		if c.tick(300); len(c.order) > 0 {
			t.Errorf("link cut %v: the groups %v had elections", cut, c.order)
		}
	}
}

// Released nodes choose another voter to campaign first, and ignore a request to campaign. Here node 2 never campaigns.
func TestFirstVoterDoesNotCampaign(t *testing.T) {
	c := newCrowd(t, 3, 12, false)
	c.lose = func(from, _ NodeID, _ GroupID, m *raftpb.Message) bool {
		return from == 2 && m.GetType() == raftpb.MsgPreVote
	}
	c.crash(c.nodes[0], false, 0)
	if leads := c.elected(1); leads[3] != 12 {
		t.Errorf("the nodes lead %v groups", leads)
	}
}

// A replica that stops while it holds a slot, or waits for one, passes it on.
func TestStoppedReplicaReleasesSlot(t *testing.T) {
	c := newCrowd(t, 3, 12, false)
	c.lose = func(NodeID, NodeID, GroupID, *raftpb.Message) bool { return true }
	c.crash(c.nodes[0], false, 0)
	c.settle()
	n := c.nodes[1]
	if n.host.elections.free != 0 {
		t.Fatal("no slot is held")
	}
	for g := range c.groups {
		n.kvs[g+1].group.Stop()
	}
	if free := n.host.elections.free; free != testSlots {
		t.Errorf("%d slots are free", free)
	}
}

// A node that opens its logs before any link is up does not tick those groups meanwhile.
func TestGroupsWithoutPeersSleep(t *testing.T) {
	c := newCrowd(t, 3, 6, false)
	c.crashAll(false)
	c.boot(c.nodes[0])
	c.tick(30)
	if awake := withDeadline(c.nodes[0].host); awake > 0 {
		t.Errorf("%d groups are ticked", awake)
	}
	c.boot(c.nodes[1])
	c.elected(1)
}
