package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/fsync/memfs"
	"weida/raftstore"
	"weida/segment"
)

// The cases of a rollback run.
const (
	diskPutBack     rule = "disk put back"
	logDiverged     rule = "diverged log is reported"
	replicaForgot   rule = "replica that lacks acknowledged entries is replaced"
	rollbackHealed  rule = "rollback without a divergence"
	stateChangeSeen rule = "changed state is reported"
)

var rollbackCases = []rule{diskPutBack, logDiverged, replicaForgot, rollbackHealed, stateChangeSeen}

func rollbackOptions(o *options) {
	o.rollbacks, o.moves, o.raiseAt = true, false, 0
	o.nodes = []int{3, 3, 3, 5}[o.seed%4]
}

// rollbackRun puts disks back, and checks the rules R1 to R3.
//
// A queue may get two histories, and the checker follows neither. It judges what is confirmed, delivered and reported.
// Afterwards an operator replaces the diverged replicas, and every replica leads once. In one seed of five, the state
// of one replica is then changed.
type rollbackRun struct {
	*cluster
	queue  *group
	faulty bool // random faults are injected
	// confirmations has the time at which a majority confirmed each message.
	confirmations map[*message]micros
	delivered     map[segment.Digest]bool
	putBackAt     micros           // of the last rollback
	halts         map[uint64]error // by replica: why it has halted for good
	diverged      bool             // a divergence was reported
	replacing     bool             // the operator replaces diverged replicas
	toChange      *replica         // gets an extra command with its next entry
}

// diskCopy is what a node had stored at one moment.
type diskCopy struct {
	n              *node
	disk           *memfs.FS
	logs           map[raftstore.GroupID]bool
	controlApplied int
}

func newRollbackRun(c *cluster) *rollbackRun {
	c.rollbacks = &rollbackRun{
		cluster: c, confirmations: map[*message]micros{}, delivered: map[segment.Digest]bool{}, halts: map[uint64]error{},
	}
	return c.rollbacks
}

func (b *rollbackRun) play() {
	replicas := pick(b.loop, []int{3, len(b.nodes)})
	b.queue = b.addQueue(pinned(control.QueueSpec{}, b.shuffled()[:replicas]...))
	b.start()
	b.keepLeaders = true
	b.startProducer(b.queue, "")
	b.startProducer(b.queue, "")
	if b.chance(2) {
		b.startConsumer(b.queue, "early")
	}
	b.faulty = b.chance(2)
	b.after(b.between(0, second), b.injectFault)
	for range 1 + b.rng.IntN(4)/3 {
		b.rollBack()
	}
	b.faulty = false
	b.pass(3 * second) // faults that have begun take effect
	b.endFaults()
	if !b.awaitHealthy() {
		return
	}
	if !b.diverged {
		b.stats.rule(rollbackHealed)
	}
	healthyAt, secret := b.now, !b.diverged
	if b.seed%5 == 0 {
		b.changeOneState()
	}
	b.leadEverywhere()
	b.startConsumer(b.queue, "late")
	b.heal()
	b.await("the end of the faults", b.unconverged)
	b.compareStates()
	b.checkLosses(healthyAt, secret)
}

func (b *rollbackRun) pass(d micros) { b.runUntil(b.now+d, nil) }

func (b *rollbackRun) injectFault() {
	if b.faulty {
		pick(b.loop, []func(*cluster){
			(*cluster).killSome, (*cluster).cutPower, (*cluster).pause, onNetwork((*network).partition),
			onNetwork((*network).isolateLeader), onNetwork((*network).lossy),
		})(b.cluster)
		b.after(b.between(300*millisecond, 2*second), b.injectFault)
	}
}

// endFaults is heal for a run whose producers go on.
func (b *rollbackRun) endFaults() {
	b.heal()
	b.calm, b.keepLeaders = false, true
}

// replicaNodes returns the nodes of the queue in a random order.
func (b *rollbackRun) replicaNodes() (list []*node) {
	for _, id := range b.shuffled() {
		if slices.Contains(b.registry.queue(b.queue).Spec.Placement.Nodes, nodeName(id)) {
			list = append(list, b.node(id))
		}
	}
	return list
}

// rollBack copies a disk and puts the copy back later. In three of four cases, a minority of the other replicas is down
// before the rollback and the rest of them after it, so that the restored replica is in both majorities.
func (b *rollbackRun) rollBack() {
	b.pass(b.between(0, second))
	nodes := b.replicaNodes()
	n, half := nodes[0], len(nodes)/2
	behind, ahead := nodes[1:1+half], nodes[1+half:]
	if b.chance(4) {
		behind, ahead = nil, nil
	}
	saved := diskCopy{n, n.disk.Clone(), maps.Clone(n.logs), n.controlApplied}
	b.pass(b.between(0, pick(b.loop, []micros{millisecond, 300 * millisecond})))
	for _, other := range behind {
		other.killed()
	}
	b.pass(b.between(100*millisecond, 3*second))
	if b.chance(4) { // another election leaves the restored replica several terms behind
		b.withDown(b.someUp(), (*node).killed)
		b.pass(b.between(0, 3*second))
	}
	away := b.between(500*millisecond, 4*second)
	for _, other := range ahead {
		if other.up && b.chance(3) {
			other.pauseUntil(b.now + away)
		} else {
			other.killed()
		}
	}
	b.putBack(saved)
	for _, other := range behind {
		other.boot()
	}
	b.pass(away)
	for _, other := range ahead {
		other.boot()
	}
}

func (b *rollbackRun) putBack(saved diskCopy) {
	n := saved.n
	n.killed()
	b.note("%v disk is put back", n)
	b.stats.rule(diskPutBack)
	n.disk, n.logs, n.controlApplied, b.putBackAt = saved.disk, saved.logs, saved.controlApplied, b.now
	n.disk.Kill()
	n.boot()
}

// halted notes a replica that will never serve again, and reports whether err says so.
func (b *rollbackRun) halted(r *replica, err error) bool {
	switch {
	case errors.Is(err, raftstore.ErrDiverged):
		b.diverged = true
		b.stats.rule(logDiverged)
	case errors.Is(err, raftstore.ErrForgot):
		b.stats.rule(replicaForgot)
	default:
		return false
	}
	b.halts[r.queue.Replica()] = err
	return true
}

// trouble returns what a node reports of a replica that has halted for good, or nil. A diverged one stays until the
// operator replaces it. b may be nil.
func (b *rollbackRun) trouble(n *node, replica uint64) error {
	if b == nil || b.halts[replica] == nil {
		return nil
	}
	err := b.halts[replica]
	lost := b.replacing || errors.Is(err, raftstore.ErrForgot)
	return &control.Trouble{Reason: "Halted", Lost: lost, Message: fmt.Sprintf("%v: %v", n, err)}
}

// awaitHealthy replaces the diverged replicas, and waits until all replicas have caught up. It returns false if the run
// ends here: no majority of sound replicas agrees, so an operator has to recover the queue.
func (b *rollbackRun) awaitHealthy() bool {
	b.idleUntil, b.replacing = b.now+2*convergeLimit, true
	for _, n := range b.nodes {
		n.controller.wakeAll()
	}
	began := b.now
	b.await("the rollback", func() string {
		if b.now > began+convergeLimit/2 && b.needsRecovery() {
			return ""
		}
		return b.unhealthy()
	})
	if b.idleUntil = 0; len(b.problems) > 0 || b.unhealthy() != "" {
		return false
	}
	b.compareStates()
	return true
}

// needsRecovery reports whether the queue has no leader, and a replica says why.
func (b *rollbackRun) needsRecovery() bool {
	reported := slices.ContainsFunc(b.registry.queue(b.queue).Status.Placement, func(row control.Replica) bool {
		r := b.node(raftstore.NodeID(row.Number)).replicas[b.queue.id]
		return b.halts[row.Replica] != nil || r != nil && r.queue.Group().Status().Replication.Conflict != nil
	})
	return reported && b.leader(b.queue) == nil
}

// unhealthy returns why `weida status` would not call the queue healthy, or "".
func (b *rollbackRun) unhealthy() string {
	leader, q := b.leader(b.queue), b.registry.queue(b.queue)
	if leader == nil || !b.registry.converged(b.queue) {
		return fmt.Sprintf("the queue has the leader %v and the status %+v", leader, q.Status)
	}
	for _, p := range leader.queue.Group().Status().Replication.Progress {
		r := b.node(p.Node).replicas[b.queue.id]
		if r == nil || r.queue.Err() != nil || r.queue.Group().Status().Replication.Conflict != nil ||
			r.marks.Applied != leader.marks.Written || p.Match != leader.marks.Written {
			return fmt.Sprintf("n%d has not caught up with %v at %+v: %+v", p.Node, leader, leader.marks, p)
		}
	}
	return ""
}

// compareStates checks R3 on replicas that have all caught up.
func (b *rollbackRun) compareStates() {
	var first []byte
	for _, n := range b.replicaNodes() {
		if len(b.problems) > 0 {
			return
		}
		n.replicas[b.queue.id].queue.Read(func(s *queue.State) {
			if first == nil {
				first = s.Snapshot()
			} else if !bytes.Equal(first, s.Snapshot()) {
				b.fail("R3 the state of %v differs from another replica's, and neither is reported", n)
			}
		})
	}
}

// changeOneState lets one replica apply a command that is not in the log, and waits until it is reported and replaced.
func (b *rollbackRun) changeOneState() {
	changed := b.replicaNodes()[0].replicas[b.queue.id]
	b.toChange = changed
	for deadline := b.now + convergeLimit; !errors.Is(changed.queue.Err(), raftstore.ErrDiverged); b.pass(second) {
		if b.now > deadline || len(b.problems) > 0 {
			b.fail("R3 the changed state of %v is not reported", changed)
			return
		}
		if r := changed.n.replicas[b.queue.id]; r != nil && r != changed { // a late fault has ended the process
			changed = r
			b.toChange = r
		}
	}
	b.stats.rule(stateChangeSeen)
	b.awaitHealthy()
}

// changeState returns the items that a replica applies for an entry. b may be nil.
func (b *rollbackRun) changeState(r *replica, items []raftstore.Item) []raftstore.Item {
	if b == nil || b.toChange != r {
		return items
	}
	b.toChange = nil
	extra := queue.Command{Kind: queue.Register, Producer: "not in the log"}
	return append(slices.Clone(items), raftstore.Item{Command: extra.Append(nil)})
}

// leadEverywhere lets each replica lead for a while.
func (b *rollbackRun) leadEverywhere() {
	for _, row := range b.registry.queue(b.queue).Status.Placement {
		b.pass(b.between(100*millisecond, 400*millisecond))
		if leader := b.leader(b.queue); leader != nil {
			// A transfer that is refused only leaves the leader in place.
			_ = leader.queue.Group().Reconfigure(raftstore.Change{TransferTo: raftstore.ReplicaID(row.Replica)})
			leader.n.wake()
		}
	}
	b.pass(300 * millisecond)
}

func (b *rollbackRun) confirmed(m *message, e wire.Evidence) {
	if e.Replicas > 0 {
		b.confirmations[m] = b.now
	}
}

// checkLosses checks R1 and R2 after the queue has been emptied. secret says that no divergence was reported.
func (b *rollbackRun) checkLosses(healthyAt micros, secret bool) {
	lost := slices.DeleteFunc(slices.Collect(maps.Keys(b.confirmations)), func(m *message) bool {
		return b.delivered[segment.DigestOf(m.storedBody())]
	})
	if len(lost) == 0 || len(b.problems) > 0 {
		return
	}
	last := slices.MaxFunc(lost, func(x, y *message) int { return int(b.confirmations[x] - b.confirmations[y]) })
	switch at := b.confirmations[last]; {
	case at > healthyAt:
		b.fail("R1 a message was confirmed at %v, when the queue was healthy again, and is lost", at)
	case at > b.putBackAt && secret:
		b.fail("R2 a message was confirmed at %v, after the rollback, and is lost without a report", at)
	}
}
