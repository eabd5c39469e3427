package control

import (
	"fmt"
	"maps"
	"slices"

	"weida/broker/control/feature"
)

// Step is the stage of a placement change. Each step is recorded in the control log, so a new leader resumes it.
//
//	step       holds during the step                   work                                 entry that ends it
//	steady     the group's members are the placement   only leadership transfers            Place
//	adding     a former owner is a group of one        new replicas catch up as learners    Reached: they caught up
//	switching  the future voters can serve             one joint consensus change to Next   Reached: it is committed
//
// Switching returns to adding if a learner that was to become a voter is lost (Stuck).
//
// After switching, the replicas marked Leaves are retired, and only then destroyed. A group that is down to one
// replica gets an owner again. No step ends with two voters.
type Step string

// The steps.
const (
	Steady    Step = ""
	Adding    Step = "adding"
	Switching Step = "switching"
)

// Next is what becomes of a replica in the change that is under way.
type Next string

// What becomes of a replica.
const (
	Stays  Next = ""
	Rises  Next = "voter"   // a learner becomes a voter
	Sinks  Next = "learner" // a voter becomes a learner; of the control group only
	Leaves Next = "gone"
)

// Replica is one copy of a queue or of the control log, on one disk of one node. A connector has one too, which says
// where it runs.
type Replica struct {
	// Replica is the Raft id: ReplicasPerEntry times the index of the entry that placed it, plus its position among that
	// entry's new replicas. For a replica placed with its queue, that index is the queue's uid. Ids are never reused, so a
	// node that returns with another disk gets a new replica. 0 marks a record from before replicas had ids.
	Replica uint64 `json:"replica,omitempty"`
	Number  uint64 `json:"number,omitempty"` // the node's
	Node    string `json:"node"`             // its fingerprint
	Disk    string `json:"disk"`             // id of the data directory's disk
	Owner   bool   `json:"owner"`            // of a queue with one replica: there is no group
	Learner bool   `json:"learner,omitempty"`
	// Lead marks the designated leader: leadership is transferred to it whenever possible.
	Lead bool `json:"lead,omitempty"`
	// Made says that it was seen to hold the group's log. If its files are missing after that, it is lost and is not
	// recreated.
	Made bool `json:"made,omitempty"`
	Next Next `json:"next,omitempty"`
	// Reason says why it leaves, unless that follows from the queue's spec or from a drain.
	Reason MoveReason `json:"reason,omitempty"`
	// Lost is the reason why it can never be opened again, or "".
	Lost string `json:"lost,omitempty"`
}

// Founder is one of the first members of a group.
type Founder struct {
	Replica uint64 `json:"replica"`
	Number  uint64 `json:"number"`
}

// ReplicasPerEntry is the number of replica ids that one log entry can assign.
const ReplicasPerEntry = 8

// Spot is one node of a placement decision.
type Spot struct {
	Number  uint64
	Learner bool // of the control group only
	Lead    bool // of queues
}

// Place is the control leader's decision on where a resource or the control group should be. Existing replicas leave
// only after the new ones have taken over.
type Place struct {
	Kind Kind   // Queue, Connector or Cluster
	UID  uint64 // 0 of Cluster
	// Generation is the spec's generation that the decision is based on; it must still be current. 0 for Cluster.
	Generation uint64
	// Epoch is the placement's epoch that the decision is based on; it must still be current.
	Epoch uint64
	Want  []Spot
	// Anew discards the existing replicas and places the queue from scratch. It is refused unless the queue was never
	// ready, and so holds no messages.
	Anew bool
	// Reason is recorded with the voters that leave by this decision. It needs cluster version 8.
	Reason MoveReason
}

// Reached reports that the step of this epoch is complete.
type Reached struct {
	Kind  Kind
	UID   uint64
	Epoch uint64
}

// Stuck reports that the switching of this epoch cannot complete: a learner that was to become a voter is lost and has
// left the group's configuration. Another replica will replace it. For the control group, see also promotion.go.
type Stuck struct {
	Kind  Kind
	UID   uint64
	Epoch uint64
}

// Gone says that the data of one replica is destroyed, or that a connector is stopped on a node that it leaves.
type Gone struct {
	Kind    Kind
	UID     uint64
	Replica uint64
}

// Lost reports that a replica can never be opened again and must be replaced. It is refused if the remaining voters are
// no majority, because nothing could then replace it and its files may be the only copy.
type Lost struct {
	Kind    Kind   // Queue or Cluster; "" is the older form for a queue, which skips the majority check
	UID     uint64 // 0 of Cluster
	Replica uint64
	Reason  string
}

// Members returns the configuration that a group should have in the given step.
func Members(step Step, rows []Replica) []Replica {
	if step != Switching {
		return slices.Clone(rows)
	}
	var list []Replica
	for _, r := range rows {
		if r.Next != Leaves {
			r.Learner = (r.Learner || r.Next == Sinks) && r.Next != Rises
			list = append(list, r)
		}
	}
	return list
}

// stepOf returns the first step of a new placement. It is never Switching, because the group's leader must first report
// that the new voters are ready.
func stepOf(rows []Replica) Step {
	for _, r := range rows {
		if r.Learner && !r.Made || r.Next != Stays {
			return Adding
		}
	}
	return Steady
}

// placementTable is the part of the registry that changes where queues and connectors are. The placement itself is in
// the status of each resource. The zero value is empty.
type placementTable struct {
	policy        PlacementPolicy
	chosenLeaders map[uint64]uint64 // node numbers, by the uid of a queue; see chosenleader.go
	retired       retiredSet
	loads         loadTable // derived, and not in snapshots
}

// place applies a Place to a queue or a connector. onJoining allows a replica on a node that has not registered.
func (t *placementTable) place(c *Place, o object, nodes *nodeTable, h *history, onJoining bool) Result {
	if o.meta == nil || o.node != nil {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	if err := nodes.admitPlace(c, o, onJoining); err != nil {
		return o.result(false, err)
	}
	if o.connector != nil {
		t.moveConnector(c, o, nodes, h)
		return o.result(true, nil)
	}
	changed := t.placeQueue(c, o, nodes, h)
	if t.noteChosenLeader(c) && !changed {
		o.status.Epoch++ // a transfer that the balance has proposed meanwhile is refused
		h.bumpVersion(o)
		changed = true
	}
	return o.result(changed, nil)
}

// placeQueue applies a placement decision to a queue and reports whether anything changed.
func (t *placementTable) placeQueue(c *Place, o object, nodes *nodeTable, h *history) bool {
	st := o.status
	was := nodes.basePlacement(st)
	if c.Anew {
		was = nil
	}
	rows, away := nodes.relocate(was, c.Want, h.index)
	for i := range rows {
		if r := &rows[i]; r.Next == Leaves && r.Reason == "" {
			r.Reason = c.Reason
		}
	}
	if was == nil {
		away = st.Placement // the queue is empty, so all its replicas are discarded
	}
	first := len(was) == 0
	owner := len(was) == 1 && was[0].Owner
	step := stepOf(rows)
	switch {
	case first && len(rows) == 1:
		rows[0].Owner = true
	case first:
		st.Founders = founders(rows)
	case owner && step != Steady:
		rows[0].Owner = false // a group of one, which begins where the owner's log ends
		if !rows[0].Made {
			st.Founders = founders(rows[:1]) // or from an empty log, if the owner never opened it
		}
	case !owner && len(rows) == 1 && step == Steady:
		step = Switching // learners must leave the configuration before the queue gets an owner again
	}
	if step == st.Step && slices.Equal(rows, st.Placement) {
		return false
	}
	t.setRows(o, rows)
	st.Step = step
	st.Epoch++
	t.retire(KindQueue, o.meta.UID, away, nodes)
	h.bumpVersion(o)
	return true
}

// Prepare sets the placement of a queue that the mutation creates, which saves a separate Place entry. The control
// leader calls it before it proposes. coming lists the placements of mutations that are proposed but not yet applied.
// For other mutations it only clears m.Want.
func (s *State) Prepare(m *Mutation, reachable func(number uint64) bool, coming [][]Spot) {
	m.Want = nil
	if m.Kind != KindQueue || m.Queue == nil || s.queues[m.Name] != nil || m.Validate() != nil {
		return
	}
	filled, _, _ := s.withDefaults(m) // it refuses no new queue
	if filled.Queue.Pool != "" {
		return
	}
	p := s.planner(reachable)
	p.loads = maps.Clone(p.loads)
	for _, w := range slices.Concat(coming...) {
		p.loads.add(w.Number, false, w.Lead, 1)
	}
	m.Want, _ = p.wanted(&Queue{Spec: filled.Queue.WithDefaults()})
}

func founders(rows []Replica) []Founder {
	list := make([]Founder, len(rows))
	for i, r := range rows {
		list[i] = Founder{r.Replica, r.Number}
	}
	return list
}

// admitPlace checks a Place against the current resource, and returns why it is refused or nil.
func (t *nodeTable) admitPlace(c *Place, o object, onJoining bool) *Error {
	refuse := func(r Reason, format string, args ...any) *Error {
		return &Error{
			Reason: r, Kind: c.Kind, Name: o.meta.Name, Message: fmt.Sprintf(format, args...), Now: o.meta.ResourceVersion,
		}
	}
	st := o.status
	switch {
	case o.meta.DeletionTimestamp != 0:
		return refuse(Removing, "it is being deleted and stays where it is")
	case c.Epoch != st.Epoch:
		return refuse(Conflict, "its placement is at epoch %d, and the decision was made on %d", st.Epoch, c.Epoch)
	case c.Generation != o.meta.Generation:
		return refuse(Conflict, "the current generation is %d, and the decision was made on %d", o.meta.Generation,
			c.Generation)
	case c.Anew && (o.queue == nil || st.ObservedGeneration > 0):
		return refuse(Conflict, "it has been ready and may hold messages, so its replicas cannot be discarded")
	case st.Step == Switching && t.basePlacement(st) != nil && !c.Anew:
		return refuse(Conflict, "its replicas are being switched; the next decision comes when that is done")
	case st.Step == Recovering:
		return refuse(Conflict, "it is being recovered; the next decision comes when that is done")
	case o.queue != nil && t.dataLoss(st) != nil:
		return refuse(Conflict, "%s", t.dataLoss(st).Message)
	}
	if why := t.spotsFlaw(c.Kind, c.Want, o.status.Placement, onJoining && o.queue != nil); why != "" {
		return refuse(Invalid, "%s", why)
	}
	return nil
}

// reached ends a queue's step.
func (t *placementTable) reached(c *Reached, o object, nodes *nodeTable, h *history) Result {
	if o.queue == nil {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	st := o.status
	if c.Epoch != st.Epoch || st.Step == Steady {
		return o.result(false, &Error{
			Reason: Conflict, Kind: c.Kind, Name: o.meta.Name, Now: o.meta.ResourceVersion,
			Message: fmt.Sprintf("its placement is at epoch %d and step %q, but the completed step is of epoch %d", st.Epoch,
				st.Step, c.Epoch),
		})
	}
	rows, away, step := stepped(st.Step, st.Placement)
	if step == Steady && len(rows) == 1 {
		rows[0].Owner = true
		st.Founders = nil
	}
	t.setRows(o, rows)
	st.Step = step
	st.Epoch++
	t.retire(KindQueue, c.UID, away, nodes)
	h.bumpVersion(o)
	return o.result(true, nil)
}

// stepped returns the placement after a step, the replicas to retire, and the next step.
func stepped(step Step, rows []Replica) (to, away []Replica, next Step) {
	to = slices.Clone(rows)
	if step == Adding {
		for i := range to {
			if to[i].Next == Rises {
				to[i].Made = true
			}
			if to[i].Next != Stays {
				next = Switching
			}
		}
		return to, nil, next
	}
	to = to[:0]
	for _, r := range rows {
		if r.Next == Leaves {
			away = append(away, r)
			continue
		}
		r.Learner = (r.Learner || r.Next == Sinks) && r.Next != Rises
		r.Next, r.Made = Stays, r.Made || step == Recovering
		to = append(to, r)
	}
	return to, away, Steady
}

// stuck returns a placement from Switching to Adding.
func (s *State) stuck(c *Stuck) Result {
	o := s.findUID(c.Kind, c.UID)
	step, epoch, rows := &s.cluster.Step, &s.cluster.Epoch, s.cluster.Replicas
	if o.queue != nil {
		step, epoch, rows = &o.status.Step, &o.status.Epoch, o.status.Placement
	} else if c.Kind != KindCluster {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	lost := slices.ContainsFunc(rows, func(r Replica) bool { return s.nodes.unpromotable(&r) })
	abandoned := c.Kind == KindCluster && s.ClusterVersion() >= feature.AbandonedPromotions
	if c.Epoch != *epoch || *step != Switching || !lost && !abandoned {
		err := &Error{Reason: Conflict, Kind: c.Kind, Message: fmt.Sprintf(
			"its placement is at epoch %d and step %q, and is not stuck", *epoch, *step)}
		if o.meta == nil {
			return Result{Err: err}
		}
		err.Name, err.Now = o.meta.Name, o.meta.ResourceVersion
		return o.result(false, err)
	}
	*step = Adding
	*epoch++
	if o.meta == nil {
		return Result{Changed: true}
	}
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// moveConnector assigns a connector to a node. It starts there after the previous node has stopped it.
func (t *placementTable) moveConnector(c *Place, o object, nodes *nodeTable, h *history) {
	old := o.status.Placement
	rows, _ := nodes.relocate(nil, c.Want, h.index)
	if len(old) > 0 && old[0].Number == rows[0].Number && nodes.usable(&old[0]) {
		rows = old
	} else {
		t.retire(KindConnector, c.UID, old, nodes)
	}
	t.setRows(o, rows)
	o.status.Epoch++
	h.bumpVersion(o)
}

// gone removes a replica whose data is destroyed. The queue's record is deleted with its last replica.
func (s *State) gone(c *Gone) Result {
	if s.placements.retired.remove(c) {
		return s.findUID(c.Kind, c.UID).result(true, nil)
	}
	o := s.findUID(c.Kind, c.UID)
	if o.queue == nil {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	at := slices.IndexFunc(o.status.Placement, func(r Replica) bool { return r.Replica == c.Replica })
	if at < 0 || !o.status.Destroying {
		return o.result(false, &Error{
			Reason: Conflict, Kind: c.Kind, Name: o.meta.Name, Now: o.meta.ResourceVersion,
			Message: fmt.Sprintf("replica %d was not marked for destruction", c.Replica),
		})
	}
	if len(o.status.Placement) == 1 {
		return s.drop(o)
	}
	s.placements.setRows(o, slices.Delete(slices.Clone(o.status.Placement), at, at+1))
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// markMade marks replicas as Made. It returns a copy if anything changes.
func markMade(rows []Replica, made []uint64) []Replica {
	for i := range rows {
		if !rows[i].Made && slices.Contains(made, rows[i].Replica) {
			rows = slices.Clone(rows)
			for j := range rows {
				rows[j].Made = rows[j].Made || slices.Contains(made, rows[j].Replica)
			}
			return rows
		}
	}
	return rows
}

// setRows sets the placement of a resource and updates the nodes' loads.
func (t *placementTable) setRows(o object, rows []Replica) {
	t.loads.count(o, -1)
	o.status.Placement = cloneList(rows)
	t.loads.count(o, 1)
}

// lost marks a damaged or missing replica as lost. Its node then sets the files aside, and a replica with a new id
// replaces it.
func (t *placementTable) lost(c *Lost, o object, nodes *nodeTable, h *history) Result {
	if o.meta == nil || c.Kind != "" && c.Kind != KindQueue {
		return Result{Err: gone(KindQueue, c.UID)}
	}
	rows, why := nodes.withoutLost(c, o.status.Step, o.status.Placement)
	if why != nil {
		why.Kind, why.Name, why.Now = KindQueue, o.meta.Name, o.meta.ResourceVersion
	}
	if rows == nil {
		return o.result(false, why)
	}
	t.setRows(o, rows)
	h.bumpVersion(o)
	return o.result(true, nil)
}
