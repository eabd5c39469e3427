package control

import (
	"cmp"
	"fmt"
)

// connector works on a connector that is assigned to this node.
func (r *NodeReconciler) connector(t *task, c *Connector, s *State) outcome {
	if len(c.Status.Placement) == 0 || !r.mine(&c.Status.Placement[0]) {
		return outcome{}
	}
	k := c.clone()
	why := s.unattached(&k)
	deleting := k.Metadata.DeletionTimestamp != 0
	rt := r.o.Connectors
	switch {
	case rt == nil && deleting:
		return outcome{command: r.stopped(&k)}
	case why == nil && (rt == nil || r.o.NoConnectorDir && k.Spec.Protocol == "file"):
		why = &Condition{CondAttachment, "NotRun", clip(fmt.Sprintf("%s, where it was placed, runs no connectors for "+
			"files, because its node file names no directory for them (connectors.dir); nothing was moved; add that and start "+
			"the node again, or name a node that has it in spec.policy.node",
			placedOn(s.nodes.get(k.Status.Placement[0].Number))), messageMax)}
	}
	if rt != nil && (deleting || why != nil) {
		done, err := rt.Stop(k.Metadata.UID)
		switch {
		case err != nil && deleting:
			return outcome{status: k.Status.with(Deleting, condition(err)), wait: r.failedWith(t, err)}
		case err != nil:
			return outcome{status: k.Status.with(Degraded, condition(err)), wait: r.failedWith(t, err)}
		case !done:
			return outcome{wait: r.o.Poll}
		case deleting:
			return outcome{command: r.stopped(&k)}
		}
	}
	if why != nil {
		return outcome{status: k.Status.with(Pending, *why)}
	}
	if len(s.placements.retired.byUID[k.Metadata.UID]) > 0 {
		return outcome{status: k.Status.with(Pending, Condition{
			CondPlacement, "Moving", "it is still to be stopped on the node it was on before",
		})} // the Gone entry wakes this task
	}
	running, err := rt.Start(k)
	switch {
	case err != nil:
		return outcome{status: k.Status.with(Degraded, condition(err)), wait: r.failedWith(t, err)}
	case !running:
		return r.starting(t, &k, s)
	}
	t.succeeded()
	st := k.Status.with(Ready)
	st.ObservedGeneration = k.Metadata.Generation
	return outcome{status: st}
}

// starting waits for a connector's first attempt. If that takes long, it replaces the outdated reason for Pending.
func (r *NodeReconciler) starting(t *task, c *Connector, s *State) outcome {
	out := outcome{wait: r.o.Poll}
	if t.since = cmp.Or(t.since, r.now); c.Status.Phase == Pending && r.now-t.since >= r.o.Poll {
		out.status = c.Status.with(Pending, Condition{CondAttachment, "Starting", clip(fmt.Sprintf(
			"%s has started it; its first attempt is still under way", placedOn(s.nodes.get(c.Status.Placement[0].Number))),
			messageMax)})
	}
	return out
}

// placedOn names a connector's node, which may be nil, in a message.
func placedOn(n *Node) string {
	if n != nil {
		return fmt.Sprintf("node %q", n.Metadata.Name)
	}
	return "this node"
}

func (r *NodeReconciler) stopped(c *Connector) *Command {
	return &Command{Remove: &Remove{KindConnector, c.Metadata.UID, c.Status.Placement[0].Replica}}
}

// unattached returns why a connector cannot attach to its queue or exchange, or nil.
func (s *State) unattached(c *Connector) *Condition {
	if why := s.denial(c.object()); why != "" {
		return &Condition{CondAttachment, "NotAllowed", clip(why, messageMax)}
	}
	switch q := s.find(KindQueue, c.Spec.Queue).unlessPool().queue; {
	case c.Spec.Exchange != "" && s.exchanges.byName[c.Spec.Exchange] == nil:
		return &Condition{CondAttachment, "ExchangeNotFound", clip(fmt.Sprintf(
			"there is no exchange %q; it attaches when there is", c.Spec.Exchange), messageMax)}
	case c.Spec.Exchange != "":
	case q == nil:
		return &Condition{CondAttachment, "QueueNotFound", clip(fmt.Sprintf("there is no queue %q; it attaches when there is",
			c.Spec.Queue), messageMax)}
	case q.Metadata.DeletionTimestamp != 0:
		return &Condition{CondAttachment, "QueueDeleting", clip(fmt.Sprintf("queue %q is being deleted", c.Spec.Queue),
			messageMax)}
	}
	return nil
}
