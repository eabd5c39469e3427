package control

import (
	"maps"
	"slices"
	"time"

	"weida/broker/control/placement"
	"weida/internal/lists"
)

// replicaMoves begins the moves of repairs, drains and rebalances, one entry at a time. It is the work of one task
// on the control leader. The registry holds the moves that have begun, so a new leader only plans the rest again.
//
// The plan counts its own moves. Sizes, free space and the time for which a node has been unreachable stay in the
// leader's memory, so they add no entries.
type replicaMoves struct {
	r *LeaderReconciler
	// unreachableSince is by node number. It starts empty under each leader.
	unreachableSince map[uint64]int64
	absent           map[uint64]bool
	repairing        map[uint64]bool // the absent nodes that had replicas at the last call of reportRepairs

	moves     []placement.Move // that have not begun
	usage     *placement.Usage // on which they are based
	plannedAt int64            // 0 if the plan is out of date
	changes   uint64           // loop.changes at that time
	begunAt   int64            // when the last move began
	waits     uint             // counts the latest plans that have left out a queue which may be able to move later
	// withoutRoom names a queue of each draining node for which the plan has found no room, by node number.
	withoutRoom map[uint64]string
}

const (
	// planLifetime is after how many milliseconds a plan is made again.
	planLifetime = 10_000
	// planQueues is for how many queues that holds. A plan reads all queues, so one of more queues ages more slowly.
	planQueues = 20_000
	// moveInterval is the least time between the starts of two moves, in milliseconds. A new replica costs several
	// flushes however small it is, so a burst of them would delay the other queues.
	moveInterval = 70
	// learnerPatience is how long a move waits for an unreachable learner, in multiples of Options.Patience.
	learnerPatience = 6
	// reasonAbsent is why such a learner is lost.
	reasonAbsent = "NodeAbsent"
)

func (m *replicaMoves) isAbsent(number uint64) bool { return m.absent[number] }

// repairs reports whether an absent node has replicas, and there may be a node to take them.
func (m *replicaMoves) repairs(s *State) bool {
	return s.nodes.len() > 3 && slices.Contains(slices.Collect(maps.Values(m.repairing)), true)
}

// work returns the next move, or when to look again.
func (m *replicaMoves) work(t *task, s *State) outcome {
	r := m.r
	nextAbsence := m.timeAbsences(s)
	m.reportRepairs(s)
	lost, nextLoss := m.giveUpLearner(s)
	if lost != nil {
		return outcome{command: &Command{Lost: lost}}
	}
	nextAbsence = earlier(nextAbsence, nextLoss)
	needed := s.placements.policy.Rebalancing || slices.ContainsFunc(s.nodes.sorted(), func(n *Node) bool {
		return (n.emptying() || m.absent[n.Number()]) && s.LoadOf(n.Number()).Replicas > 0
	})
	if !needed {
		m.moves, m.usage, m.plannedAt, m.withoutRoom = nil, nil, 0, nil
		return outcome{wait: nextAbsence}
	}
	if !m.plan(s) {
		return outcome{wait: r.o.BackoffMin}
	}
	if left := m.begunAt + moveInterval - r.now; left > 0 && left <= moveInterval {
		return outcome{wait: left}
	}
	budget, rebalancing := m.underWay(s)
	if c := m.next(s, budget); c != nil {
		t.since, m.begunAt = 0, r.now
		m.changes = 0 // another plan follows, because the proposal may be dropped
		return outcome{command: c}
	}
	if len(m.moves) > 0 || rebalancing || m.changes != r.changes {
		return outcome{wait: r.o.Poll}
	}
	if s.placements.policy.Rebalancing {
		return m.endRebalance(t, s)
	}
	if m.waits > 0 {
		return outcome{wait: r.o.Poll}
	}
	return outcome{wait: earlier(nextAbsence, planLifetime)} // no entry announces that a node has become suitable
}

// endRebalance ends a rebalance that has no move left. It waits for a joining node that answers. For one that does not,
// and for a queue that may be able to move later, it waits Options.Patience.
func (m *replicaMoves) endRebalance(t *task, s *State) outcome {
	r, waits := m.r, m.waits > 0
	for _, n := range s.nodes.byNumber {
		if n.Status.State != NodeJoining || s.nodes.len() < 3 { // the second node joins only together with a third
			continue
		}
		if waits = true; r.rt.Reachable(n.Number()) {
			t.since = 0
		}
	}
	if long, _ := r.overdue(t); waits && !long {
		return outcome{wait: r.o.Poll}
	}
	t.since = 0
	return outcome{command: &Command{SetPlacement: &SetPlacement{Rebalancing: new(false)}}}
}

// reportRepairs calls Options.Repairs for the repairs that have begun or ended.
func (m *replicaMoves) reportRepairs(s *State) {
	for _, n := range s.nodes.sorted() {
		number, replicas := n.Number(), s.LoadOf(n.Number()).Replicas
		repairing := m.absent[number] && replicas > 0
		if repairing != m.repairing[number] && m.absent[number] && m.r.o.Repairs != nil {
			m.r.o.Repairs(n.Metadata.Name, replicas)
		}
		insert(&m.repairing, number, repairing)
	}
}

// timeAbsences updates which nodes are absent. It returns the milliseconds until the next one may be, or 0.
func (m *replicaMoves) timeAbsences(s *State) (next int64) {
	r, after := m.r, time.Duration(s.placements.policy.RepairAfter).Milliseconds()
	since := make(map[uint64]int64)
	for number := range s.nodes.byNumber {
		if at, known := m.unreachableSince[number]; !r.rt.Reachable(number) && known && at <= r.now {
			since[number] = at
		} else if !r.rt.Reachable(number) {
			since[number] = r.now
		}
	}
	m.unreachableSince = since
	repairs := after > 0 && !m.tooManyUnreachable(s)
	for number := range s.nodes.byNumber {
		at, unreachable := since[number]
		counts := unreachable && repairs
		if left := at + after - r.now; counts && left > 0 {
			next = earlier(next, left)
		}
		if absent := counts && r.now >= at+after; absent != m.absent[number] {
			insert(&m.absent, number, absent)
			m.plannedAt = 0
			r.restart(keyCluster)
		}
	}
	return next
}

// tooManyUnreachable reports whether more than a third of the nodes are unreachable and need a repair. The network is
// then more likely at fault than they are. A node that has been repaired does not count.
func (m *replicaMoves) tooManyUnreachable(s *State) bool {
	if 3*len(m.unreachableSince) <= s.nodes.len() {
		return false
	}
	p, needy := s.planner(anywhere), make(map[uint64]bool)
	takers := p.takers()
	for _, q := range s.queues {
		if q.Spec.Replicas == 1 || q.Spec.Replicas >= takers {
			continue // there is nothing to copy from, or nowhere to copy to
		}
		pins, _ := p.pinned(q)
		for _, r := range q.Status.Placement {
			if _, unreachable := m.unreachableSince[r.Number]; unreachable && !slices.Contains(pins, r.Number) {
				needy[r.Number] = true
			}
		}
		if 3*len(needy) > s.nodes.len() {
			return true
		}
	}
	return false
}

// plan makes a new plan if that is due. It returns false if it has to wait for the nodes' usage.
func (m *replicaMoves) plan(s *State) bool {
	r := m.r
	age := (r.now - m.plannedAt) / int64(1+len(s.queues)/planQueues)
	due := m.plannedAt == 0 || age < 0 || age >= planLifetime ||
		len(m.moves) == 0 && age >= r.o.Poll && (m.changes != r.changes || m.waits > 0 && age >= r.backoff(m.waits))
	if !due {
		return true
	}
	h := nodeHealth{r.rt.Reachable, r.suitable, m.isAbsent}
	plan := s.planMoves(nil, h, s.placements.policy.Rebalancing) // the nodes are asked only if something may move
	possible := len(plan.Moves)
	if (possible > 0 || m.repairs(s)) && r.o.Usage != nil { // only the nodes know that a queue is dormant
		u := r.o.Usage()
		if u == nil {
			return false
		}
		m.usage, plan = u, s.planMoves(u, h, s.placements.policy.Rebalancing)
	}
	m.moves, m.plannedAt, m.changes = plan.Moves, r.now, r.changes
	if m.waits++; len(plan.Moves) >= possible {
		m.waits = 0
	}
	m.noteLackOfRoom(plan.Blocked)
	return true
}

// noteLackOfRoom sets withoutRoom, and has the draining nodes report a change.
func (m *replicaMoves) noteLackOfRoom(blocked []placement.Blocked) {
	was := m.withoutRoom
	m.withoutRoom = nil
	for _, b := range blocked {
		if b.Why == placement.NoRoom && m.withoutRoom[b.From.Number] == "" {
			insert(&m.withoutRoom, b.From.Number, b.Queue.Name)
		}
	}
	if !maps.Equal(was, m.withoutRoom) {
		m.r.restart(keyCluster)
	}
}

// underWay counts the moves that have begun, and reports whether one of them belongs to a rebalance. A move without a
// leader or with an unreachable target does not use the budget, because it copies nothing.
func (m *replicaMoves) underWay(s *State) (budget placement.Budget, rebalancing bool) {
	budget = make(placement.Budget)
	for _, q := range s.queuesIn(s.index.moving) {
		if !s.nodes.hasMajority(&q.Status, m.r.rt.Reachable) {
			continue
		}
		for _, p := range q.Status.Placement {
			rebalancing = rebalancing || p.Reason == MoveRebalance
			if p.Learner && m.usage != nil {
				budget.Add(p.Number, m.usage.Queues[q.Metadata.UID].Bytes)
			} else if p.Learner {
				budget.Add(p.Number, 0)
			}
		}
	}
	return budget, rebalancing
}

// next takes the first move that can begin from the plan, and returns its entry. It drops the moves before it that no
// longer apply.
func (m *replicaMoves) next(s *State, budget placement.Budget) (c *Command) {
	waiting := make(map[uint64]bool) // queues with an earlier move in the plan
	m.moves = slices.DeleteFunc(m.moves, func(move placement.Move) bool {
		if c != nil {
			return false
		}
		q := s.objectOf(move.Queue.UID).queue
		if q == nil {
			return true
		}
		if waiting[move.Queue.UID] || q.Status.Step != Steady || !m.r.rt.Reachable(move.To.Number) ||
			!budget.Allows(move.To.Number, move.Queue.Bytes) {
			waiting[move.Queue.UID] = true
			return false
		}
		c = m.entry(s, q, move)
		return true
	})
	return c
}

// entry returns the Place that begins a move, or nil if the queue or the nodes have changed since the plan.
func (m *replicaMoves) entry(s *State, q *Queue, move placement.Move) *Command {
	p := s.planner(m.r.suitable)
	pick := lists.Map(q.Status.Placement, func(r Replica) uint64 { return r.Number })
	from, to := slices.Index(pick, move.From.Number), s.nodes.get(move.To.Number)
	pins, _ := p.pinned(q)
	if fits, _ := p.fits(q); !fits || from < 0 || to == nil || !acceptsReplicas(to) ||
		slices.Contains(pick, to.Number()) || slices.Contains(pins, pick[from]) || q.Metadata.DeletionTimestamp != 0 {
		return nil
	}
	pick[from] = to.Number()
	c := placing(q, p.withLeader(q, pick))
	switch move.Reason {
	case placement.Repair:
		c.Place.Reason = MoveRepair
	case placement.Zones, placement.Counts:
		c.Place.Reason = MoveRebalance
	case placement.Drain:
	}
	return c
}

// giveUpLearner returns the entry that marks a learner as lost, because its node is absent or has been unreachable for
// learnerPatience. Such a learner keeps its queue in the step Switching. It may have become a voter already, so the
// others must be a majority without it. Without an entry, next is the milliseconds until there may be one, or 0.
func (m *replicaMoves) giveUpLearner(s *State) (first *Lost, next int64) {
	r := m.r
	var away []uint64
	for number, since := range m.unreachableSince {
		switch left := since + learnerPatience*r.o.Patience - r.now; {
		case s.LoadOf(number).Replicas == 0:
		case left > 0 && !m.absent[number]:
			next = earlier(next, left)
		default:
			away = append(away, number)
		}
	}
	if len(away) == 0 {
		return nil, next
	}
	for _, q := range s.queuesIn(s.index.moving) {
		if q.Status.Step != Switching || first != nil && first.UID < q.Metadata.UID {
			continue
		}
		for _, p := range q.Status.Placement {
			if p.Next == Rises && p.Lost == "" && slices.Contains(away, p.Number) &&
				s.nodes.hasMajority(&q.Status, r.rt.Reachable) {
				first = &Lost{KindQueue, q.Metadata.UID, p.Replica, reasonAbsent}
			}
		}
	}
	return first, next
}

// cancelledRepair returns the entry that ends a repair because the old replica has caught up before its replacement,
// or nil. The queue's leader calls it with the members of its group.
func (p planner) cancelledRepair(q *Queue, have []Member) *Command {
	rows := q.Status.Placement
	returned := slices.ContainsFunc(rows, func(r Replica) bool {
		m := memberOf(have, r.Replica)
		return r.Reason == MoveRepair && m != nil && m.CaughtUp && !m.Lags
	})
	if q.Status.Step != Adding || !returned || p.nodes.readyToSwitch(rows, have) {
		return nil
	}
	if want := p.unchanged(rows); want != nil {
		return placing(q, want)
	}
	return nil
}
