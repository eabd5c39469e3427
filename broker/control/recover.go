package control

import (
	"fmt"
	"maps"
	"slices"

	"weida/internal/varint"
)

// A recovery continues a queue from one replica after its majority is lost. Only an operator starts one.
//
//	Recover or a Refounding ─▶ Recovering: the node takes the log over ─▶ Reached ─▶ an ordinary owner
//
// The owner has a new replica id, so no earlier member can address it or the replicas that are added later.

// Recovering is the step in which a queue's owner takes over the log of the replica that its node had.
const Recovering Step = "recovering"

// LostInRecovery is the reason for giving up the other replicas of a recovered queue.
const LostInRecovery = "Recovered"

// RecoveryGap is how many terms, and entries of the control log, a recovery skips. The lost members may have used the
// numbers that follow the survivor's, and those must not get a second meaning.
const RecoveryGap = 1 << 20

// numberRecover is the number of Recover on disk. It needs OperationsVersion.
const numberRecover = 32

// Recover gives up all replicas of a queue but one.
type Recover struct {
	UID   uint64
	Epoch uint64 // of the placement that the decision is based on; it must still be current
	// Number is the node that continues the queue. Replica is its replica, or 0 if the queue starts again empty.
	Number, Replica uint64
}

func (c *Recover) append(b []byte) []byte {
	return varint.Append(append(b, numberRecover), c.UID, c.Epoch, c.Number, c.Replica)
}

func (t *placementTable) recover(c *Recover, o object, nodes *nodeTable, h *history) Result {
	if o.queue == nil {
		return Result{Err: gone(KindQueue, c.UID)}
	}
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{
			Reason: r, Kind: KindQueue, Name: o.meta.Name, Now: o.meta.ResourceVersion, Message: fmt.Sprintf(format, args...),
		})
	}
	n := nodes.get(c.Number)
	kept := func(r Replica) bool { return r.Replica == c.Replica && r.Number == c.Number && nodes.usable(&r) }
	switch {
	case o.meta.DeletionTimestamp != 0:
		return refuse(Removing, "it is being deleted")
	case c.Epoch != o.status.Epoch:
		return refuse(Conflict, "its placement is at epoch %d, and the decision was made on %d", o.status.Epoch, c.Epoch)
	case n == nil || n.Status.Disk == "":
		return refuse(Invalid, "node %d is not registered", c.Number)
	case c.Replica != 0 && !slices.ContainsFunc(o.status.Placement, kept):
		return refuse(Conflict, "node %d has no usable replica %d", c.Number, c.Replica)
	}
	others := slices.DeleteFunc(slices.Clone(o.status.Placement), kept)
	for i := range others {
		others[i].Lost = LostInRecovery // its files are set aside, not deleted
	}
	t.retire(KindQueue, c.UID, others, nodes)
	t.beginRecovery(o, n, c.Replica != 0, h)
	return o.result(true, nil)
}

// beginRecovery makes a node the owner of a queue. hasLog is false if the node creates an empty log.
func (t *placementTable) beginRecovery(o object, n *Node, hasLog bool, h *history) {
	t.setRows(o, []Replica{{
		Replica: h.index * ReplicasPerEntry, Number: n.Number(), Node: n.Spec.Fingerprint, Disk: n.Status.Disk,
		Owner: true, Lead: true, Made: hasLog,
	}})
	st := o.status
	st.Step, st.Founders = Recovering, nil
	st.Epoch++
	// The report that the queue was ready may be lost, and a queue that was never ready counts as empty.
	st.ObservedGeneration = max(st.ObservedGeneration, 1)
	h.bumpVersion(o)
}

// Refounding describes a cluster that continues with some of its nodes.
type Refounding struct {
	Version uint64            // of the new registry; above every entry of the old control log
	Leader  uint64            // the number of the node that becomes the only member of the control group
	Disks   map[uint64]string // the new disk id of each node that stays, by number
	Keep    map[uint64]uint64 // by uid, the node whose log continues a queue; other queues start again empty
}

// Apply rewrites a registry. The result is the first snapshot of the new control log.
func (f *Refounding) Apply(s *State) {
	s.noteLostEntries(f.Version)
	s.version, s.clusterVersion = f.Version, max(s.clusterVersion, OperationsVersion)
	s.history.index = f.Version
	s.placements.retired = retiredSet{} // the survivors set aside every log that is not kept
	leader := s.nodes.get(f.Leader)
	for _, n := range s.nodes.sorted() {
		disk, stays := f.Disks[n.Number()]
		if !stays {
			s.drop(n.object())
			continue
		}
		state := NodeMember
		if n.Status.State == NodeDraining && n != leader {
			state = NodeDraining
		}
		n.Metadata.DeletionTimestamp, n.Metadata.DrainUntil = 0, 0
		n.Status = NodeStatus{State: state, Voter: n == leader, Disk: disk}
		s.history.bumpVersion(n.object())
	}
	s.cluster.set([]Replica{{
		Replica: s.version * ReplicasPerEntry, Number: f.Leader, Node: leader.Spec.Fingerprint, Disk: leader.Status.Disk,
		Made: true,
	}}, Steady)
	s.nodes.syncStatus(&s.cluster, &s.history)
	for _, q := range slices.Clone(s.ordered) {
		switch number, kept := f.Keep[q.Metadata.UID]; {
		case !q.HasGroup(): // it is recovered with its pool
		case kept:
			s.placements.beginRecovery(q.object(), s.nodes.get(number), true, &s.history)
		case q.Metadata.DeletionTimestamp != 0:
			s.drop(q.object())
		default:
			s.placements.beginRecovery(q.object(), leader, false, &s.history)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.connectors)) {
		o := s.connectors[name].object()
		rows := slices.DeleteFunc(slices.Clone(o.status.Placement), func(r Replica) bool { return f.Disks[r.Number] == "" })
		for i := range rows {
			rows[i].Disk = f.Disks[rows[i].Number]
		}
		s.placements.setRows(o, rows)
		o.status.Epoch++
		s.history.bumpVersion(o)
	}
	s.endEntry()
}

// HasMajority reports whether the replicas for which alive is true can elect a leader, both before and after the step.
func HasMajority(step Step, rows []Replica, alive func(*Replica) bool) bool {
	for _, list := range [][]Replica{rows, Members(step, rows)} {
		voters, here := 0, 0
		for i := range list {
			if r := &list[i]; !r.Learner {
				voters++
				here += rank(alive(r))
			}
		}
		if here <= voters/2 {
			return false
		}
	}
	return true
}
