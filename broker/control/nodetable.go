package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/internal/lists"
	"weida/internal/varint"
)

// nodeTable holds the nodes. It also judges placements against them, because a replica is usable only while its node
// exists and has the same disk. The zero value is empty.
type nodeTable struct {
	byName   map[string]*Node
	byNumber map[uint64]*Node
}

func (t *nodeTable) put(n *Node) {
	insert(&t.byName, n.Metadata.Name, n)
	insert(&t.byNumber, n.Number(), n)
}

func (t *nodeTable) remove(n *Node) {
	delete(t.byName, n.Metadata.Name)
	delete(t.byNumber, n.Number())
}

func (t *nodeTable) len() int { return len(t.byName) }

// get returns the node with that number, or nil.
func (t *nodeTable) get(number uint64) *Node { return t.byNumber[number] }

// find returns the node with that name or fingerprint, or nil.
func (t *nodeTable) find(name string) *Node {
	if n := t.byName[name]; n != nil {
		return n
	}
	for _, n := range t.byName {
		if n.Spec.Fingerprint == name {
			return n
		}
	}
	return nil
}

// sorted returns the nodes in order of their numbers.
func (t *nodeTable) sorted() []*Node {
	return slices.SortedFunc(maps.Values(t.byName), func(a, b *Node) int { return cmp.Compare(a.Number(), b.Number()) })
}

func (t *nodeTable) names() string {
	names := lists.Map(t.sorted(), func(n *Node) string { return n.Metadata.Name })
	return strings.Join(names, ", ")
}

// removalFlaw returns why a node cannot be removed, or "".
func (t *nodeTable) removalFlaw(n *Node) string {
	stay := 0
	for _, o := range t.byName {
		if o != n && o.Counts() {
			stay++
		}
	}
	switch {
	case !n.Counts():
		return "" // it is joining, or already being removed
	case stay == 0:
		return "it is the only member, and a cluster needs at least one: to end the cluster, stop the node"
	case stay == 2:
		return "two members would be left, and two tolerate no failure: add another node with `weida node add` first, and " +
			"remove this one when the new one is a member"
	}
	return ""
}

// usable reports whether a replica can serve: it is not lost, and its node exists and still has its key and disk.
func (t *nodeTable) usable(r *Replica) bool {
	n := t.get(r.Number)
	return n != nil && n.Spec.Fingerprint == r.Node && n.Status.Disk == r.Disk && r.Lost == ""
}

// unpromotable reports whether a learner that should become a voter never will: it is not usable, or its node is being
// removed.
func (t *nodeTable) unpromotable(r *Replica) bool {
	n := t.get(r.Number)
	return r.Next == Rises && (!t.usable(r) || n.Metadata.DeletionTimestamp != 0)
}

// majorityLost reports whether the usable voters are fewer than a majority.
func (t *nodeTable) majorityLost(rows []Replica) bool {
	voters, here := 0, 0
	for i := range rows {
		if p := &rows[i]; !p.Learner {
			voters++
			here += 1 - rank(!t.usable(p))
		}
	}
	return here <= voters/2
}

// basePlacement returns the placement that the next decision starts from. It is nil if the queue has none, or if the
// queue was never ready, and so is empty, and has lost a majority of its voters.
func (t *nodeTable) basePlacement(st *Status) []Replica {
	if st.ObservedGeneration == 0 && t.majorityLost(st.Placement) {
		return nil
	}
	return st.Placement
}

// dataLoss returns the condition of a queue that cannot continue because its messages are on missing disks, or nil.
func (t *nodeTable) dataLoss(st *Status) *Condition {
	if len(st.Placement) == 0 || t.basePlacement(st) == nil || !t.majorityLost(st.Placement) {
		return nil
	}
	i := slices.IndexFunc(st.Placement, func(p Replica) bool { return !p.Learner && !t.usable(&p) })
	p := &st.Placement[i]
	node := p.Node
	if n := t.get(p.Number); n != nil {
		node = n.Metadata.Name
	}
	if len(st.Placement) == 1 {
		return &Condition{CondPlacement, "OwnerAbsent", fmt.Sprintf("its messages are on disk %q of node %q, which is "+
			"missing; nothing was created or changed; bring that disk back, run `weida quorum recover QUEUE` to start it "+
			"empty, or delete the queue", p.Disk, node)}
	}
	return &Condition{CondPlacement, "MajorityLost", fmt.Sprintf("most of its replicas are lost, including the one on "+
		"disk %q of node %q; nothing was created or changed; bring one of those disks back, "+
		"run `weida quorum recover QUEUE`, or delete the queue", p.Disk, node)}
}

// relocate returns the placement that results from a decision in the log entry at index. Learners that are no longer
// wanted leave at once, and are returned in gone.
func (t *nodeTable) relocate(rows []Replica, want []Spot, index uint64) (to, gone []Replica) {
	fresh := uint64(0)
	kept := make(map[uint64]bool, len(want))
	to = slices.Grow(to, len(want))
	for _, r := range rows {
		i := slices.IndexFunc(want, func(w Spot) bool { return w.Number == r.Number })
		switch {
		case i >= 0 && t.usable(&r) && !kept[r.Number]:
			kept[r.Number] = true
			r.Lead, r.Next, r.Reason = want[i].Lead, Stays, ""
			if r.Learner && !want[i].Learner {
				r.Next = Rises
			} else if !r.Learner && want[i].Learner {
				r.Next = Sinks
			}
			to = append(to, r)
		case r.Learner:
			gone = append(gone, r)
		default:
			r.Lead, r.Next = false, Leaves
			to = append(to, r)
		}
	}
	for _, w := range want {
		if kept[w.Number] {
			continue
		}
		n := t.get(w.Number)
		r := Replica{
			Replica: index*ReplicasPerEntry + fresh, Number: w.Number, Node: n.Spec.Fingerprint, Disk: n.Status.Disk,
			Lead: w.Lead,
		}
		fresh++
		if len(rows) > 0 {
			r.Learner = true
			if !w.Learner {
				r.Next = Rises
			}
		}
		to = append(to, r)
	}
	return to, gone
}

// differs reports whether a decision changes the placement, and whether it changes the designated leader.
func (t *nodeTable) differs(rows []Replica, want []Spot) (place, lead bool) {
	to, gone := t.relocate(rows, want, 0) // the ids of new replicas do not matter here
	if len(to) != len(rows) || len(gone) > 0 {
		return true, true
	}
	for i := range to {
		lead = lead || to[i].Lead != rows[i].Lead
		to[i].Lead = rows[i].Lead
	}
	return !slices.Equal(to, rows), lead
}

// withoutLost returns a copy of the placement with the replica marked lost. It returns nil if the replica is marked
// already, or with an error.
func (t *nodeTable) withoutLost(c *Lost, step Step, rows []Replica) ([]Replica, *Error) {
	at := slices.IndexFunc(rows, func(r Replica) bool { return r.Replica == c.Replica })
	switch {
	case at < 0:
		err := &Error{Reason: Conflict, Message: fmt.Sprintf("it has no replica %d", c.Replica)}
		if c.Kind != "" {
			err.Reason = NotFound
		}
		return nil, err
	case rows[at].Owner:
		return nil, &Error{Reason: Invalid, Message: "it is the queue's only replica, so nothing can replace it"}
	case flaw(c.Reason, 1, wordMax) != "":
		return nil, &Error{Reason: Invalid, Message: "the reason " + flaw(c.Reason, 1, wordMax)}
	case rows[at].Lost != "":
		return nil, nil
	}
	rows = slices.Clone(rows)
	rows[at].Lost = c.Reason
	if c.Kind != "" && !rows[at].Learner && (t.majorityLost(rows) || t.majorityLost(Members(step, rows))) {
		return nil, &Error{Reason: Conflict, Message: fmt.Sprintf("replica %d cannot be given up: too few voters would be "+
			"left for a majority; nothing was moved or changed, and its files may be the only copy; bring another replica "+
			"back first, or restore its files", c.Replica)}
	}
	return rows, nil
}

// withoutUnpromotable handles a switching step with an unpromotable learner. While that learner is in the
// configuration, rest is the membership without it. Once it has left, stuck is true. That is final even for a leader
// with a stale registry, because only a learner can become a voter.
func (t *nodeTable) withoutUnpromotable(step Step, rows []Replica, have []Member, version uint64) (rest []Replica,
	stuck bool,
) {
	if step != Switching || !sameVoters(rows, have, version) {
		return nil, false
	}
	there := false
	for i := range rows {
		p := &rows[i]
		if !t.unpromotable(p) {
			rest = append(rest, *p)
			continue
		}
		stuck = stuck || memberOf(have, p.Replica) == nil
		there = true
	}
	if stuck || !there {
		return nil, stuck
	}
	return rest, false
}

// readyToSwitch reports whether every learner to be promoted has caught up, and so has a majority of the future voters.
func (t *nodeTable) readyToSwitch(rows []Replica, have []Member) bool {
	voters, ready := 0, 0
	for _, p := range rows {
		if t.unpromotable(&p) {
			return false
		}
		m := memberOf(have, p.Replica)
		up := m != nil && m.CaughtUp
		switch {
		case p.Next == Leaves, p.Next == Sinks, p.Learner && p.Next != Rises:
			continue
		case up:
			ready++
		case p.Next == Rises:
			return false
		}
		voters++
	}
	return ready > voters/2
}

// spotsFlaw returns what is wrong with the nodes of a decision, or "".
func (t *nodeTable) spotsFlaw(k Kind, want []Spot, rows []Replica, onJoining bool) string {
	voters, leads := 0, 0
	for i, w := range want {
		n := t.get(w.Number)
		here := slices.ContainsFunc(rows, func(r Replica) bool { return r.Number == w.Number && t.usable(&r) })
		switch {
		case n == nil:
			return fmt.Sprintf("there is no node %d", w.Number)
		case n.Metadata.DeletionTimestamp != 0 && !here:
			return fmt.Sprintf("node %d is being removed", w.Number)
		case n.Status.Disk == "" && !here && !onJoining:
			return fmt.Sprintf("node %d has not registered yet", w.Number)
		case slices.ContainsFunc(want[:i], func(o Spot) bool { return o.Number == w.Number }):
			return fmt.Sprintf("node %d is named twice: replicas are on distinct nodes", w.Number)
		case w.Learner && k != KindCluster:
			return "only the control group can have permanent learners"
		}
		if !w.Learner {
			voters++
		}
		if w.Lead {
			leads++
		}
	}
	switch {
	case voters == 0:
		return "a placement has at least one voter"
	case voters == 2:
		return "two replicas tolerate no failure: use 1 or 3"
	case voters > ReplicasMax:
		return fmt.Sprintf("at most %d replicas are allowed", ReplicasMax)
	case k == KindConnector && voters != 1:
		return "a connector runs on one node"
	case k == KindQueue && leads != 1:
		return "exactly one replica must be the leader"
	}
	return ""
}

// rowsFlaw returns why no log can produce a placement, or "".
func (t *nodeTable) rowsFlaw(step Step, rows []Replica) string {
	if step == Recovering && len(rows) == 1 && rows[0].Owner {
		step = Steady
	}
	if step != Steady && step != Adding && step != Switching {
		return "unknown step"
	}
	for i, r := range rows {
		switch {
		case r.Number != 0 && t.get(r.Number) == nil:
			return "replica on an unknown node"
		case r.Owner && (len(rows) > 1 || step != Steady || r.Learner):
			return "owner in a replicated placement"
		case r.Next != Stays && r.Next != Rises && r.Next != Sinks && r.Next != Leaves:
			return "replica with an unknown next role"
		case r.Next != Stays && step == Steady:
			return "replica changes its role in the steady step"
		case r.Replica != 0 && slices.ContainsFunc(rows[:i], func(o Replica) bool { return o.Replica == r.Replica }):
			return "duplicate replica id"
		}
	}
	return ""
}

// syncStatus derives from the control group's members whether each node votes and whether it has joined.
func (t *nodeTable) syncStatus(g *Cluster, h *history) {
	voters := lists.Count(g.Replicas, func(r Replica) bool { return !r.Learner })
	for _, n := range t.sorted() {
		var mine Replica
		for _, r := range g.Replicas {
			if r.Number == n.Number() && t.usable(&r) {
				mine = r
			}
		}
		voter := mine.Number != 0 && !mine.Learner
		joined := n.Status.State == NodeJoining && mine.Made && g.Step == Steady && voters > 1
		if voter == n.Status.Voter && !joined {
			continue
		}
		n.Status.Voter = voter
		if joined {
			n.Status.State, n.Status.Conditions = NodeMember, nil
		}
		h.bumpVersion(n.object())
	}
}

// writeZones adds a number and a zone for each node that has one, in order of name.
func (t *nodeTable) writeZones(add func([]byte)) {
	for _, name := range slices.Sorted(maps.Keys(t.byName)) {
		if n := t.byName[name]; n.Status.Zone != "" {
			add(appendText(varint.Append(nil, n.Number()), n.Status.Zone))
		}
	}
}

func (t *nodeTable) readZone(d *decoder) {
	n, zone := t.get(d.Uint()), d.text()
	if n == nil || n.Status.Zone != "" || zone == "" {
		d.Fail("the node is unknown or repeated, or the zone is empty")
		return
	}
	n.Status.Zone = zone
}
