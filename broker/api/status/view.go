package status

import (
	"slices"
	"strings"

	"weida/broker/control"
)

// ControlName is the name of the control group.
const ControlName = "control"

// ControlID is the group id of the control log.
const ControlID = 1

// PoolGroup returns the name of a pool's group.
func PoolGroup(name string) string { return "pool/" + name }

// QueueGroup returns the name of a queue's group. It also takes the name of a pool's record.
func QueueGroup(name string) string {
	if pool, isPool := strings.CutPrefix(name, control.PoolRecordPrefix); isPool {
		return PoolGroup(pool)
	}
	return "queue/" + name
}

// GroupInWords is QueueGroup for a sentence: queue NAME, or pool NAME.
func GroupInWords(name string) string { return strings.Replace(QueueGroup(name), "/", " ", 1) }

// FindGroup returns the index in the registry of the queue or the pool's record that a group's name stands for.
func FindGroup(reg *Registry, group string) (at int, found bool) {
	if pool, isPool := strings.CutPrefix(group, PoolGroup("")); isPool {
		return findRecord(reg.Queues, control.PoolRecord(pool))
	}
	name, isQueue := strings.CutPrefix(group, QueueGroup(""))
	at, found = findRecord(reg.Queues, name)
	return at, found && isQueue && !reg.Queues[at].Spec.IsPool
}

// view collects what the nodes report about one group.
type view struct {
	name   string
	id     uint64
	queue  *control.Queue // nil of the control group
	factor int
	leader *Group // the report of its leader or owner; nil if there is none
	node   *Facts // the leader's node
	// reports are those of all its replicas.
	reports []replicaOn
	// hint is the report of a follower that names a leader; nil if there is none.
	hint *Group
	// newest is the report with the highest term from a replicated group; nil if there is none.
	newest *Group
	// damaged are the replicas with unrepaired damage.
	damaged []replicaOn
	// problems are what the nodes report of their own replicas.
	problems []replicaProblem
	// recovering are the replicas that say so of themselves.
	recovering []replicaOn
	// installing are the replicas that still lack bodies of a snapshot.
	installing []replicaOn
	// replicated says that some node runs it as a Raft group, whatever the spec says.
	replicated bool
	// unmet is why the queue's latest spec cannot take effect, or nil.
	unmet *control.Condition
	// pool is the view of the group if this one is of a pooled queue. The two differ in their names and counts.
	pool *view
	// alike has the indexes in the registry of the later dormant queues that are like this one.
	alike []int32
}

// replicaOn is a node's report of its replica.
type replicaOn struct {
	node *Facts
	*Group
}

// replicaProblem is what one node reports of its own replica of a group.
type replicaProblem struct {
	node       *Facts
	divergence *Divergence // or
	failure    *Failure
}

// settleMS is how long a temporary queue may take to start or to be deleted, in milliseconds.
const settleMS = 10_000

// exempts reports whether a queue fails no check. An exclusive queue ends with its node. Applications create and delete
// other temporary queues all the time, so some are always starting or ending.
func (c *Cluster) exempts(v *view) bool {
	q := v.queue
	if q == nil || q.Spec.Lifetime == (control.Lifetime{}) {
		return false
	}
	return v.exclusive() || c.Now < max(q.Metadata.CreationTimestamp, q.Metadata.DeletionTimestamp)+settleMS
}

func (v *view) exclusive() bool { return v.queue != nil && v.queue.Spec.IsExclusive() }

// queueView returns the view of a queue before any node's report. While its spec cannot be met, it is judged by the
// replicas that it has.
func (c *Cluster) queueView(q *control.Queue) *view {
	v := &view{
		name: QueueGroup(q.Metadata.Name), id: q.Metadata.UID, queue: q, factor: q.Spec.Replicas,
		unmet: unmetSpec(q, c.Registry.Nodes),
	}
	if v.unmet != nil && !v.unplaceable() {
		_, v.factor = c.disksGone(q.Status.Placement)
	}
	return v
}

// controlFactor returns the voters that the control group should have. That is an odd number, so an even one lacks the
// vote of a replaced node that is still joining.
func (c *Cluster) controlFactor() int {
	n, joining := 0, false
	for _, m := range c.Registry.Nodes {
		if m.Status.Voter {
			n++
		}
		joining = joining || m.Status.State == control.NodeJoining
	}
	if joining && n%2 == 0 {
		n++
	}
	return max(n, 1)
}

// see adds one replica's report. Of two leaders, the one with the higher term wins.
func (v *view) see(f *Facts, g *Group) {
	v.reports = append(v.reports, replicaOn{f, g})
	v.replicated = v.replicated || g.Replication != nil
	if g.Replication != nil && (v.newest == nil || g.Term > v.newest.Term) {
		v.newest = g
	}
	if g.recovering() {
		v.recovering = append(v.recovering, replicaOn{f, g})
	}
	if g.Replication != nil && g.Replication.InstallBodiesLeft > 0 {
		v.installing = append(v.installing, replicaOn{f, g})
	}
	if g.Damage != nil && g.Damage.Open > 0 {
		v.damaged = append(v.damaged, replicaOn{f, g})
	}
	switch {
	case g.leads():
		if v.leader == nil || g.Term > v.leader.Term {
			v.leader, v.node = g, f
		}
	case g.Replication != nil && g.Replication.LeaderNode != 0:
		if v.hint == nil || g.Term > v.hint.Term {
			v.hint = g
		}
	}
}

// on returns a node's report of its replica, or nil if the node has none or did not answer.
func (v *view) on(node uint64) *Group {
	for _, r := range v.reports {
		if r.node.Node == node && r.node.Why == "" {
			return r.Group
		}
	}
	return nil
}

// noteProblems adds a node's divergences and failures to the views of their groups.
func noteProblems(f *Facts, viewOf func(id uint64) *view) {
	for i := range f.Diverged {
		if v := viewOf(f.Diverged[i].Group); v != nil {
			v.problems = append(v.problems, replicaProblem{node: f, divergence: &f.Diverged[i]})
		}
	}
	for i := range f.Failures {
		if v := viewOf(f.Failures[i].UID); v != nil && f.Failures[i].Reason != ReasonDiverged {
			v.problems = append(v.problems, replicaProblem{node: f, failure: &f.Failures[i]})
		}
	}
}

// owner returns the only replica of a queue, or nil if it has several or none.
func (v *view) owner() *control.Replica {
	if v.queue == nil || v.factor != 1 || v.replicated || len(v.queue.Status.Placement) != 1 {
		return nil
	}
	return &v.queue.Status.Placement[0]
}

// recovers reports whether a node says that its replica of the group is recovering. Its leader may not know that yet.
func (v *view) recovers(node uint64) bool {
	return slices.ContainsFunc(v.recovering, func(r replicaOn) bool { return r.node.Node == node })
}

// unplaceable reports whether a queue has no replicas because its spec cannot be met. It holds no messages.
func (v *view) unplaceable() bool { return v.unmet != nil && len(v.queue.Status.Placement) == 0 }
