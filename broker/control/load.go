package control

import "slices"

// Load is what is placed on a node.
type Load struct {
	Replicas   int // of queues, including those being added or removed
	Leads      int // of queues that are to be led or owned there
	Connectors int
	Exclusive  int // exclusive queues, which never move and are in none of the other counts
}

// drained reports whether nothing is left that could move to another node.
func (l Load) drained() bool { return l == Load{Exclusive: l.Exclusive} }

// LoadOf returns the load of a node.
func (s *State) LoadOf(number uint64) Load { return s.placements.loads[number] }

// loadTable holds the load of each node by its number. Nodes without load have no entry.
type loadTable map[uint64]Load

// count adds the placement of a resource to the loads (by = 1), or subtracts it (by = -1).
func (t *loadTable) count(o object, by int) {
	for _, r := range o.status.Placement {
		if r.Number != 0 && o.queue != nil && o.queue.Spec.IsExclusive() {
			l := (*t)[r.Number]
			l.Exclusive += by
			t.set(r.Number, l)
		} else if r.Number != 0 {
			t.add(r.Number, o.connector != nil, r.Lead || r.Owner, by)
		}
	}
}

func (t *loadTable) add(number uint64, connector, lead bool, by int) {
	l := (*t)[number]
	switch {
	case connector:
		l.Connectors += by
	case lead:
		l.Leads += by
		l.Replicas += by
	default:
		l.Replicas += by
	}
	t.set(number, l)
}

func (t *loadTable) set(number uint64, l Load) {
	if insert((*map[uint64]Load)(t), number, l); l == (Load{}) {
		delete(*t, number)
	}
}

// proposedReplicas counts the new replicas of the Place entries that are proposed and not yet applied. Decisions that
// are made at the same time thus do not all choose the same node.
type proposedReplicas struct {
	byQueue map[uint64][]uint64 // node numbers
	byNode  map[uint64]int
}

// set replaces the nodes that are proposed for a queue.
func (p *proposedReplicas) set(uid uint64, nodes []uint64) {
	for _, n := range p.byQueue[uid] {
		p.byNode[n]--
	}
	delete(p.byQueue, uid)
	for _, n := range nodes {
		insert(&p.byNode, n, p.byNode[n]+1)
		insert(&p.byQueue, uid, nodes)
	}
}

// added returns the nodes of a decision that have no replica yet.
func added(rows []Replica, want []Spot) (nodes []uint64) {
	for _, w := range want {
		if !slices.ContainsFunc(rows, func(r Replica) bool { return r.Number == w.Number }) {
			nodes = append(nodes, w.Number)
		}
	}
	return nodes
}
