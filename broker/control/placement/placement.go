// Package placement plans which replicas move to which nodes. It only computes; package control carries a plan out.
//
// Repairs come first, then drains, then the moves of a rebalance. Each move counts the earlier ones as done. A target
// is chosen by its zone first, and then by its number of replicas.
package placement

import (
	"cmp"
	"slices"

	"weida/internal/lists"
)

// Node is a member of the cluster.
type Node struct {
	Number uint64
	Name   string
	Zone   string // a node without a zone is alone in its own
	State  NodeState
	// Suitable says that the node is reachable, and is neither slow nor short of space.
	Suitable bool
	// Absent says that the node has been unreachable for so long that its replicas are replaced.
	Absent bool
	Disk   Disk
	// Reserve is the part of Disk.Free that messages may not use.
	Reserve int64
	// Silent says that the node was asked for its disk and has not answered.
	Silent bool
}

// hasRoom reports whether so many more bytes fit on the node's disk. It adds a quarter, for the log's own records and
// for the messages that arrive during the copy.
func (n *Node) hasRoom(bytes int64) bool {
	return bytes == 0 || n.Disk.Total == 0 || bytes+bytes/4 < n.Disk.Free-n.Reserve
}

// NodeState says whether a node takes replicas.
type NodeState int

// The states of a node.
const (
	Joining  NodeState = iota // it takes no replicas yet
	Member                    // it takes replicas
	Draining                  // its replicas move away
)

// Disk is the space of a node's file system, in bytes. Total is 0 if it is unknown.
type Disk struct{ Free, Total int64 }

// Queue is a queue whose replicas may move.
type Queue struct {
	UID       uint64
	Name      string
	Nodes     []uint64 // of its replicas, once the move that is under way has ended
	Incoming  []uint64 // those of Nodes that are still copying it
	Pinned    []uint64 // a replica on one of these nodes never moves
	Preferred uint64   // the node of its preferred leader, which a rebalance leaves alone; 0 for none
	Absent    []uint64 // the nodes whose replicas its leader reports as absent
	Bytes     int64
	// Waits says why no move of the queue can begin now, or is "".
	Waits string
}

// Reason is why a replica moves.
type Reason string

// The reasons.
const (
	Repair Reason = "repair" // its node is absent
	Drain  Reason = "drain"  // its node is draining
	Zones  Reason = "zones"  // the queue's replicas spread over more zones
	Counts Reason = "counts" // its node has more replicas than the target
)

// Move replaces one replica of a queue.
type Move struct {
	Queue    *Queue
	From, To *Node
	Reason   Reason
}

// Blocked is a replica that should move and cannot.
type Blocked struct {
	Queue  *Queue
	From   *Node
	Reason Reason
	Why    string
}

// NoRoom is the Why of a drain for which no node has room.
const NoRoom = "no node that could take it has room for it; free disk space there, or add a node"

// Plan lists the moves in the order in which they should begin.
type Plan struct {
	Moves   []Move
	Blocked []Blocked
}

const (
	// LargeBytes is the size above which a queue counts as large.
	LargeBytes = 8 << 20
	// A large queue may fill its target's disk to largeFullPercent, and a small one to smallFullPercent.
	largeFullPercent = 80
	smallFullPercent = 95
	// In a repair, a queue also counts as small up to this share of its target's disk.
	repairSmallPercent = 1
)

// planner holds the cluster as it will be after the moves so far.
type planner struct {
	nodes    []*Node
	byNumber map[uint64]*Node
	queues   []*Queue // the smallest first
	counts   map[*Node]int
	incoming map[*Node]int64 // bytes
	plan     Plan
}

// Make returns the repairs and drains that are needed, and with rebalance also the moves that spread the replicas over
// the zones and even out their counts. It updates the Nodes of the queues.
func Make(nodes []*Node, queues []*Queue, rebalance bool) Plan {
	p := planner{
		nodes: nodes, byNumber: make(map[uint64]*Node), queues: slices.Clone(queues), counts: make(map[*Node]int),
		incoming: make(map[*Node]int64),
	}
	slices.SortStableFunc(p.queues, func(a, b *Queue) int { return cmp.Compare(a.Bytes, b.Bytes) })
	for _, n := range nodes {
		p.byNumber[n.Number] = n
	}
	for _, q := range queues {
		for _, number := range q.Nodes {
			p.counts[p.byNumber[number]]++
		}
		for _, number := range q.Incoming {
			p.incoming[p.byNumber[number]] += q.Bytes
		}
	}
	p.eachReplica(p.repair)
	p.eachReplica(p.drain)
	if rebalance {
		p.eachReplica(p.spread)
		for p.evenOut() {
		}
	}
	return p.plan
}

func (p *planner) eachReplica(plan func(q *Queue, from *Node)) {
	for _, q := range p.queues {
		for _, number := range q.Nodes {
			plan(q, p.byNumber[number])
		}
	}
}

// repair replaces a replica on an absent node, unless that would narrow the queue's spread over the zones.
func (p *planner) repair(q *Queue, from *Node) {
	if !from.Absent || from.State != Member || !slices.Contains(q.Absent, from.Number) {
		return
	}
	to := p.best(q, from, func(n *Node) bool {
		return p.takesAs(n, q, largeInRepair(n, q.Bytes)) && p.sharing(q, from, n) <= p.sharing(q, from, from)
	})
	p.add(Move{q, from, to, Repair}, "no node in a fitting zone has room for it")
}

func largeInRepair(to *Node, bytes int64) bool {
	return bytes > max(LargeBytes, to.Disk.Total/100*repairSmallPercent)
}

// RoomForRepair reports whether a node's disk allows a repair to copy a queue of that size to it.
func RoomForRepair(to *Node, bytes int64) bool { return to.staysBelow(bytes, largeInRepair(to, bytes)) }

// drain moves a replica off a draining node. An operator has asked for that, so any member with room is a target.
func (p *planner) drain(q *Queue, from *Node) {
	if from.State != Draining {
		return
	}
	to, why := p.best(q, from, func(n *Node) bool { return p.fits(n, q) }), NoRoom
	switch {
	case to != nil && to.Silent:
		to, why = nil, to.Name+" is to take it, and does not answer"
	case to == nil && p.best(q, from, func(*Node) bool { return true }) == nil:
		why = "every other node has a replica of it"
	}
	p.add(Move{q, from, to, Drain}, why)
}

// spread moves a replica to a zone that has fewer of the queue's replicas than its own.
func (p *planner) spread(q *Queue, _ *Node) {
	from := p.crowded(q)
	better := func(n *Node) bool { return p.sharing(q, from, n) < p.sharing(q, from, from) }
	blocked := p.plan.Blocked
	if p.best(q, from, better) == nil || len(blocked) > 0 && blocked[len(blocked)-1].Queue == q {
		return
	}
	var to *Node
	if p.whole(q) {
		to = p.best(q, from, func(n *Node) bool { return better(n) && p.takes(n, q) })
	}
	p.add(Move{q, from, to, Zones}, "one of its nodes, or each node of the other zones, is down, slow or too full")
}

// crowded returns the node whose replica should leave for another zone: one that may move, in the zone that has the
// most of the queue's replicas, with the most replicas of all queues.
func (p *planner) crowded(q *Queue) *Node {
	return p.byNumber[slices.MaxFunc(q.Nodes, func(x, y uint64) int {
		a, b := p.byNumber[x], p.byNumber[y]
		return cmp.Or(cmp.Compare(p.sharing(q, a, a), p.sharing(q, b, b)), lists.TrueLast(!q.keeps(a), !q.keeps(b)),
			cmp.Compare(p.counts[a], p.counts[b]))
	})]
}

// keeps reports whether a rebalance leaves the replica on a node alone.
func (q *Queue) keeps(n *Node) bool {
	return n.Number == q.Preferred || slices.Contains(q.Pinned, n.Number)
}

// evenOut moves replicas from the nodes with the most to those with the fewest, as long as a pair differs by two or
// more. It considers each queue once for each pair, and reports whether it has moved any.
func (p *planner) evenOut() (moved bool) {
	type pair struct{ from, to *Node }
	held := make(map[*Node][]*Queue)
	for _, q := range p.queues {
		if q.Waits == "" && p.whole(q) {
			for _, number := range q.Nodes {
				held[p.byNumber[number]] = append(held[p.byNumber[number]], q)
			}
		}
	}
	considered := make(map[pair]int)
	moveOne := func(from, to *Node) bool {
		for at := (pair{from, to}); considered[at] < len(held[from]); considered[at]++ {
			q := held[from][considered[at]]
			if slices.Contains(q.Nodes, from.Number) && !slices.Contains(q.Nodes, to.Number) && !q.keeps(from) &&
				p.takes(to, q) && p.sharing(q, from, to) <= p.sharing(q, from, from) {
				p.add(Move{q, from, to, Counts}, "")
				return true
			}
		}
		return false
	}
	nodes := slices.DeleteFunc(slices.Clone(p.nodes), func(n *Node) bool { return n.State != Member || !n.Suitable })
	for p.firstUneven(nodes, moveOne) {
		moved = true
	}
	return moved
}

// firstUneven calls try with the pairs of nodes that differ by two replicas or more, until it returns true. It begins
// with the node that has the most, and the one that has the fewest.
func (p *planner) firstUneven(nodes []*Node, try func(from, to *Node) bool) bool {
	slices.SortStableFunc(nodes, func(a, b *Node) int { return cmp.Compare(p.counts[b], p.counts[a]) })
	for _, from := range nodes {
		for _, to := range slices.Backward(nodes) {
			if p.counts[from]-p.counts[to] < 2 {
				break
			}
			if try(from, to) {
				return true
			}
		}
	}
	return false
}

// add plans a move, or records why it is blocked. noTarget is the reason if m.To is nil.
func (p *planner) add(m Move, noTarget string) {
	q, why := m.Queue, m.Queue.Waits
	switch {
	case slices.Contains(q.Pinned, m.From.Number):
		why = "spec.placement.nodes pins it there"
	case m.Reason == Zones && q.keeps(m.From):
		why = "spec.placement.preferredLeader names that node"
	case m.To == nil:
		why = noTarget
	}
	if why != "" {
		p.plan.Blocked = append(p.plan.Blocked, Blocked{q, m.From, m.Reason, why})
		return
	}
	q.Nodes[slices.Index(q.Nodes, m.From.Number)] = m.To.Number
	p.counts[m.From]--
	p.counts[m.To]++
	p.incoming[m.To] += q.Bytes
	p.plan.Moves = append(p.plan.Moves, m)
}

// best returns the member that should take the replica on from, of those that allowed accepts, or nil.
func (p *planner) best(q *Queue, from *Node, allowed func(*Node) bool) (to *Node) {
	for _, n := range p.nodes {
		if n.State != Member || slices.Contains(q.Nodes, n.Number) || !allowed(n) {
			continue
		}
		if to == nil || cmp.Or(lists.TrueLast(n.Absent, to.Absent),
			cmp.Compare(p.sharing(q, from, n), p.sharing(q, from, to)),
			lists.TrueLast(!n.Suitable, !to.Suitable), lists.TrueLast(!p.takes(n, q), !p.takes(to, q)),
			cmp.Compare(p.counts[n], p.counts[to])) < 0 {
			to = n
		}
	}
	return to
}

// sharing counts a queue's replicas in the zone of a node, apart from the one on without.
func (p *planner) sharing(q *Queue, without, n *Node) (count int) {
	for _, number := range q.Nodes {
		if other := p.byNumber[number]; other != without && n.Zone != "" && other.Zone == n.Zone {
			count++
		}
	}
	return count
}

// takes reports whether a node is suitable, and has room for a queue beside those that are on their way to it.
func (p *planner) takes(n *Node, q *Queue) bool { return p.takesAs(n, q, q.Bytes > LargeBytes) }

// takesAs is takes for a queue that counts as large or as small.
func (p *planner) takesAs(n *Node, q *Queue, large bool) bool {
	return n.Suitable && !n.Silent && n.staysBelow(p.incoming[n]+q.Bytes, large)
}

// staysBelow reports whether so many more bytes leave a node's disk below the limit for large or for small queues.
func (n *Node) staysBelow(bytes int64, large bool) bool {
	limit := int64(smallFullPercent)
	if large {
		limit = largeFullPercent
	}
	return n.hasRoom(bytes) && (n.Disk.Total == 0 || n.Disk.Total-n.Disk.Free+bytes < n.Disk.Total/100*limit)
}

// fits reports whether a queue fits on a node's disk at all, beside those that are on their way to it.
func (p *planner) fits(n *Node, q *Queue) bool { return n.hasRoom(p.incoming[n] + q.Bytes) }

// whole reports whether all replicas of a queue are on suitable nodes.
func (p *planner) whole(q *Queue) bool {
	return !slices.ContainsFunc(q.Nodes, func(number uint64) bool { return !p.byNumber[number].Suitable })
}
