package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"weida/broker/control/placement"
	"weida/internal/lists"
)

// LeaderReconciler decides the placement of queues and connectors, the members of the control group, and the balance of
// leaderships. It runs on the control leader. Each decision is a log entry that names the epoch it was based on, so if
// two leaders decide at once, one is refused. Each group's own leader carries out the steps.
type LeaderReconciler struct {
	loop
	rt LeaderRuntime
	// drainedLeaders are the nodes that were reported to Options.LeaderStays.
	drainedLeaders map[uint64]bool
	moves          replicaMoves
	proposed       proposedReplicas
	promotion      promotion
	shortlist      shortlist
}

// NewLeaderReconciler returns a reconciler with no tasks. Call Load next.
func NewLeaderReconciler(rt Runtime, o Options) *LeaderReconciler {
	r := &LeaderReconciler{loop: newLoop(o), rt: rt, drainedLeaders: make(map[uint64]bool)}
	r.loop.work, r.loop.propose = r.work, rt.Propose
	r.moves.r = r
	return r
}

// suitable reports whether a node is reachable and its disk is healthy. Other nodes get new replicas only if no
// suitable one is left. Existing replicas stay: leadership moves away from a degraded disk by itself, and comes back.
func (r *LeaderReconciler) suitable(number uint64) bool {
	return r.rt.Reachable(number) && r.rt.Sound(number)
}

// Load schedules every resource and the control group.
func (r *LeaderReconciler) Load(s *State) {
	r.changes++
	r.restart(keyCluster)
	r.restart(keyBalance)
	r.restart(keyDelays)
	r.replan()
	r.load(s)
}

// WakeAll wakes every resource that may depend on a node. Call it when a node becomes reachable or unreachable.
func (r *LeaderReconciler) WakeAll() {
	r.loop.WakeAll()
	r.replan()
}

// replan discards the moves and transfers that have not begun, because the nodes or the policy have changed.
func (r *LeaderReconciler) replan() {
	r.moves.plannedAt = 0
	r.shortlist = shortlist{}
	r.restart(keyMoves)
}

// Applied must be called with every applied command and its result, whoever proposed it.
func (r *LeaderReconciler) Applied(c Command, res Result) {
	r.applied(c, res)
	if c.Place != nil {
		r.proposed.set(c.Place.UID, nil)
	}
	if !res.Changed {
		return
	}
	if c.Mutation != nil || c.Bind != nil || c.Raise != nil || res.Node != nil || res.Removed || c.Reached != nil {
		r.restart(keyDelays)
	}
	if c.SetPlacement != nil || c.Raise != nil || res.Node != nil && c.Observe == nil {
		r.replan()
	} else if res.Queue != nil {
		r.restart(keyMoves)
	}
	if res.Node != nil && acceptsReplicas(res.Node) {
		delete(r.drainedLeaders, res.Node.Number())
	}
	cluster := c.Found != nil || c.Stuck != nil && c.Stuck.Kind == KindCluster ||
		c.Lost != nil && c.Lost.Kind == KindCluster ||
		c.Reached != nil && c.Reached.Kind == KindCluster ||
		c.Place != nil && c.Place.Kind == KindCluster || c.Observe != nil && c.Observe.Kind == KindCluster
	switch {
	case cluster || res.Node != nil && c.Observe == nil:
		r.all = true
		r.restart(keyCluster)
		r.restart(keyBalance)
	case c.Observe != nil:
		r.enqueue(c.Observe.UID)
	default:
		r.resource(c, res)
		if c.Mutation == nil {
			r.restart(keyBalance)
		}
		if res.Queue != nil && res.Queue.Status.ObservedGeneration == 0 {
			for _, p := range res.Queue.Status.Placement {
				r.enqueue(p.Number) // a drained node that gets a replica of a new queue is no longer empty
			}
		}
		if c.Reached != nil || c.Remove != nil || c.Gone != nil || c.Place != nil && c.Place.Kind == KindConnector {
			r.restart(keyCluster) // something may have left a draining node, and this task checks those nodes
		}
	}
}

// work decides the next action for one task.
func (r *LeaderReconciler) work(t *task, s *State) (outcome, bool) {
	switch t.uid {
	case keyCluster:
		return r.cluster(t, s), true
	case keyBalance:
		return r.balance(s), true
	case keyDelays:
		return r.delayQueues(s), true
	case keyMoves:
		return r.moves.work(t, s), true
	}
	r.proposed.set(t.uid, nil)
	o := s.objectOf(t.uid)
	switch {
	case o.queue != nil && !o.queue.HasGroup():
		return r.pooled(o.queue, s), true
	case o.queue != nil && o.meta.DeletionTimestamp != 0:
		return r.removal(o.queue, s), true
	case o.queue != nil && o.queue.Spec.IsExclusive():
		return r.exclusive(t, o.queue, s), true
	case o.queue != nil:
		out := r.queue(t, o.queue, s)
		if !t.failure.fresh {
			t.succeeded()
		}
		return out, true
	case o.connector != nil:
		return r.connector(o.connector, s), true
	case o.node != nil:
		return r.node(t, o.node, s), true
	}
	return outcome{}, false
}

// queue places a queue, or changes its placement.
func (r *LeaderReconciler) queue(t *task, q *Queue, s *State) outcome {
	st := &q.Status
	base := s.nodes.basePlacement(st)
	if s.nodes.len() == 0 {
		return outcome{}
	}
	if want, left := r.replacement(t, q, s); want != nil {
		c := placing(q, want)
		c.Place.Anew = true
		return outcome{command: c}
	} else if left > 0 {
		return outcome{wait: left}
	}
	if st.Step == Switching && base != nil || st.Step == Recovering && s.nodes.dataLoss(st) == nil {
		return outcome{} // the entry that ends the step wakes this task
	}
	plan := s.planner(r.suitable)
	plan.proposed = r.proposed.byNode
	want, why := plan.wanted(q)
	switch {
	case why != nil && base == nil:
		return outcome{status: st.with(Pending, *why)}
	case s.nodes.dataLoss(st) != nil:
		return outcome{status: st.with(Degraded, *why)}
	case why != nil && st.Step == Adding:
		// The change cannot be completed, so roll it back. The queue's leader then reports why.
		if want = plan.unchanged(st.Placement); want == nil {
			return outcome{}
		}
	case why != nil:
		return outcome{} // the queue's leader reports why
	}
	wait := int64(0)
	if st.Step == Adding {
		wait = r.o.BackoffMax // a learner may become unreachable
	}
	r.reportDrainedLeader(q, want, s)
	place, lead := s.nodes.differs(base, want)
	if !place && (!lead || st.Step != Steady) {
		// Once a queue has been ready, only a change of the registry takes it from where it should be.
		return outcome{wait: wait, settled: st.Step == Steady && st.ObservedGeneration > 0}
	}
	if st.ObservedGeneration > 0 && r.o.Usage != nil && len(s.nodes.newReplicas(base, want)) > 0 {
		if want, wait = r.withRoom(t, q, s, plan); want == nil {
			return outcome{wait: wait}
		}
	}
	r.proposed.set(t.uid, added(base, want))
	return outcome{wait: wait, command: placing(q, want)}
}

// placing returns the Place command for a queue at its current generation and epoch.
func placing(q *Queue, want []Spot) *Command {
	return &Command{Place: &Place{
		Kind: KindQueue, UID: q.Metadata.UID, Generation: q.Metadata.Generation, Epoch: q.Status.Epoch, Want: want,
	}}
}

// replacement returns new nodes for a queue that was never ready, and so is empty, once a majority of its nodes has
// been unreachable for Options.Patience. Until then it returns nil and the time left.
func (r *LeaderReconciler) replacement(t *task, q *Queue, s *State) (want []Spot, left int64) {
	st := &q.Status
	if st.ObservedGeneration > 0 || s.nodes.basePlacement(st) == nil || r.mostReached(leadBy(st.Placement, 0)) {
		t.since = 0
		return nil, 0
	}
	unplaced := Queue{Metadata: q.Metadata, Spec: q.Spec}
	want, why := s.planner(r.rt.Reachable).wanted(&unplaced)
	if why != nil || !r.mostReached(want) {
		return nil, 0 // it would be no better off
	}
	if long, left := r.overdue(t); !long {
		return nil, left
	}
	t.since = 0
	return want, 0
}

// mostReached says whether a majority of the nodes can be reached.
func (r *LeaderReconciler) mostReached(at []Spot) bool {
	n := lists.Count(at, func(w Spot) bool { return r.rt.Reachable(w.Number) })
	return n > len(at)/2
}

// removal finishes the deletion of a queue when its replicas cannot: it has none, it has no leader, or the nodes that
// must still destroy theirs are unreachable. Those nodes destroy them when they return.
func (r *LeaderReconciler) removal(q *Queue, s *State) outcome {
	st := &q.Status
	remove := outcome{command: &Command{Remove: &Remove{Kind: KindQueue, UID: q.Metadata.UID}}}
	if len(st.Placement) == 0 {
		return remove
	}
	if st.Destroying {
		for _, p := range st.Placement {
			if n := s.nodes.get(p.Number); n != nil && n.Status.Disk == p.Disk && r.rt.Reachable(p.Number) {
				return outcome{wait: r.o.Poll}
			}
		}
		return remove
	}
	over := func(reason, text string) outcome {
		to := st.with(Deleting, Condition{CondRemoval, reason, text})
		to.Destroying = true
		return outcome{status: to}
	}
	owner, lost := st.Placement[0].Owner, s.nodes.dataLoss(st)
	left := r.drainLeft(q) + r.o.Patience
	switch {
	case lost != nil:
		return over(lost.Reason, "draining is over: its messages are on missing disks and are deleted with the queue")
	case !owner && st.ObservedGeneration == 0:
		return over("NeverOpened", "draining is over: it was never open, so it holds no messages")
	case left > 0 && (!q.Spec.IsExclusive() || r.rt.Reachable(st.Placement[0].Number)):
		return outcome{wait: left}
	}
	return over("DrainDeadline", "draining is over: no node served it at the deadline; its messages are deleted with it")
}

// connector assigns a connector to a node.
func (r *LeaderReconciler) connector(c *Connector, s *State) outcome {
	st := &c.Status
	at := st.Placement
	if c.Metadata.DeletionTimestamp != 0 {
		if len(at) == 0 || !r.rt.Reachable(at[0].Number) || !s.nodes.usable(&at[0]) {
			return outcome{command: &Command{Remove: &Remove{Kind: KindConnector, UID: c.Metadata.UID}}}
		}
		return outcome{wait: r.o.Poll}
	}
	if s.nodes.len() == 0 {
		return outcome{}
	}
	number, why := s.planner(r.suitable).connectorWanted(c, s.unattached(c))
	switch {
	case why != nil && len(at) == 0:
		return outcome{status: st.with(Pending, *why)}
	case why != nil, len(at) > 0 && at[0].Number == number && s.nodes.usable(&at[0]):
		return outcome{}
	}
	return outcome{command: &Command{Place: &Place{
		Kind: KindConnector, UID: c.Metadata.UID, Generation: c.Metadata.Generation, Epoch: st.Epoch,
		Want: []Spot{{Number: number}},
	}}}
}

// ReasonBlocked is the reason of the condition that says why a node cannot be drained.
const ReasonBlocked = "Blocked"

// blockedMax limits how many queues of a draining node are checked for a reason that blocks the drain.
const blockedMax = 64

// node reports the progress of a node that is draining or being removed, and finally removes it.
func (r *LeaderReconciler) node(t *task, n *Node, s *State) outcome {
	removing := n.Metadata.DeletionTimestamp != 0
	if !n.emptying() {
		return outcome{}
	}
	report := func(c Condition) outcome { return outcome{status: &Status{Phase: Ready, Conditions: []Condition{c}}} }
	blocked := func(kind, name, why string) outcome {
		text := fmt.Sprintf("%s %q cannot leave it: %s", kind, name, why)
		return report(Condition{CondRemoval, ReasonBlocked, clip(text, messageMax)})
	}
	if removing && s.removalBlocker(n) == "" {
		t.since = cmp.Or(t.since, r.now)
		if left := t.since + r.o.Poll - r.now; left > 0 && left <= r.o.Poll && r.rt.Reachable(n.Number()) {
			return outcome{wait: left} // it is sending its clients to other nodes, and needs to be a member for that
		}
		return outcome{command: &Command{Remove: &Remove{Kind: KindNode, UID: n.Number()}}}
	}
	if load := s.LoadOf(n.Number()); load.drained() {
		if removing && load.Exclusive > 0 {
			r.wakeExclusive(n, s)
		}
		if removing {
			return outcome{} // it must leave the control group first
		}
		return report(Condition{CondRemoval, "Drained", "nothing is on it any more; it can be stopped"})
	}
	plan, looked, moving := s.planner(anywhere), 0, false
	for _, q := range s.ordered {
		i := slices.IndexFunc(q.Status.Placement, func(p Replica) bool { return p.Number == n.Number() })
		if i < 0 || q.Metadata.DeletionTimestamp != 0 || q.Spec.IsExclusive() {
			continue
		}
		if looked++; looked > blockedMax {
			break
		}
		if why := plan.whyStays(q, n); why != "" {
			return blocked(q.Noun(), q.OwnName(), why)
		}
		moving = moving || q.Status.Step != Steady
	}
	if name := r.moves.withoutRoom[n.Number()]; name != "" && !moving { // during a move its bytes count twice
		return blocked("queue", name, placement.NoRoom)
	}
	for _, name := range slices.Sorted(maps.Keys(s.connectors)) {
		c := s.connectors[name]
		if at := c.Status.Placement; len(at) == 0 || at[0].Number != n.Number() || c.Metadata.DeletionTimestamp != 0 {
			continue
		}
		if to, why := plan.connectorWanted(c, s.unattached(c)); why != nil {
			return blocked("connector", name, why.Message)
		} else if to == n.Number() {
			return blocked("connector", name, "spec.policy.node pins it there")
		}
	}
	return report(nodeDraining)
}

// awaitsClients reports whether the removal of a node must wait for its clients; see Options.DrainClients.
//
// An AMQP client cannot take its open deliveries to another node. The control leader therefore asks the node to close
// its AMQP listener, and waits up to 45 s for the answer. A new control leader asks again. The node also sends the
// clients for which it forwards to other nodes. It stays a member for another second, in which their receives can
// withdraw their leases.
func (r *LeaderReconciler) awaitsClients(number uint64) bool {
	return r.o.DrainClients != nil && r.rt.Reachable(number) && !r.o.DrainClients(number)
}

// cluster reconciles the members of the control group, which this node leads, and schedules the draining nodes.
func (r *LeaderReconciler) cluster(t *task, s *State) outcome {
	if s.nodes.len() == 0 {
		return outcome{}
	}
	for _, n := range s.nodes.sorted() {
		if n.emptying() {
			r.restart(n.Number())
		}
	}
	g, err := r.rt.ControlGroup()
	switch {
	case err != nil:
		return outcome{wait: r.failedWith(t, err)}
	case !g.Serves:
		return outcome{wait: r.o.Poll}
	}
	c := &s.cluster
	if made := newlyCaughtUp(c.Replicas, g.Members); len(made) > 0 {
		return outcome{command: &Command{Observe: &Observe{Kind: KindCluster, Made: made}}}
	}
	if command := r.resolvePromotion(s, &g); command != nil {
		return outcome{command: command}
	}
	want := s.planner(r.rt.Reachable).controlWanted(c.Replicas, r.awaitsClients, r.moves.isAbsent)
	if want != nil && c.Step != Switching && !g.Changing {
		if place, _ := s.nodes.differs(c.Replicas, want); place {
			return outcome{command: &Command{Place: &Place{Kind: KindCluster, Epoch: c.Epoch, Want: want}}}
		}
	}
	members := Members(c.Step, c.Replicas)
	rest, stuck := s.nodes.withoutUnpromotable(c.Step, c.Replicas, g.Members, s.version)
	switch {
	case stuck && !g.Changing:
		return outcome{command: &Command{Stuck: &Stuck{Kind: KindCluster, Epoch: c.Epoch}}}
	case rest != nil && !g.Changing:
		return r.members(t, rest)
	case g.Changing || !upToDate(c.Step, c.Replicas, g.Members, s.version):
		return outcome{wait: r.o.Poll}
	case c.Step == Switching && !s.nodes.readyToSwitch(c.Replicas, g.Members) && !configured(g.Members, members):
		return outcome{wait: r.o.Poll}
	case !configured(g.Members, members):
		return r.members(t, members)
	case c.Step == Adding && !s.nodes.readyToSwitch(c.Replicas, g.Members):
		return outcome{wait: r.o.Poll}
	case c.Step != Steady:
		return outcome{command: &Command{Reached: &Reached{Kind: KindCluster, Epoch: c.Epoch}}}
	}
	t.succeeded()
	if slices.ContainsFunc(c.Replicas, func(p Replica) bool { return !p.Made }) {
		return outcome{wait: r.o.Poll} // a joining node becomes a member once it has caught up
	}
	if slices.ContainsFunc(c.Replicas, func(p Replica) bool {
		n := s.nodes.get(p.Number)
		return n != nil && n.Metadata.DeletionTimestamp != 0 && s.LoadOf(p.Number) == Load{}
	}) {
		// The node is destroying its replicas or waiting for its clients. It leaves at once if it becomes unreachable.
		return outcome{wait: r.o.Poll}
	}
	return outcome{}
}

// members reconfigures the control group.
func (r *LeaderReconciler) members(t *task, list []Replica) outcome {
	if err := r.rt.ReconfigureControl(list); err != nil {
		return outcome{wait: r.failedWith(t, err)}
	}
	t.succeeded()
	return outcome{wait: r.o.Poll}
}

// newlyCaughtUp returns the replicas that have caught up and are not yet marked Made.
func newlyCaughtUp(rows []Replica, have []Member) []uint64 {
	var list []uint64
	for _, p := range rows {
		if m := memberOf(have, p.Replica); m != nil && m.CaughtUp && !p.Made {
			list = append(list, p.Replica)
		}
	}
	return list
}
