package control

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

// Users, operators and nodes act at random, with stale registries, two control leaders, lost proposals, crashes and
// lost disks. In the end the disks must match the registry. WEIDA_RUNS is the number of runs.
func TestRandomFleets(t *testing.T) {
	tier.Search(t)
	randomFleet(t, 273791288) // a stale node takes over a replica that was discarded
	for _, seed := range testseed.Range(t, 150) {
		randomFleet(t, seed)
	}
}

// chaos is a fleet with what users were told.
type chaos struct {
	*fleet
	kept map[uint64]int // confirmed messages by uid
}

func randomFleet(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 2))
	c := &chaos{newFleet(t, 3+2*rnd.IntN(2), 2), map[uint64]int{}}
	c.note("seed %d", seed)
	if seed%2 == 1 { // with zones, repairs and rebalances
		for _, n := range c.nodes {
			n.o.Zone = []string{"", "a", "b", "c"}[rnd.IntN(4)]
		}
		c.append(Command{Raise: &Raise{To: MaxClusterVersion}})
		c.append(Command{SetPlacement: &SetPlacement{RepairAfter: new(repairAfterMin)}})
	}
	c.settle("beginning")
	c.rnd = rnd
	for range 150 {
		if c.at <= c.calls && rnd.IntN(4) == 0 {
			c.at, c.fault = c.calls+1+rnd.IntN(10), fault(rnd.IntN(int(faultsEnd)))
		}
		switch rnd.IntN(10) {
		case 0, 1, 2:
			c.user1(rnd)
		case 3:
			c.operator(rnd)
		case 4:
			c.hardware(rnd)
		case 5, 6:
			c.publish(rnd)
		case 7:
			if seed%2 == 1 && rnd.IntN(4) == 0 {
				c.rebalance()
			}
		}
		c.round()
	}
	c.end()
	c.check(!c.truth.placements.policy.Rebalancing, "the rebalance does not end")
}

func (c *chaos) queue(rnd *rand.Rand) string { return string(rune('a' + rnd.IntN(3))) }

// user1 performs a random user action, which may be refused.
func (c *chaos) user1(rnd *rand.Rand) {
	m := Mutation{Verb: Apply, Kind: KindQueue, Name: c.queue(rnd), Queue: &QueueSpec{
		Replicas: []int{1, 1, 3, 3, 5}[rnd.IntN(5)],
	}}
	switch rnd.IntN(8) {
	case 0:
		m.Queue.Placement.PreferredLeader = fmt.Sprint("n", 1+rnd.IntN(5))
	case 1:
		m.Queue.Placement.Nodes = []string{fmt.Sprint("k", 1+rnd.IntN(5))}
	case 2:
		m.Verb, m.Queue = Delete, nil
		m.Drain = new(Duration(rnd.IntN(3)) * 1e9)
	case 3:
		spec := connectorSpec()
		spec.Queue = c.queue(rnd)
		m = Mutation{Verb: Apply, Kind: KindConnector, Name: "x", Connector: &spec}
		if rnd.IntN(3) == 0 {
			m.Verb, m.Connector = Delete, nil
		}
	}
	c.user(m)
}

// operator performs a random operator action, which may be refused.
func (c *chaos) operator(rnd *rand.Rand) {
	i := rnd.IntN(len(c.nodes))
	n := c.nodes[i]
	m := Mutation{Kind: KindNode, Name: n.o.Name}
	switch m.Verb = []Verb{NodeAdd, NodeAdd, NodeDrain, NodeUndrain, NodeUndrain, NodeRemove}[rnd.IntN(6)]; m.Verb {
	case NodeAdd:
		m.Node = &NodeSpec{Fingerprint: n.o.Node}
		if n.number != 0 && c.truth.nodes.find(n.o.Node) == nil {
			// A removed node returns with another disk, as a new node.
			if n.up {
				n.die()
			}
			n.wipe()
			n.number = 0
		}
	case NodeRemove:
		for _, r := range n.groups {
			if r.owner {
				return // its messages would have to move first, and may not come to
			}
		}
	}
	c.user(m)
}

// hardware kills and restarts nodes, and wipes disks whose loss must be survivable.
func (c *chaos) hardware(rnd *rand.Rand) {
	n := c.nodes[rnd.IntN(len(c.nodes))]
	switch {
	case !n.up:
		if rnd.IntN(8) == 0 && c.spared(n) {
			c.note("%s loses its disk", n.o.Name)
			n.wipe()
		} else if rnd.IntN(4) == 0 && c.spared(n) {
			for _, uid := range slices.Sorted(maps.Keys(n.groups))[:min(1, len(n.groups))] {
				c.note("%s loses its replica of %d", n.o.Name, uid)
				delete(n.groups, uid)
			}
		}
		n.boot()
	case rnd.IntN(2) == 0:
		c.setUp(false, slices.Index(c.nodes, n))
	default:
		c.noQuorum = !c.noQuorum
	}
}

// spared reports whether the loss of a disk must be survived: no other replica is lost or lagging, and the node owns no
// queue.
func (c *chaos) spared(n *fnode) bool {
	for _, q := range c.truth.queues { // what is switched to a node alone cannot do without it any more
		for _, p := range q.Status.Placement {
			if q.Status.Step == Switching && p.Number == n.number && p.Next == Stays {
				return false
			}
		}
	}
	for uid, g := range c.groups {
		for _, m := range slices.Concat(g.config, g.next) {
			if o := c.nodeOf(m.Number); m.Number != n.number && !m.Learner && (o == nil || c.lacks(o, uid, m.Replica, g)) {
				return false
			}
		}
		voters := slices.DeleteFunc(slices.Clone(g.config), func(m Member) bool { return m.Learner })
		if len(voters) < 3 {
			return false
		}
	}
	for _, r := range n.groups {
		if r.owner {
			return false
		}
	}
	return true
}

func (c *chaos) lacks(n *fnode, uid, replica uint64, g *fgroup) bool {
	if uid == 0 {
		return c.holds(0, Member{Replica: replica, Number: n.number}) == nil
	}
	r := n.groups[uid]
	return r == nil || r.replica != replica || r.have < g.entries
}

func (c *chaos) publish(rnd *rand.Rand) {
	name := c.queue(rnd)
	if q, ok := c.truth.Queue(name); ok && c.put(name) {
		c.kept[q.Metadata.UID]++
	}
}

// end stops the faults, lets the fleet settle, and checks the result.
func (c *chaos) end() {
	c.at, c.noQuorum, c.rnd = 0, false, nil
	for _, n := range c.nodes {
		if !n.up {
			n.boot()
		}
	}
	for _, n := range c.truth.Nodes() { // so that there are enough
		c.user(Mutation{Verb: NodeUndrain, Kind: KindNode, Name: n.Metadata.Name})
	}
	c.settle("end")
	c.check(len(c.truth.placements.retired.byUID) == 0, "retired: %+v", c.truth.placements.retired.byUID)
	takers := 0
	for _, n := range c.truth.Nodes() {
		if acceptsReplicas(&n) {
			takers++
		}
		c.check(n.Status.State != NodeRemoving || c.truth.LoadOf(n.Number()).Replicas > 0, "%+v stays", n)
	}
	for _, q := range c.truth.Queues() {
		uid := q.Metadata.UID
		c.check(q.Metadata.DeletionTimestamp == 0, "%s is never gone: %+v", q.Metadata.Name, q)
		fits, why := c.truth.planner(anywhere).fits(&q)
		c.check(fits || why != nil, "%s: %s, group %+v", q.Metadata.Name, c.placed(q.Metadata.Name), c.groups[uid])
		c.check(!fits || q.Status.Phase == Ready && q.Status.ObservedGeneration == q.Metadata.Generation,
			"%s: %s: %+v", q.Metadata.Name, c.placed(q.Metadata.Name), q)
		c.check(fits || why.Reason == "NoSuchNode" || why.Reason == "NodeNotReady" || q.Spec.Replicas > takers,
			"%s: %+v with %d nodes", q.Metadata.Name, why, takers)
		if c.truth.nodes.basePlacement(&q.Status) != nil {
			c.check(c.stored(uid) >= c.kept[uid], "%s has %d of %d", q.Metadata.Name, c.stored(uid), c.kept[uid])
		}
	}
	c.tidy()
}

// tidy asserts that disks hold what the registry says, and nothing else.
func (c *chaos) tidy() {
	for _, n := range c.nodes {
		if c.truth.nodes.get(n.number) == nil {
			continue // it is not in the cluster
		}
		c.check(len(n.aside) == 0, "%s keeps aside %v", n.o.Name, n.aside)
		for uid, r := range n.groups {
			q, _ := c.truth.QueueOf(uid)
			c.check(slices.ContainsFunc(q.Status.Placement, func(p Replica) bool {
				return p.Replica == r.replica && p.Number == n.number && p.Owner == r.owner
			}), "%s has %+v of %d: %+v", n.o.Name, r, uid, q.Status.Placement)
		}
	}
	for _, k := range c.truth.Connectors() {
		running := 0
		for _, n := range c.nodes {
			if n.runs[k.Metadata.UID] {
				running++
			}
		}
		c.check(running == 1 == (k.Status.Phase == Ready) && running < 2, "connector runs %d times: %+v", running, k)
	}
}
