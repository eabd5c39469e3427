package status

import (
	"math/bits"
	"slices"

	"weida/broker/control"
	"weida/internal/lists"
)

// census joins the queues of a cluster's registry with the reports of its nodes.
//
// Dormant queues are alike if they have the same nodes and leader, the same nodes report them, and their reports agree.
// Only the first of them gets a view, and its verdict holds for the others.
type census struct {
	*Cluster
	views   []*view          // the control group, then the queues by name
	places  map[uint64]int32 // the index of each queue in the registry, by uid
	entries []censusEntry    // by that index
	noticed []*view          // of the pooled queues that need attention
}

// censusEntry is what the nodes report of one queue.
type censusEntry struct {
	view    *view // its own, that of its pool, or that of the first queue that is like it
	dormant dormantReports
	pooled  *Live // from the leader of its pool; may be nil
}

// dormantReports are the brief reports of one queue that agree.
type dormantReports struct {
	*DormantReplica                 // one that has Live, if any has; nil if there are none
	from            uint64          // has a bit for the index of each reporting node in Facts
	next            *dormantReports // those with another log
}

func (d *dormantReports) add(r *DormantReplica, from int) {
	for d.DormantReplica != nil && !d.endsLike(r) {
		if d.next == nil {
			d.next = new(dormantReports)
		}
		d = d.next
	}
	if d.DormantReplica == nil || d.Live == nil {
		d.DormantReplica = r
	}
	d.from |= 1 << from
}

// likeness is the same for queues that are alike. placed has a bit for the index of each of their nodes in Facts.
type likeness struct{ placed, from, leader uint64 }

func (c *Cluster) census() *census {
	queues := c.Registry.Queues
	s := &census{Cluster: c, places: make(map[uint64]int32, len(queues)), entries: make([]censusEntry, len(queues))}
	for i := range queues {
		s.places[queues[i].Metadata.UID] = int32(i)
	}
	s.views = []*view{{name: ControlName, id: ControlID, factor: c.controlFactor()}}
	for i := range c.Facts {
		s.take(i)
	}
	firsts := make(map[likeness]*view)
	for i := range s.entries {
		if !queues[i].HasGroup() {
			continue
		}
		e := &s.entries[i]
		like, plain := s.likenessOf(&queues[i], e)
		if first := firsts[like]; plain && first != nil {
			e.view = first
			first.alike = append(first.alike, int32(i))
			continue
		}
		if e.view == nil {
			e.view = c.queueView(&queues[i])
		}
		s.addDormant(e.view, &e.dormant)
		s.views = append(s.views, e.view)
		if plain {
			firsts[like] = e.view
		}
	}
	s.addPooled()
	return s
}

// take adds the reports of the node with an index in Facts.
func (c *census) take(node int) {
	f := &c.Facts[node]
	noteProblems(f, c.ownView)
	for i := range f.Groups {
		if v := c.ownView(f.Groups[i].ID); v != nil {
			v.see(f, &f.Groups[i])
		}
	}
	for _, part := range f.Dormant {
		for i := range part {
			if at, known := c.places[part[i].UID]; known {
				c.entries[at].dormant.add(&part[i], node)
			}
		}
	}
}

// ownView gives the group with an id a view, unless it has one. It returns nil if the registry lacks the group.
func (c *census) ownView(id uint64) *view {
	if id == ControlID {
		return c.views[0]
	}
	at, known := c.places[id]
	if !known || !c.Registry.Queues[at].HasGroup() {
		return nil
	}
	if c.entries[at].view == nil {
		c.entries[at].view = c.queueView(&c.Registry.Queues[at])
	}
	return c.entries[at].view
}

// likenessOf returns false if a queue has to be judged by itself.
func (c *census) likenessOf(q *control.Queue, e *censusEntry) (like likeness, plain bool) {
	d := &e.dormant
	if e.view != nil || d.DormantReplica == nil || d.next != nil || !asksNothing(q) ||
		(d.Live != nil && (d.Live.Pause != nil || d.Live.DataLoss.unacknowledged() > 0)) {
		return like, false
	}
	like = likeness{from: d.from, leader: d.Leader}
	for i := range q.Status.Placement {
		p := &q.Status.Placement[i]
		if p.Learner || p.Lost != "" {
			return like, false
		}
		for node := range c.Facts {
			if c.Facts[node].Node == p.Number {
				like.placed |= 1 << node
			}
		}
	}
	return like, bits.OnesCount64(like.placed) == q.Spec.Replicas
}

// asksNothing reports whether the spec of a durable queue is in force, and no change of it is under way.
func asksNothing(q *control.Queue) bool {
	return q.Status.Step == control.Steady && q.Status.ObservedGeneration >= max(q.Metadata.Generation, 1) &&
		q.Metadata.DeletionTimestamp == 0 && q.Spec.Lifetime == control.Lifetime{} &&
		len(q.Status.Placement) == q.Spec.Replicas
}

// addDormant completes the view of a queue with its brief reports. A node's full report takes precedence.
func (c *census) addDormant(v *view, reports *dormantReports) {
	for d := reports; d != nil && d.DormantReplica != nil; d = d.next {
		for node := range c.Facts {
			if f := &c.Facts[node]; d.from&(1<<node) != 0 && v.on(f.Node) == nil {
				v.see(f, d.group(v.queue, f.Node))
			}
		}
	}
	v.standIn()
	c.dropDormantLeader(v)
	if v.leader == nil || !v.leader.Dormant || v.leader.Live != nil {
		return
	}
	if 2*lists.Count(v.reports, func(r replicaOn) bool { return v.holdsDormantLog(r.node.Node) }) <= v.factor {
		return // its counts may be out of date
	}
	for d := reports; d != nil && d.DormantReplica != nil; d = d.next {
		if d.Live != nil && d.Term == v.leader.Term && d.Written == v.leader.Written {
			leader := *v.leader
			leader.Live = new(d.LiveAt(c.fixedNow()))
			leader.Live.Leader = c.nameOf(v.node)
			v.leader = &leader
		}
	}
}

// viewAt returns a view of the queue with an index in the registry. It makes one if the queue is like an earlier one.
func (c *census) viewAt(at int32) *view {
	q, e := &c.Registry.Queues[at], &c.entries[at]
	if e.view.queue == q {
		return e.view
	}
	if !q.HasGroup() {
		return e.view.ofPooled(q, e.pooled)
	}
	v := c.queueView(q)
	c.addDormant(v, &e.dormant)
	return v
}

// viewOfUID is viewAt by uid. It returns nil if there is no such queue. s may be nil.
func (c *census) viewOfUID(uid uint64) *view {
	if c == nil {
		return nil
	}
	if at, known := c.places[uid]; known {
		return c.viewAt(at)
	}
	return nil
}

// viewOf returns the group with a name, or nil.
func (c *census) viewOf(name string) *view {
	if name == ControlName {
		return c.views[0]
	}
	if at, found := FindGroup(&c.Registry, name); found {
		return c.viewAt(int32(at))
	}
	return nil
}

// liveAt returns the counts of the queue with an index in the registry, without making a view.
func (c *census) liveAt(at int) (_ Live, known bool) {
	e := &c.entries[at]
	switch v := e.view; {
	case e.pooled != nil:
		return *e.pooled, true
	case v.leader == nil || !c.Registry.Queues[at].HasGroup():
	case v.queue == &c.Registry.Queues[at] && v.leader.Live != nil:
		return *v.leader.Live, true
	case v.queue != &c.Registry.Queues[at] && e.dormant.Live != nil && 2*len(v.reports) > v.factor:
		return e.dormant.LiveAt(c.fixedNow()), true
	}
	return Live{}, false
}

// visit calls f for each view. If f finds something in one, it is also called for the queues that are like that one.
func (c *census) visit(f func(*view) (found bool)) {
	for _, v := range c.views {
		if f(v) {
			for _, at := range v.alike {
				f(c.viewAt(at))
			}
		}
	}
}

// live returns the live state of a node.
func (c *census) live(number uint64) *MemberLive {
	f := c.factsOf(number)
	if f == nil {
		return &MemberLive{Why: "nobody asked it"}
	}
	l := &MemberLive{Reached: f.Why == "", Why: f.Why, Disk: f.Disk, Unopened: f.Unopened, Build: f.Build}
	l.Memory, l.Process = f.Memory, f.Process
	// A replica counts while it is placed on the node or open there. It is closed during a restart, and while an owner
	// becomes a group for a move.
	here := func(r control.Replica) bool { return r.Number == number }
	for _, v := range c.views {
		g, queues := v.on(number), 1+len(v.alike)
		if v.exclusive() { // a drain does not move it
			continue
		}
		if v.queue != nil && (g != nil || (l.Reached && slices.ContainsFunc(v.queue.Status.Placement, here))) {
			l.Replicas += queues
		}
		if g != nil && g.leads() {
			l.Leads += queues
		}
		if g != nil && g.Dormant {
			l.Dormant += queues
		}
	}
	for i := range f.Groups {
		g := &f.Groups[i]
		if _, known := c.places[g.ID]; !known && g.ID != ControlID {
			l.Replicas++
			if g.leads() {
				l.Leads++
			}
		}
	}
	return l
}
