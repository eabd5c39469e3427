package control

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"weida/broker/control/feature"
	"weida/internal/lists"
	"weida/internal/text/shell"
)

// planner is the placement policy. It reads the nodes and their loads, and changes nothing.
//
// Pins come first. A replica then stays where it is as long as it may, and the replacement of a damaged one is created
// on the same disk. Any other goes to the zone that has the fewest of the queue's replicas, and there to the least
// loaded node: the one with the fewest replicas, then the fewest leaderships, then the smallest number. Only
// replicaMoves takes a usable replica off its node.
type planner struct {
	nodes     *nodeTable
	loads     loadTable
	proposed  map[uint64]int // replicas that are about to be added to the loads, by node
	retired   *retiredSet
	available func(number uint64) bool // the planner avoids nodes for which this is false
	onJoining bool                     // see State.placesOnJoining
}

func (s *State) planner(available func(number uint64) bool) planner {
	return planner{
		nodes: &s.nodes, loads: s.placements.loads, retired: &s.placements.retired, available: available,
		onJoining: s.placesOnJoining(),
	}
}

// placesOnJoining reports whether a minority of a new queue's replicas may be on nodes that are joining. The queue then
// starts as if those were down. A replica that is placed before its node has a disk is replaced once the node is a
// member, as those of the other queues are.
func (s *State) placesOnJoining() bool { return s.ClusterVersion() >= feature.WantedReplicas }

// anywhere treats every node as available.
func anywhere(uint64) bool { return true }

func nowhere(uint64) bool { return false }

// acceptsReplicas reports whether new replicas may be placed on a node.
func acceptsReplicas(n *Node) bool { return n.Status.State == NodeMember && n.Status.Disk != "" }

// wanted returns the nodes that a queue should be on, or why it cannot be placed.
func (p planner) wanted(q *Queue) ([]Spot, *Condition) { return p.wantedWithRoom(q, nowhere) }

// wantedWithRoom is wanted, and gives a new replica to a node that lacks room only if a pin or no other is left.
func (p planner) wantedWithRoom(q *Queue, lacksRoom func(number uint64) bool) ([]Spot, *Condition) {
	rows := p.nodes.basePlacement(&q.Status)
	if why := p.nodes.dataLoss(&q.Status); why != nil {
		return nil, why
	}
	pick, why := p.pinned(q)
	if why != nil {
		return nil, why
	}
	n := q.Spec.Replicas
	add := func(number uint64) {
		if len(pick) < n && !slices.Contains(pick, number) {
			pick = append(pick, number)
		}
	}
	addSpread := func(candidates []uint64) {
		for ; len(pick) < n && len(candidates) > 0; candidates = without(candidates, pick) {
			add(slices.MinFunc(candidates, func(a, b uint64) int { return p.sharing(a, pick) - p.sharing(b, pick) }))
		}
	}
	for _, group := range p.staying(rows) {
		addSpread(group)
	}
	for _, number := range slices.DeleteFunc(p.rebuilt(rows), lacksRoom) {
		add(number)
	}
	if l := p.nodes.find(q.Spec.Placement.PreferredLeader); l != nil && acceptsReplicas(l) && len(rows) == 0 {
		add(l.Number())
	}
	if len(pick) < n {
		addSpread(slices.DeleteFunc(p.byLoad(), lacksRoom))
	}
	if len(pick) < n {
		addSpread(p.byLoad())
	}
	if len(rows) == 0 && 2*len(pick) > n {
		addSpread(p.draining()) // the drain then waits, as it does for every other queue with that many replicas
		addSpread(p.joining())
	}
	if len(pick) < n {
		return nil, p.tooFew(n)
	}
	return p.withLeader(q, pick), nil
}

// unchanged returns the decision to keep the current voters, or nil if one of them is not usable.
func (p planner) unchanged(rows []Replica) []Spot {
	var want []Spot
	lead := 0
	for i := range rows {
		r := &rows[i]
		if r.Learner {
			continue
		}
		if !p.nodes.usable(r) {
			return nil
		}
		if r.Lead {
			lead = len(want)
		}
		want = append(want, Spot{Number: r.Number})
	}
	if len(want) > 0 {
		want[lead].Lead = true
	}
	return want
}

// pinned returns the nodes that the spec names, or why a pin cannot be met.
func (p planner) pinned(q *Queue) (pick []uint64, why *Condition) {
	if n := p.nodes.byName[q.Spec.Lifetime.Exclusive.Node]; n != nil && n.Status.Disk != "" {
		return []uint64{n.Number()}, nil // even if the node is drained, because it still has the connection
	} else if q.Spec.IsExclusive() {
		return nil, &Condition{CondPlacement, "NodeNotReady", "the node of this exclusive queue has not registered"}
	}
	for _, name := range q.Spec.Placement.Nodes {
		n := p.nodes.find(name)
		switch {
		case n == nil:
			return nil, &Condition{CondPlacement, "NoSuchNode", clip(fmt.Sprintf("spec.placement.nodes names %q, and the nodes "+
				"are %s; pin it to these, or pin nothing", q.Spec.Placement.Nodes, p.nodes.names()), messageMax)}
		case slices.ContainsFunc(q.Status.Placement, func(r Replica) bool {
			return r.Number == n.Number() && p.nodes.usable(&r) && !r.Learner
		}):
			// The node has a voter already. A pin outweighs a drain, so the pin must change before the node can be removed.
		case !acceptsReplicas(n):
			return nil, &Condition{CondPlacement, "NodeNotReady", fmt.Sprintf("spec.placement.nodes names %q, which is %s and "+
				"takes no replicas; pin it elsewhere, or wait until it is a member", name, n.Status.State)}
		}
		pick = lists.AppendNew(pick, n.Number())
	}
	return pick, nil
}

// staying returns the nodes of the replicas that may stay, in groups of falling preference: voters, learners, and the
// voters that a move would replace. A move therefore goes on as long as its learner may stay, and is otherwise rolled
// back. Within each kind, available nodes come first. Each group begins with the designated leader, if it has it.
func (p planner) staying(rows []Replica) (groups [6][]uint64) {
	for _, r := range rows {
		if !p.nodes.usable(&r) {
			continue
		}
		kind, accepts, available := 0, acceptsReplicas(p.nodes.get(r.Number)), p.available(r.Number)
		switch {
		case r.Learner && (!accepts || !r.Made && !available && !p.onlyTarget(r.Number, rows)):
			continue
		case r.Learner:
			kind = 1
		case !accepts || r.Reason != "":
			kind = 2
		}
		if g := &groups[2*kind+rank(!available)]; r.Lead {
			*g = slices.Insert(*g, 0, r.Number)
		} else {
			*g = append(*g, r.Number)
		}
	}
	return groups
}

// onlyTarget reports whether a drain needs a learner's node, because no available node is in an equally good zone.
func (p planner) onlyTarget(number uint64, rows []Replica) bool {
	var all, others []uint64
	draining := false
	for _, r := range rows {
		all = append(all, r.Number)
		if n := p.nodes.get(r.Number); n != nil && n.emptying() {
			draining = true
		} else if n != nil && r.Number != number {
			others = append(others, r.Number)
		}
	}
	return draining && !slices.ContainsFunc(without(p.byLoad(), all), func(n uint64) bool {
		return p.available(n) && p.sharing(n, others) <= p.sharing(number, others)
	})
}

// sharing counts the picked nodes that are in the zone of another one.
func (p planner) sharing(number uint64, pick []uint64) (n int) {
	zone := p.nodes.get(number).Status.Zone
	for _, other := range pick {
		n += rank(zone != "" && p.nodes.get(other).Status.Zone == zone)
	}
	return n
}

// without removes the picked nodes from a list.
func without(list, pick []uint64) []uint64 {
	return slices.DeleteFunc(list, func(n uint64) bool { return slices.Contains(pick, n) })
}

// rebuilt returns the nodes that have a lost replica and still have its disk. The replacement is created there.
func (p planner) rebuilt(rows []Replica) (list []uint64) {
	for _, r := range rows {
		n := p.nodes.get(r.Number)
		if r.Lost != "" && n != nil && acceptsReplicas(n) && n.Status.Disk == r.Disk && p.available(r.Number) {
			list = append(list, r.Number)
		}
	}
	return list
}

func rank(last bool) int {
	if last {
		return 1
	}
	return 0
}

// byLoad returns the nodes that accept replicas: the available ones first, each group from the least loaded.
func (p planner) byLoad() []uint64 {
	var list []uint64
	away := make(map[uint64]int)
	for _, n := range p.nodes.sorted() {
		if acceptsReplicas(n) {
			list = append(list, n.Number())
			away[n.Number()] = rank(!p.available(n.Number()))
		}
	}
	slices.SortStableFunc(list, func(a, b uint64) int {
		x, y := p.loads[a], p.loads[b]
		return cmp.Or(cmp.Compare(away[a], away[b]), cmp.Compare(x.Replicas+p.proposed[a], y.Replicas+p.proposed[b]),
			cmp.Compare(x.Leads, y.Leads))
	})
	return list
}

// draining returns the nodes that are drained and not removed.
func (p planner) draining() (list []uint64) {
	for _, n := range p.nodes.sorted() {
		if n.Status.State == NodeDraining && n.Status.Disk != "" {
			list = append(list, n.Number())
		}
	}
	return list
}

// joining returns the nodes that are joining, if they may get replicas.
func (p planner) joining() (list []uint64) {
	for _, n := range p.nodes.sorted() {
		if p.onJoining && n.Status.State == NodeJoining {
			list = append(list, n.Number())
		}
	}
	return list
}

// takers counts the nodes that accept replicas.
func (p planner) takers() (n int) {
	for _, o := range p.nodes.byName {
		if acceptsReplicas(o) {
			n++
		}
	}
	return n
}

// whyStays says what keeps a queue on a draining node: its spec, a pin, or too few other nodes. It returns "" if the
// queue can move.
func (p planner) whyStays(q *Queue, n *Node) string {
	if _, why := p.wanted(q); why != nil {
		return why.Message
	}
	const pin = "spec.placement.nodes pins it there; take the node out of that list"
	few := fmt.Sprintf("it has %d replicas, each needs a node of its own, and the other nodes can hold only %d; "+
		"add or undrain a node, or lower spec.replicas", q.Spec.Replicas, p.takers())
	if p.takers() == 0 {
		few = "no other node takes replicas; add or undrain a node"
	}
	pins, _ := p.pinned(q)
	drainedPins := without(slices.Clone(pins), p.byLoad())
	switch {
	case !slices.Contains(pins, n.Number()) && p.takers()+len(drainedPins) >= q.Spec.Replicas:
		return ""
	case !slices.Contains(pins, n.Number()):
		return few
	case p.takers() < q.Spec.Replicas:
		return pin + "; also, " + few
	}
	return pin
}

func (p planner) tooFew(n int) *Condition {
	var undrain string
	if drained := p.draining(); len(drained) > 0 {
		undrain = fmt.Sprintf(", or run `weida node undrain %s`", shell.Quote(p.nodes.get(drained[0]).Metadata.Name))
	}
	return &Condition{CondPlacement, "NotEnoughNodes", clip(fmt.Sprintf("%d replicas need %d nodes, and only %d can "+
		"take replicas: add nodes, or ask for fewer replicas%s", n, n, p.takers(), undrain), messageMax)}
}

// withLeader turns the picked nodes into a decision and designates its leader: the preferred one, else the current one,
// else the one with the fewest leaderships. A drained node gives up the lead only to a node that is not drained.
func (p planner) withLeader(q *Queue, pick []uint64) []Spot {
	var lead uint64
	if n := p.nodes.find(q.Spec.Placement.PreferredLeader); n != nil && slices.Contains(pick, n.Number()) &&
		acceptsReplicas(n) {
		lead = n.Number()
	}
	allDrained := !slices.ContainsFunc(pick, func(n uint64) bool { return acceptsReplicas(p.nodes.get(n)) })
	for _, r := range q.Status.Placement {
		if r.Lead && lead == 0 && slices.Contains(pick, r.Number) && p.nodes.usable(&r) &&
			(allDrained || acceptsReplicas(p.nodes.get(r.Number))) {
			lead = r.Number
		}
	}
	if lead == 0 {
		lead = slices.MinFunc(pick, func(a, b uint64) int {
			return cmp.Or(cmp.Compare(rank(!acceptsReplicas(p.nodes.get(a))), rank(!acceptsReplicas(p.nodes.get(b)))),
				cmp.Compare(rank(!p.available(a)), rank(!p.available(b))),
				cmp.Compare(p.loads[a].Leads, p.loads[b].Leads), cmp.Compare(a, b))
		})
	}
	spots := make([]Spot, len(pick))
	for i, n := range pick {
		spots[i] = Spot{Number: n, Lead: n == lead}
	}
	if len(q.Status.Placement) == 0 { // the first founder of a group wins its first election
		slices.SortStableFunc(spots, func(a, b Spot) int { return rank(!a.Lead) - rank(!b.Lead) })
	}
	return spots
}

// fits reports whether a queue is placed as its spec requires, or why it cannot be.
func (p planner) fits(q *Queue) (bool, *Condition) {
	want, why := p.wanted(q)
	if why != nil {
		return false, why
	}
	place, _ := p.nodes.differs(q.Status.Placement, want)
	return !place && q.Status.Step == Steady, nil
}

// warnings returns conditions that do not keep a queue from being ready.
func (p planner) warnings(q *Queue) []Condition {
	var list []Condition
	if n := q.Spec.Replicas; n%2 == 0 {
		list = append(list, Condition{CondPlacement, "EvenReplicas", fmt.Sprintf(
			"%d replicas tolerate the loss of %d, as %d do: use an odd number", n, (n-1)/2, n-1)})
	}
	name := q.Spec.Placement.PreferredLeader
	if name == "" {
		return list
	}
	n := p.nodes.find(name)
	if n == nil || !slices.ContainsFunc(q.Status.Placement, func(r Replica) bool { return r.Number == n.Number() }) {
		list = append(list, Condition{CondPlacement, "PreferredLeaderAbsent", clip(fmt.Sprintf(
			"spec.placement.preferredLeader names %q, which holds no replica; the nodes are %s", name, p.nodes.names()),
			messageMax)})
	}
	return list
}

// controlWanted returns the members that the control group should have, or nil to keep the current ones. Every
// registered node that is not being removed is a member. An odd number of them vote, at most ControlVotersMax. A node
// that is being removed stays as a learner while it needs the log or waits for its clients.
func (p planner) controlWanted(rows []Replica, awaitsClients, absent func(node uint64) bool) []Spot {
	votes, here := make(map[uint64]bool), make(map[uint64]bool)
	now, fresh := 0, 0
	for _, r := range rows {
		here[r.Number] = here[r.Number] || p.nodes.usable(&r)
		if !r.Learner {
			now++
			votes[r.Number] = votes[r.Number] || p.nodes.usable(&r)
		}
	}
	var list []*Node
	var leaving []Spot
	able := 0
	for _, n := range p.nodes.sorted() {
		if n.Metadata.DeletionTimestamp != 0 && here[n.Number()] && (p.needsLog(n.Number()) || awaitsClients(n.Number())) {
			leaving = append(leaving, Spot{Number: n.Number(), Learner: true})
		}
		if n.Metadata.DeletionTimestamp != 0 || n.Status.Disk == "" && !here[n.Number()] {
			continue
		}
		if !here[n.Number()] {
			if fresh++; fresh > ReplicasPerEntry {
				continue // the next decision takes it in
			}
		}
		list = append(list, n)
		if votes[n.Number()] || p.available(n.Number()) {
			able++
		}
	}
	voters := max(votersOf(able), 1)
	if voters < min(now, 3) {
		return nil // keep the current voters until enough nodes are available
	}
	elected := p.electVoters(list, voters, votes, absent)
	spots := make([]Spot, len(list))
	for i, n := range list {
		spots[i] = Spot{Number: n.Number(), Learner: !slices.Contains(elected, n.Number())}
	}
	return append(spots, leaving...)
}

// electVoters chooses n voters of the control group from the nodes that vote already or are available. Draining nodes
// vote only if no other can. The voters then spread over the zones. Next an absent voter yields to a learner, and any
// other voter stays.
func (p planner) electVoters(nodes []*Node, n int, votes map[uint64]bool, absent func(node uint64) bool) []uint64 {
	var candidates, elected []uint64
	for _, node := range nodes {
		if votes[node.Number()] || p.available(node.Number()) {
			candidates = append(candidates, node.Number())
		}
	}
	draining := func(number uint64) int { return rank(p.nodes.get(number).emptying()) }
	for ; len(elected) < n && len(candidates) > 0; candidates = without(candidates, elected) {
		elected = append(elected, slices.MinFunc(candidates, func(a, b uint64) int {
			return cmp.Or(draining(a)-draining(b), p.sharing(a, elected)-p.sharing(b, elected),
				rank(absent(a))-rank(absent(b)), rank(!votes[a])-rank(!votes[b]), rank(!p.available(a))-rank(!p.available(b)))
		}))
	}
	return elected
}

// needsLog reports whether a node has work that it learns of from the control log. It may lead a queue that has to
// move, or have replicas to destroy and connectors to stop. Nothing waits for the latter if it is not available.
func (p planner) needsLog(number uint64) bool {
	return p.loads[number] != Load{} || p.retired.onNode(number) && p.available(number)
}

// connectorWanted returns the node that a connector should run on, or why there is none. The policy key "node" pins it.
// unattached is why it cannot attach to its queue, or nil.
func (p planner) connectorWanted(c *Connector, unattached *Condition) (uint64, *Condition) {
	if name := c.Spec.Policy["node"]; name != "" {
		n := p.nodes.find(name)
		if n == nil || n.Metadata.DeletionTimestamp != 0 || n.Status.Disk == "" {
			return 0, &Condition{CondPlacement, "NoSuchNode", clip(fmt.Sprintf("spec.policy.node names %q, and the nodes are %s",
				name, p.nodes.names()), messageMax)}
		}
		return n.Number(), nil
	}
	for _, r := range c.Status.Placement {
		if p.nodes.usable(&r) && acceptsReplicas(p.nodes.get(r.Number)) {
			return r.Number, nil
		}
	}
	if unattached != nil && len(c.Status.Placement) == 0 {
		return 0, unattached
	}
	best, found := uint64(0), false
	for _, n := range p.nodes.sorted() {
		worse := func() int {
			return cmp.Or(cmp.Compare(rank(!p.available(n.Number())), rank(!p.available(best))),
				cmp.Compare(p.loads[n.Number()].Connectors, p.loads[best].Connectors))
		}
		if acceptsReplicas(n) && (!found || worse() < 0) {
			best, found = n.Number(), true
		}
	}
	if !found {
		return 0, &Condition{CondPlacement, "NotEnoughNodes", "no node takes connectors; add one, or end draining"}
	}
	return best, nil
}

// hop is a transfer of leadership from one node to another.
type hop struct{ from, to uint64 }

// rebalance returns one queue whose leadership should move and the node to move it to, or nil. The leaderships of two
// nodes should differ by at most a tenth of the average, as far as transfers alone can achieve that. Preferred leaders
// stay. queues is called only if the nodes are out of balance.
func (p planner) rebalance(queues func() []*Queue) (q *Queue, to uint64) {
	var nodes []uint64
	total := 0
	leads := func(n uint64) int { return p.loads[n].Leads }
	for _, n := range p.nodes.sorted() {
		if acceptsReplicas(n) {
			nodes = append(nodes, n.Number())
			total += leads(n.Number())
		}
	}
	if len(nodes) < 2 {
		return nil, 0
	}
	slices.SortStableFunc(nodes, func(a, b uint64) int { return leads(b) - leads(a) })
	most, least := leads(nodes[0]), leads(nodes[len(nodes)-1])
	slack := max(1, total/len(nodes)/10)
	if most-least <= slack {
		return nil, 0
	}
	hops := p.hops(queues())
	for _, from := range nodes {
		if leads(from)-least <= slack {
			break
		}
		if h, ok := lastHop(from, nodes, hops, func(n uint64) bool { return leads(from)-leads(n) > slack }); ok {
			return hops[h], h.to
		}
	}
	return nil, 0
}

// hops returns the possible transfers to available nodes, each with the queue that allows it and has been unchanged
// longest. The transfer that an operator has just made is thus the last to be undone.
func (p planner) hops(queues []*Queue) map[hop]*Queue {
	hops := make(map[hop]*Queue)
	for _, q := range queues {
		for h := range p.hopsOf(q) {
			if hops[h] == nil || q.Metadata.ResourceVersion < hops[h].Metadata.ResourceVersion {
				hops[h] = q
			}
		}
	}
	return hops
}

// hopsOf yields the possible transfers of one queue to available nodes.
func (p planner) hopsOf(q *Queue) iter.Seq[hop] {
	return func(yield func(hop) bool) {
		st := &q.Status
		if st.Step != Steady || q.Metadata.DeletionTimestamp != 0 || q.Spec.Placement.PreferredLeader != "" {
			return
		}
		at := slices.IndexFunc(st.Placement, func(r Replica) bool { return r.Lead })
		// A placement with a lost replica may be refused, and would then be chosen again in place of every other.
		if at < 0 || slices.ContainsFunc(st.Placement, func(r Replica) bool { return !p.nodes.usable(&r) }) {
			return
		}
		for i, r := range st.Placement {
			possible := i != at && acceptsReplicas(p.nodes.get(r.Number)) && p.available(r.Number)
			if possible && !yield(hop{st.Placement[at].Number, r.Number}) {
				return
			}
		}
	}
}

// lastHop returns the last transfer on the shortest path from a node to one for which below is true. The path is walked
// from its end, so that each transfer goes to a node with fewer leaderships.
func lastHop(from uint64, nodes []uint64, hops map[hop]*Queue, below func(uint64) bool) (hop, bool) {
	came := map[uint64]uint64{from: 0}
	queue := []uint64{from}
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for _, n := range slices.Backward(nodes) { // the least loaded first
			if _, seen := came[n]; seen || hops[hop{at, n}] == nil {
				continue
			}
			if below(n) {
				return hop{at, n}, true
			}
			came[n] = at
			queue = append(queue, n)
		}
	}
	return hop{}, false
}

// leadBy returns the current placement with another leader.
func leadBy(rows []Replica, lead uint64) []Spot {
	spots := make([]Spot, len(rows))
	for i, p := range rows {
		spots[i] = Spot{Number: p.Number, Lead: p.Number == lead}
	}
	return spots
}
