package main

import (
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/raftstore"
)

// registry models the control group as an ideal replicated log. It commits a command if its leader reaches a majority.
// Each node applies the log to its own control.State, late if it does not reach the leader.
type registry struct {
	c       *cluster
	members []control.Member
	log     []control.Command
	times   []micros       // when each command of log was committed
	state   *control.State // the whole log applied
	leader  *node          // nil if there is none
	// committed is called after each entry. It may be nil.
	committed func(control.Command, control.Result)
}

func newRegistry(c *cluster) *registry {
	seeds := lists.Map(c.nodes, func(n *node) control.Seed { return control.Seed{Name: n.String(), Fingerprint: n.key()} })
	birth, err := control.Genesis(seeds)
	if err != nil {
		panic("bug: sim: " + err.Error())
	}
	r := &registry{c: c, state: control.NewState()}
	for _, m := range birth.Members {
		r.members = append(r.members, control.Member{Replica: m.Replica, Number: m.Number, CaughtUp: true, Held: true})
	}
	r.commit(birth.Command(c.unixMilli()))
	return r
}

// controlIndex is the log index of registry.log[i].
func controlIndex(i int) uint64 { return uint64(control.GenesisIndex + 1 + i) }

// commit appends a command to the log.
func (r *registry) commit(command control.Command) control.Result {
	result := r.state.Apply(controlIndex(len(r.log)), command)
	r.log = append(r.log, command)
	r.times = append(r.times, r.c.now)
	if q := result.Queue; q != nil && result.Changed {
		if q.Spec.IsExclusive() && q.Metadata.DeletionTimestamp != 0 { // the control leader may have ended it
			r.c.check.ledger(raftstore.GroupID(q.Metadata.UID)).deleted = true
		}
		r.c.note("registry: g%d is %s, step %q, on %v", q.Metadata.UID, q.Status.Phase, q.Status.Step, placed(q))
	}
	if r.committed != nil {
		r.committed(command, result)
	}
	r.replicate()
	return result
}

// committedBy returns how many commands were committed up to a time.
func (r *registry) committedBy(t micros) int {
	n, _ := slices.BinarySearch(r.times, t+1)
	return n
}

// placed describes the placement of a queue.
func placed(q *control.Queue) (list []string) {
	for _, p := range q.Status.Placement {
		list = append(list, fmt.Sprintf("n%d:r%d%s", p.Number, p.Replica, p.Next))
	}
	return list
}

// run keeps a leader elected and the nodes' copies up to date.
func (r *registry) run() {
	if r.leader == nil || !r.hasQuorum(r.leader) {
		r.leader = nil
		if n := pick(r.c.loop, r.c.nodes); r.hasQuorum(n) {
			r.leader = n
		}
	}
	r.replicate()
	r.c.after(r.c.between(50*millisecond, 150*millisecond), r.run)
}

func (r *registry) hasQuorum(leader *node) bool {
	voters, reached, votes := 0, 0, false
	for _, m := range r.members {
		if m.Learner {
			continue
		}
		n := r.c.node(raftstore.NodeID(m.Number))
		if voters++; r.c.net.connected(leader, n) {
			reached++
		}
		votes = votes || n == leader
	}
	return votes && reached > voters/2
}

// reaches reports whether a node is connected to a leader that has a quorum.
func (r *registry) reaches(n *node) bool {
	return r.leader != nil && r.c.net.connected(n, r.leader) && r.hasQuorum(r.leader)
}

// replicate sends new entries and the leadership to the nodes that reach the leader. An old leader that is cut off
// therefore believes that it leads until it reaches the new one.
func (r *registry) replicate() {
	for _, n := range r.c.nodes {
		if !r.reaches(n) || n.controlApplied == len(r.log) && n.controller.leads == (n == r.leader) {
			continue
		}
		end := len(r.log)
		n.schedule(r.c.between(100, 20*millisecond), func() { n.controller.catchUp(end, n == r.leader) })
	}
}

// propose carries a reconciler's command to the leader. The reconciler sees it either applied or dropped.
func (r *registry) propose(from *node, command control.Command) {
	from.schedule(r.c.between(100, 5*millisecond), func() {
		if r.reaches(from) {
			r.commit(command)
			return
		}
		from.controller.reconciler.Dropped(command)
		from.controller.wake()
	})
}

// mutate commits a user's change of a queue, and returns the queue.
func (r *registry) mutate(m control.Mutation) *control.Queue {
	m.Kind, m.At = control.KindQueue, r.c.unixMilli()
	if m.Name == control.PoolRecord(poolName) {
		m = asPoolMutation(m)
	}
	if n := r.c.wrongClock; n != nil {
		m.At = max(m.At+int64(n.wallError/millisecond), 1)
	}
	result := r.commit(control.Command{Mutation: &m})
	if result.Err != nil {
		panic("bug: sim: " + result.Err.Error())
	}
	return result.Queue
}

// raiseVersion raises the cluster version to the highest one that the run allows now.
func (r *registry) raiseVersion() {
	to := control.MaxClusterVersion
	if r.c.now < r.c.o.raiseAt {
		to = control.MinClusterVersion
	}
	r.commit(control.Command{Raise: &control.Raise{To: to}})
}

// queue returns the latest record of a queue.
func (r *registry) queue(g *group) control.Queue {
	q, _ := r.state.QueueOf(uint64(g.id))
	return q
}

// placement returns the replicas of a queue's group.
func (r *registry) placement(g *group) []control.Replica {
	q, _ := r.state.GroupOf(uint64(g.id))
	return q.Status.Placement
}

// converged reports whether the reconcilers have nothing left to do for a queue.
func (r *registry) converged(g *group) bool {
	q := r.queue(g)
	return q.Status.Phase == control.Ready && q.Status.Step == control.Steady &&
		q.Status.ObservedGeneration == q.Metadata.Generation && len(r.state.RetiredOf(uint64(g.id))) == 0
}

// pinned returns spec with one replica on each of the nodes. The first node is the preferred leader.
func pinned(spec control.QueueSpec, nodes ...raftstore.NodeID) control.QueueSpec {
	spec.Replicas, spec.Placement = len(nodes), control.PlacementSpec{PreferredLeader: nodeName(nodes[0])}
	for _, id := range nodes {
		spec.Placement.Nodes = append(spec.Placement.Nodes, nodeName(id))
	}
	return spec
}

// move asks for a queue to be on these nodes. The reconcilers do the rest.
func (r *registry) move(g *group, nodes ...raftstore.NodeID) {
	if r.c.pool != nil && g != r.c.pool {
		r.c.movePool()
		return
	}
	r.c.note("g%d is to move to %v", g.id, nodes)
	r.change(g, func(spec *control.QueueSpec) { *spec = pinned(*spec, nodes...) })
}

// change applies an edit to the spec of a queue.
func (r *registry) change(g *group, edit func(*control.QueueSpec)) {
	q := r.queue(g)
	spec := q.Spec
	edit(&spec)
	r.mutate(control.Mutation{Verb: control.Apply, Name: q.Metadata.Name, Queue: &spec})
}

// operate acts as an operator who keeps moving a queue or its leadership while the faults last.
func (c *cluster) operate(g *group) {
	if c.calm {
		return
	}
	c.after(c.between(500*millisecond, 3*second), func() { c.operate(g) })
	q := c.registry.queue(g)
	if q.Status.Step != control.Steady && !c.chance(4) { // sometimes a change overtakes the one in progress
		return
	}
	nodes := c.shuffled()
	switch {
	case q.Spec.Durability == control.Written && !c.o.written: // only the written run judges its replicas
		nodes = nodes[:1]
	case q.Spec.Replicas > 1 && c.chance(2):
		c.stats.fault("leadership moved")
		c.registry.move(g, slices.DeleteFunc(nodes, func(id raftstore.NodeID) bool {
			return !slices.Contains(q.Spec.Placement.Nodes, nodeName(id))
		})...)
		return
	case c.o.written && c.chance(2):
		nodes = nodes[:pick(c.loop, []int{3, len(nodes)})]
	default:
		nodes = nodes[:pick(c.loop, []int{1, 3, 3, 3, len(nodes)})]
	}
	c.stats.fault("membership")
	if len(c.net.cut) > 0 {
		c.stats.fault("membership in a cut")
	}
	c.registry.move(g, nodes...)
}
