package main

import (
	"errors"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/broker/control/placement"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/raftstore"
	"weida/wal"
)

// controller steps the real reconciler of one incarnation of a node, and is its control.Runtime.
type controller struct {
	n          *node
	state      *control.State
	reconciler *control.Reconciler
	leads      bool            // the node believes that it leads the control group
	stepAt     micros          // of the next step; 0 if none is scheduled
	unopened   map[uint64]bool // the queues that wait for their turn after the start
}

// newController restores the node's copy of the registry.
func newController(n *node) *controller {
	c := &controller{n: n, state: control.NewState()}
	for i, command := range n.registry.log[:n.controlApplied] {
		c.state.Apply(controlIndex(i), command)
	}
	var usage func() *placement.Usage
	if n.o.growsTo > 0 {
		usage = func() *placement.Usage { return n.survey().Usage() }
	}
	c.reconciler = control.NewReconciler(c, control.Options{ // short times, so that a run sees several changes finish
		Node: n.key(), Name: n.String(), Disk: "disk-" + n.String(), Incarnation: n.incarnation, Founded: true,
		Poll: 200, BackoffMax: 2000, Patience: 3000, Postponed: c.postponed, Usage: usage, Pools: c,
		AgreedTime: func() (int64, int) { return 0, 0 }, // the time of a request may be from a wrong clock
	})
	c.reconciler.Load(c.state)
	return c
}

// openSlowly makes the node behave like one with many logs. For a while it opens only those that are asked for. In
// the second half of that time the others are dormant, so the node no longer announces that it opens them.
func (c *controller) openSlowly() {
	c.unopened = map[uint64]bool{}
	for _, k := range c.state.AllQueues() {
		if k.Spec.Delays {
			continue
		}
		c.unopened[k.Metadata.UID] = true
	}
	closed := c.n.between(millisecond, second)
	c.n.schedule(closed/2, c.n.host.BeginOpening(nil))
	c.n.schedule(closed, func() {
		for _, uid := range sortedKeys(c.unopened) {
			c.reconciler.Wake(uid) // wakeAll leaves out a queue without an open replica
		}
		c.unopened = nil
		c.wakeAll()
	})
}

// wanted is raftstore.HostOptions.Wanted.
func (c *controller) wanted(uid uint64) bool {
	unopened := c.unopened[uid]
	if unopened {
		delete(c.unopened, uid)
		c.wakeQueue(uid)
	}
	return c.n.closer.ask(uid, openedByPeer) || unopened
}

// postponed is control.Options.Postponed.
func (c *controller) postponed(uid uint64, wanted bool) bool {
	if wanted {
		delete(c.unopened, uid)
		c.n.closer.ask(uid, openedByRecord)
	}
	return c.unopened[uid] || c.n.closer.dormant(uid) != nil
}

// catchUp applies the first end entries of the control log.
func (c *controller) catchUp(end int, leads bool) {
	for n := c.n; n.controlApplied < end; n.controlApplied++ {
		command := n.registry.log[n.controlApplied]
		c.reconciler.Applied(command, c.state.Apply(controlIndex(n.controlApplied), command))
	}
	if c.leads = leads; leads {
		c.reconciler.Lead(c.state)
	} else {
		c.reconciler.Follow()
	}
	c.wake()
}

func (c *controller) wake() { c.stepIn(c.n.between(20, millisecond)) }

func (c *controller) wakeQueue(uid uint64) {
	c.reconciler.Wake(uid)
	c.wake()
}

func (c *controller) wakeAll() {
	c.reconciler.WakeAll()
	c.wake()
}

// stepIn schedules a step, unless an earlier one is scheduled.
func (c *controller) stepIn(d micros) {
	at := c.n.now + d
	if c.stepAt != 0 && c.stepAt <= at {
		return
	}
	c.stepAt = at
	c.n.schedule(d, func() {
		if c.stepAt != at || c.n.stopping {
			return
		}
		c.stepAt = 0
		wait := c.reconciler.Step(c.n.unixMilli(), c.state)
		if c.n.died() {
			return
		}
		if c.n.wake(); wait != control.Idle {
			c.stepIn(micros(wait)*millisecond + 100)
		}
	})
}

func (c *controller) replica(k control.Queue) *replica {
	return c.n.replicas[raftstore.GroupID(k.Metadata.UID)]
}

// Ensure implements control.NodeRuntime.
func (c *controller) Ensure(k control.Queue) (bool, error) {
	if k.Spec.Pool != "" {
		return c.ensureMember(k)
	}
	row := k.Status.Placement[slices.IndexFunc(k.Status.Placement, func(p control.Replica) bool {
		return p.Number == uint64(c.n.id) && (p.Lost == "" || k.Status.Destroying)
	})]
	if err := c.n.rollbacks.trouble(c.n, row.Replica); err != nil {
		return false, err
	}
	r := c.replica(k)
	if r == nil || r.queue.Owned() != row.Owner || r.queue.Replica() != row.Replica {
		c.n.closeReplica(r)
		r = newReplica(c.n, k, row)
		if err := c.n.closer.reopen(r); err != nil {
			return false, c.failed(fmt.Sprintf("withdraw the tail of g%d", k.Metadata.UID), err)
		}
		if err := r.open(k, row); err != nil {
			if errors.Is(err, fsync.ErrPoisoned) {
				c.n.check.flushFailed(c.n, r.id)
			}
			return false, c.failed(fmt.Sprintf("open g%d", k.Metadata.UID), err)
		}
	}
	return c.adopt(r, k)
}

// adopt brings an open replica in line with its record.
func (c *controller) adopt(r *replica, k control.Queue) (bool, error) {
	deleting := k.Metadata.DeletionTimestamp != 0
	if deleting || k.Spec.IsExclusive() && k.Spec.Lifetime.Exclusive.Incarnation < c.n.incarnation {
		r.queue.StopAdmission()
	}
	if configure, adopted := r.queue.SetSpec(c.n.o.bug.spec(k.Spec), deleting); !adopted {
		if configure.Kind == queue.SetPolicy {
			return false, c.setPolicy(r, configure, k.Spec.Delivery)
		}
		return false, r.configure(configure)
	}
	if !deleting && k.Status.ObservedGeneration > 0 {
		r.queue.SetReady()
	}
	return true, nil
}

// setPolicy logs a policy. Like the real node, it first makes sure that its copy of the registry is current.
func (c *controller) setPolicy(r *replica, command queue.Command, p control.DeliveryPolicy) error {
	n := c.n
	if !n.registry.reaches(n) || n.controlApplied < len(n.registry.log) {
		return errors.New("the control group has not confirmed the spec")
	}
	n.check.ledger(r.id).policies[*command.Policy] = p
	return r.configure(command)
}

// failed returns err, and fails the run unless an injected fault explains it.
func (c *controller) failed(what string, err error) error {
	c.n.note("%v cannot %s: %v", c.n, what, err)
	c.n.countDiskFull(err, "disk full, start")
	if !c.n.fs.Dead() && !injected(err) && !errors.Is(err, fsync.ErrPoisoned) {
		c.n.fail("%v cannot %s: %v", c.n, what, err)
	}
	return err
}

// injected reports whether err is the direct result of a fault.
func injected(err error) bool {
	return errors.Is(err, fsync.ErrDiskFull) || errors.Is(err, faultfs.ErrDied) || errors.Is(err, errInjected)
}

// Group implements control.NodeRuntime.
func (c *controller) Group(k control.Queue) (control.Group, error) {
	q := c.replica(k).queue
	if err := c.n.rollbacks.trouble(c.n, q.Replica()); err != nil {
		return control.Group{}, err
	}
	g := engine.GroupOf(q.Group().Status())
	spec := c.n.o.bug.spec(k.Spec)
	g.Serves = g.Serves && q.Leadership().Local != nil && q.Policy() == engine.PolicyOf(&spec)
	if errors.Is(q.Err(), raftstore.ErrDiverged) && slices.ContainsFunc(k.Status.Placement, func(p control.Replica) bool {
		return p.Replica == q.Replica() && p.Learner
	}) {
		return control.Group{}, &control.Trouble{Reason: "Diverged", Lost: true, Message: q.Err().Error()}
	}
	return g, q.Err()
}

// Reconfigure implements control.NodeRuntime.
func (c *controller) Reconfigure(k control.Queue, members []control.Replica) error {
	err := c.replica(k).queue.Group().Reconfigure(raftstore.Change{Members: engine.Members(members)})
	c.n.note("%v g%d proposes the members %v: %v", c.n, k.Metadata.UID, engine.Members(members), err)
	if err == nil {
		c.n.check.reconfigured(c.replica(k), engine.Members(members))
	}
	if errors.Is(err, raftstore.ErrChangePending) {
		return nil
	}
	return err
}

// Transfer implements control.NodeRuntime.
func (c *controller) Transfer(k control.Queue, to control.Replica) error {
	if c.n.keepLeaders {
		return nil
	}
	return c.replica(k).queue.Group().Reconfigure(raftstore.Change{TransferTo: raftstore.ReplicaID(to.Replica)})
}

// StopAdmission implements control.NodeRuntime.
func (c *controller) StopAdmission(k control.Queue) (bool, error) {
	if r := c.replica(k); r != nil {
		r.queue.StartDrain()
	}
	return true, nil
}

// Drained implements control.NodeRuntime.
func (c *controller) Drained(k control.Queue) (control.Drain, error) {
	return c.replica(k).queue.Drained(), nil
}

// Disconnect implements control.NodeRuntime.
func (c *controller) Disconnect(k control.Queue) (ended bool, d control.Drain, _ error) {
	r := c.replica(k)
	if r == nil {
		return true, d, nil
	}
	c.n.check.drainEnds(r)
	ended, d = r.queue.Disconnect()
	return ended, d, nil
}

// Destroy implements control.NodeRuntime.
func (c *controller) Destroy(uid uint64, row control.Replica) (bool, error) {
	n, id := c.n, raftstore.GroupID(uid)
	if row.Lost != "" {
		err := c.setAside(id, row)
		return err == nil, err
	}
	n.closeReplica(n.replicas[id])
	n.oracle.removing(n, id)
	if err := n.store.RemoveLog(id); err != nil {
		return false, c.failed(fmt.Sprintf("remove g%d", id), err)
	}
	n.note("%v g%d r%d removed", n, id, row.Replica)
	n.forgetLog(id)
	return true, nil
}

// Propose implements control.NodeRuntime.
func (c *controller) Propose(command control.Command) error {
	c.n.registry.propose(c.n, command)
	return nil
}

// Reachable implements control.LeaderRuntime.
func (c *controller) Reachable(number uint64) bool {
	return c.n.id == raftstore.NodeID(number) || c.n.peers[raftstore.NodeID(number)]
}

// Sound implements control.LeaderRuntime.
func (c *controller) Sound(number uint64) bool { return c.n.host.DiskOf(raftstore.NodeID(number)) == 0 }

// ControlGroup implements control.LeaderRuntime.
func (c *controller) ControlGroup() (control.Group, error) {
	if c.n.o.growsTo > 0 {
		return c.n.registry.groupAt(c.n), nil
	}
	return control.Group{Serves: c.leads, Members: c.n.registry.members}, nil
}

// SetAside implements control.NodeRuntime. Only a learner that is ahead of the log after a data loss is given up.
func (c *controller) SetAside(k control.Queue, row control.Replica) (bool, error) {
	return true, c.setAside(raftstore.GroupID(k.Metadata.UID), row)
}

func (c *controller) setAside(id raftstore.GroupID, row control.Replica) error {
	n, aside := c.n, wal.Aside{Group: id, Replica: row.Replica}
	if n.store.IsAside(aside) {
		return nil
	}
	n.closeReplica(n.replicas[id])
	n.oracle.removing(n, id)
	if err := n.store.SetAside(aside); err != nil {
		return c.failed(fmt.Sprintf("set g%d aside", id), err)
	}
	n.note("%v g%d r%d is set aside", n, id, row.Replica)
	n.stats.rule(replicaReplaced)
	n.forgetLog(id)
	return nil
}

// forgetLog notes that a node has no log of a group any more.
func (n *node) forgetLog(id raftstore.GroupID) {
	delete(n.logs, id)
	delete(n.closer.closed, uint64(id))
	n.check.recovered(n, id)
	delete(n.check.ledger(id).voters, n.id)
}

// ReconfigureControl implements control.LeaderRuntime.
func (c *controller) ReconfigureControl(members []control.Replica) error {
	return c.n.registry.reconfigure(c.n, members)
}
