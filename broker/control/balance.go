package control

import (
	"cmp"
	"slices"
)

// shortlistMax is how many queues a shortlist has for each pair of nodes, and for how many changes it serves.
const shortlistMax = 256

// shortlist has the queues that the balance of leaderships chooses from. It spares a cluster with many queues a look
// at all of them for each transfer.
type shortlist struct {
	queues  []*Queue // in order of uid
	madeAt  int64    // 0 if it is out of date
	changes uint64   // loop.changes at that time
}

// balance proposes the next transfer of leadership that evens out the nodes, if there is one.
func (r *LeaderReconciler) balance(s *State) (out outcome) {
	q, to := s.planner(r.rt.Sound).rebalance(func() []*Queue {
		if len(s.queues) <= shortlistMax {
			return s.placements.withoutChosenLeaders(s.ordered)
		}
		list := &r.shortlist
		if list.madeAt == 0 || r.now-list.madeAt >= planLifetime || r.changes-list.changes >= shortlistMax {
			*list = shortlist{s.longestUnchanged(), r.now, r.changes}
		}
		if list.changes != r.changes {
			out.wait = planLifetime // the next list may have a queue that this one lacks
		}
		return s.placements.withoutChosenLeaders(list.queues)
	})
	if q == nil {
		return out
	}
	return outcome{command: placing(q, leadBy(q.Status.Placement, to))}
}

// longestUnchanged returns the queues of a shortlist. They are those that planner.hops prefers.
func (s *State) longestUnchanged() (list []*Queue) {
	all := s.placements.withoutChosenLeaders(s.ordered)
	slices.SortStableFunc(all, func(a, b *Queue) int {
		return cmp.Compare(a.Metadata.ResourceVersion, b.Metadata.ResourceVersion)
	})
	p, listed := s.planner(anywhere), make(map[hop]int)
	for _, q := range all {
		needed := false
		for h := range p.hopsOf(q) {
			listed[h]++
			needed = needed || listed[h] <= shortlistMax
		}
		if needed {
			list = append(list, q)
		}
	}
	slices.SortFunc(list, compareUIDs)
	return list
}
