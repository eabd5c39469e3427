package control

import (
	"errors"
	"fmt"
	"slices"
)

// NodeReconciler brings one node in line with the registry. It opens, changes and destroys the node's replicas, even
// without a quorum of the control group, and runs its connectors. For each queue that the node serves, as its owner or
// leader, it also carries out placement changes and reports the status.
type NodeReconciler struct {
	loop
	rt        NodeRuntime
	transfers transferBackoff
	// reachable tells of a node's death at once. Its replicas count as caught up for a while, and nothing signals the end
	// of that.
	reachable func(number uint64) bool
}

// NewNodeReconciler returns a reconciler with no tasks. Call Load next.
func NewNodeReconciler(rt NodeRuntime, o Options) *NodeReconciler {
	r := &NodeReconciler{loop: newLoop(o), rt: rt, reachable: anywhere}
	r.transfers = transferBackoff{first: r.o.Poll, limit: r.o.BackoffMax}
	r.loop.work, r.loop.propose = r.work, rt.Propose
	return r
}

// Load schedules every resource and this node's own registration.
func (r *NodeReconciler) Load(s *State) {
	r.changes++
	r.restart(keySelf)
	r.load(s)
}

// Applied must be called with every applied command and its result, whoever proposed it.
func (r *NodeReconciler) Applied(c Command, res Result) {
	r.applied(c, res)
	if !res.Changed {
		return
	}
	switch {
	case c.Mutation != nil && res.Node == nil, c.Observe != nil, c.Place != nil, c.Reached != nil, c.Gone != nil,
		c.Remove != nil, c.Lost != nil, c.Stuck != nil, c.Recover != nil, res.otherQueues != nil:
		r.resource(c, res)
	}
	r.allConnectors = r.allConnectors || res.Client != nil // it may have set a connector
	if res.Node != nil || c.Found != nil {
		r.restart(keySelf)
		r.WakeAll()
	}
}

// work carries out the next action for one task.
func (r *NodeReconciler) work(t *task, s *State) (outcome, bool) {
	if t.uid == keySelf {
		return r.self(s), true
	}
	o := s.objectOf(t.uid)
	if wanted := o.queue == nil || o.queue.changing(); r.o.Postponed != nil && r.o.Postponed(t.uid, wanted) {
		return outcome{settled: !wanted}, true
	}
	if out, over := r.retired(t, s.placements.retired.byUID[t.uid]); !over {
		return out, true
	}
	switch {
	case o.queue != nil && !o.queue.HasGroup():
		return r.pooled(t, o.queue, s), true
	case o.queue != nil:
		return r.queue(t, o.queue, s), true
	case o.connector != nil:
		return r.connector(t, o.connector, s), true
	}
	return outcome{}, false
}

// changing reports whether a queue is being deleted, or has a spec that is not in effect yet.
func (q *Queue) changing() bool {
	return q.Metadata.DeletionTimestamp != 0 || q.Status.ObservedGeneration != q.Metadata.Generation
}

// self registers this node unless its record is up to date.
func (r *NodeReconciler) self(s *State) outcome {
	if r.o.Disk == "" {
		return outcome{}
	}
	c := &Register{
		NodeSpec: NodeSpec{Fingerprint: r.o.Node, Address: r.o.Address, Admin: r.o.Admin}, Name: r.o.Name, Disk: r.o.Disk,
		Incarnation: r.o.Incarnation, Nonce: r.o.Nonce, At: max(r.now, 1),
	}
	n := s.nodes.find(r.o.Node)
	if n != nil && c.Address == "" && r.o.AddressFor != nil {
		c.Address = r.o.AddressFor(n.Spec.Address)
	}
	if n != nil && n.Status.Zone != r.o.Zone {
		c.Zone = &r.o.Zone
	}
	switch {
	case n == nil && (s.nodes.len() > 0 || r.o.Founded):
		return outcome{wait: r.o.BackoffMax} // this node is not in the registry yet, or was removed
	case n != nil && n.Spec == c.over(n.Spec) && n.Status.Disk == c.Disk && n.Status.Incarnation >= c.Incarnation &&
		(c.Zone == nil || n.Status.Incarnation > c.Incarnation):
		return outcome{}
	}
	if n != nil && n.Status.Disk == c.Disk && n.Status.Nonce != "" {
		if r.o.Follows != nil && !r.o.Follows(n.Status.Incarnation, n.Status.Nonce) {
			return outcome{} // this directory is an older copy and must not displace the registered node
		}
		c.After = n.Status.Nonce
	}
	return outcome{command: &Command{Register: c}}
}

// mine reports whether a replica is on this node and its current disk.
func (r *NodeReconciler) mine(p *Replica) bool { return p.Node == r.o.Node && p.Disk == r.o.Disk }

// retired destroys this node's retired replicas of a resource, and returns true when none is left. All other work on
// the resource waits for that.
func (r *NodeReconciler) retired(t *task, list []Retired) (outcome, bool) {
	for i := range list {
		x := &list[i]
		if !r.mine(&x.Replica) {
			continue
		}
		var done bool
		var err error
		switch {
		case x.Kind == KindQueue:
			done, err = r.rt.Destroy(x.UID, x.Replica)
		case r.o.Connectors == nil:
			done = true
		default:
			done, err = r.o.Connectors.Stop(x.UID)
		}
		switch {
		case err != nil:
			return outcome{wait: r.failedWith(t, err)}, false
		case !done:
			return outcome{wait: r.o.Poll}, false
		}
		t.succeeded()
		return outcome{command: &Command{Gone: &Gone{x.Kind, x.UID, x.Replica.Replica}}}, false
	}
	return outcome{}, true
}

// queue works on this node's replica of a queue, if it has one.
func (r *NodeReconciler) queue(t *task, q *Queue, s *State) outcome {
	var row *Replica
	c := q.clone()
	for i := range c.Status.Placement {
		p := &c.Status.Placement[i]
		switch {
		case !r.mine(p):
		case p.Lost == "" || c.Status.Destroying:
			row = p
		default:
			if done, err := r.rt.SetAside(c, *p); err != nil {
				return outcome{wait: r.failedWith(t, err)}
			} else if !done {
				return outcome{wait: r.o.Poll}
			}
		}
	}
	switch {
	case row == nil:
		t.since = 0
		return outcome{settled: s.nodes.len() > 0} // the entry that registers the first node places all queues
	case c.Metadata.DeletionTimestamp != 0:
		return r.removal(t, c, row)
	}
	return r.ensure(t, c, row, s)
}

// ensure opens the replica. If this node serves the queue, it also brings the queue in line with its spec.
func (r *NodeReconciler) ensure(t *task, q Queue, row *Replica, s *State) outcome {
	done, err := r.rt.Ensure(q)
	if err != nil {
		return r.replicaError(t, &q, row, err, s)
	}
	if !done {
		return outcome{wait: r.o.Poll}
	}
	if row.Owner {
		t.succeeded()
		if q.Status.Step == Recovering {
			done, err = r.recoverPooled(&q, s)
			if !done {
				return r.unfinished(t, err)
			}
			return outcome{command: &Command{Reached: &Reached{KindQueue, q.Metadata.UID, q.Status.Epoch}}}
		}
		return r.report(t, &q, s, nil)
	}
	g, err := r.rt.Group(q)
	switch {
	case err != nil:
		return r.replicaError(t, &q, row, err, s)
	case !g.Serves, s.nodes.dataLoss(&q.Status) != nil:
		// The queue's leader does the rest, and Wake is called if that becomes this node. The control leader reports data
		// loss.
		t.succeeded()
		t.since = 0
		return outcome{}
	}
	out, over, err := r.advanceStep(t, &q, row, &g, s)
	if err != nil {
		wait := r.failedWith(t, err)
		if long, _ := r.overdue(t); !long {
			return outcome{wait: wait} // errors are expected during an election
		}
		return outcome{wait: wait, status: q.Status.with(q.Status.Phase, condition(err))}
	}
	t.succeeded()
	if over {
		return out
	}
	return r.report(t, &q, s, &g)
}

// replicaError handles a runtime error of a replica. A permanently damaged replica is given up if the other voters form
// a majority. Other errors go into the status only from the owner or the designated leader.
func (r *NodeReconciler) replicaError(t *task, q *Queue, row *Replica, err error, s *State) outcome {
	if why, ok := errors.AsType[*Trouble](err); ok && why.Lost && !row.Owner {
		reason := clip(why.Reason, wordMax)
		if flaw(reason, 1, wordMax) != "" {
			reason = "Lost"
		}
		c := &Lost{KindQueue, q.Metadata.UID, row.Replica, reason}
		_, refused := s.nodes.withoutLost(c, q.Status.Step, q.Status.Placement)
		if refused == nil {
			return outcome{command: &Command{Lost: c}}
		}
		err = &Trouble{Reason: reason, Message: refused.Message + ": " + why.Message}
	}
	out := outcome{wait: r.failedWith(t, err)}
	if !row.Owner && !row.Lead {
		return out
	}
	phase := Degraded
	if q.Status.ObservedGeneration == 0 {
		phase = Pending
	}
	out.status = q.Status.with(phase, condition(err))
	return out
}

// report computes the status of a queue that this node serves. g is nil if the node is its owner.
func (r *NodeReconciler) report(t *task, q *Queue, s *State, g *Group) outcome {
	var out outcome
	st := &q.Status
	fits, why := s.planner(anywhere).fits(q)
	switch {
	case why != nil:
		// The queue keeps serving where it is, but its latest spec cannot be met.
		out.status = st.with(Degraded, *why)
		if st.ObservedGeneration == 0 {
			out.status.Phase = Pending
		}
	case !fits:
		return out // the control leader has yet to change its placement
	default:
		out.status = st.with(Ready, s.planner(anywhere).warnings(q)...)
		out.status.ObservedGeneration = q.Metadata.Generation
	}
	if g == nil {
		t.since = 0
		return out
	}
	absent := 0
	for i := range st.Placement {
		p := &st.Placement[i]
		m := memberOf(g.Members, p.Replica)
		switch {
		case m == nil || !m.CaughtUp || !r.reachable(p.Number):
			absent++
		case p.Lead && !r.mine(p) && m.Ails && !r.isDrained(s):
			out.wait = r.o.BackoffMax // a transfer would only pause the queue; WakeAll follows when its disk recovers
		case p.Lead && !r.mine(p) && m.Lags:
			out.wait = r.poll()
		case p.Lead && !r.mine(p):
			// This node keeps reporting until the leadership has moved. A failed transfer is retried.
			out.wait = r.transferLeadership(t, q, p)
		}
		if m != nil && m.Held && !p.Made {
			out.made = append(out.made, p.Replica)
		}
	}
	return r.reportAbsent(t, q, r.batchMade(t, q, out), absent)
}

// isDrained reports whether this node has to give up its leaderships for a drain or a removal.
func (r *NodeReconciler) isDrained(s *State) bool {
	n := s.nodes.find(r.o.Node)
	return n != nil && (n.Status.State == NodeDraining || n.Status.State == NodeRemoving)
}

// batchMade delays a report whose only news is that replicas were made. Most replicas are included in the first report,
// and the delay keeps the others from adding an entry each while many queues are being created.
func (r *NodeReconciler) batchMade(t *task, q *Queue, out outcome) outcome {
	if len(out.made) == 0 {
		t.madeAt = 0
		return out
	}
	if long, left := r.overdueSince(&t.madeAt); !long && (out.status == nil || sameFindings(out.status, &q.Status)) {
		out.made = nil
		if out.wait == 0 || left < out.wait {
			out.wait = left
		}
	}
	return out
}

const reasonReplicaAbsent = "ReplicaAbsent"

// OnlyLacksReplicas reports whether a queue is degraded for no other reason than absent replicas.
func (s *Status) OnlyLacksReplicas() bool {
	return s.Phase == Degraded && len(s.Conditions) > 0 && s.Conditions[0].Reason == reasonReplicaAbsent
}

// reportAbsent marks a queue degraded once n of its replicas have been absent for Options.Patience.
func (r *NodeReconciler) reportAbsent(t *task, q *Queue, out outcome, n int) outcome {
	if n == 0 {
		t.since = 0
		return out
	}
	long, left := r.overdue(t)
	switch {
	case long:
		conds := append([]Condition{{
			CondGroup, reasonReplicaAbsent, fmt.Sprintf(
				"%d of %d replicas do not answer or are behind; what is confirmed is on a majority", n, len(q.Status.Placement)),
		}}, out.status.Conditions...)
		out.status.Phase, out.status.Conditions = Degraded, conds
		out.wait = max(out.wait, r.o.BackoffMax) // Wake is called when their nodes return
		if !slices.ContainsFunc(q.Status.Placement, func(p Replica) bool { return !r.reachable(p.Number) }) {
			out.wait = r.poll() // nothing signals that they have caught up
		}
	case q.Status.Phase == Degraded && q.Status.ObservedGeneration == q.Metadata.Generation &&
		slices.ContainsFunc(q.Status.Conditions, func(c Condition) bool { return c.Type != CondPlacement }):
		out.status = nil // it stays degraded until the replica is back
		out.wait = min(left, r.poll())
	default:
		out.wait = min(left, r.poll()) // nothing signals that they have caught up, and one may be the designated leader
	}
	return out
}
