package main

import (
	"cmp"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/queue/engine"
	"weida/raftstore"
	"weida/segment"
)

// As in broker/cluster/dormant/closer.
const (
	compareEvery = 500 * millisecond
	closeTries   = 10
)

// checkTailAfter is long, because a node with many replicas takes long to read all tails.
const checkTailAfter = 60 * second

// closer closes the unused replicas of one incarnation of a node, and has its reconciler open them again.
type closer struct {
	n      *node
	tails  *dormant.Tails
	closed map[uint64]*closedReplica // by uid, until the reconciler opens it
	uses   map[*replica]lastUse
}

type closedReplica struct {
	*dormant.Summary
	past     *engine.Past      // nil unless it has been open in this process
	asked    bool              // it is about to open
	compared map[uint64]uint64 // for each node that has answered, the epoch of its link then
	refusals int               // by followers that cannot close
}

type lastUse struct {
	at      micros
	written raftstore.Index
}

func newCloser(n *node) *closer {
	tails := dormant.NewTails(n.store, segment.Boot(n.disk.BootID()))
	return &closer{n: n, tails: tails, closed: map[uint64]*closedReplica{}}
}

// start leaves the replicas closed whose summaries still hold.
func (c *closer) start() {
	n, trusted := c.n, c.tails.Load()
	var all []*dormant.Summary
	for _, uid := range sortedKeys(n.summaries) {
		s, g := n.summaries[uid], raftstore.GroupID(uid)
		exists, _ := n.store.HasLog(g)
		if c.matchesRegistry(s) && s.UntilDue(n.wallClock()) > dormant.OpensAhead &&
			((exists && trusted.Has(s)) || n.store.HasTail(g, s.Tail)) {
			n.stats.rule(closedAtStart)
			all = append(all, s)
			if closed := c.add(s); trusted.Has(s) {
				n.schedule(checkTailAfter, func() { c.checkTail(closed) })
			}
		}
	}
	c.recordTails(all...)
	c.run()
}

// checkTail reads a tail that the start has trusted.
func (c *closer) checkTail(closed *closedReplica) {
	if c.untouched(closed.Summary) && !c.n.store.HasTail(raftstore.GroupID(closed.Group.ID), closed.Tail) {
		c.withdraw(closed, openedByComparison)
	}
}

func (c *closer) untouched(s *dormant.Summary) bool {
	closed := c.dormant(s.Group.ID)
	return closed != nil && closed.Summary == s
}

func (c *closer) recordTails(summaries ...*dormant.Summary) {
	_ = c.tails.Add(c.untouched, summaries...) // the next start then reads the logs
}

func (c *closer) matchesRegistry(s *dormant.Summary) bool {
	state := c.n.controller.state
	return state.QueueVersion(s.Group.ID) == s.Version && dormant.ClusterDigest(state) == s.Cluster
}

func (c *closer) add(s *dormant.Summary) *closedReplica {
	closed := &closedReplica{Summary: s, compared: map[uint64]uint64{}}
	c.closed[s.Group.ID] = closed
	if s.Due != 0 {
		c.n.AfterFunc(s.UntilDue(c.n.wallClock())-dormant.OpensAhead, func() { c.withdraw(closed, openedByDeadline) })
	}
	return closed
}

// dormant returns nil unless a replica is closed, and nobody has asked for it.
func (c *closer) dormant(uid uint64) *closedReplica {
	if closed := c.closed[uid]; closed != nil && !closed.asked {
		return closed
	}
	return nil
}

// ask has a replica opened, and reports whether it is closed.
func (c *closer) ask(uid uint64, why rule) bool {
	if closed := c.dormant(uid); closed != nil {
		c.n.note("%v g%d: %s", c.n, uid, why)
		c.n.stats.rule(why)
		closed.asked = true
		c.n.schedule(0, func() { c.n.controller.wakeQueue(uid) }) // the reconciler may be the caller
	}
	return c.closed[uid] != nil
}

// withdraw is ask, unless the replica has been open since.
func (c *closer) withdraw(closed *closedReplica, why rule) {
	if c.closed[closed.Group.ID] == closed {
		c.ask(closed.Group.ID, why)
	}
}

// reopen is called before the log of a replica is opened.
func (c *closer) reopen(r *replica) error {
	if err := c.tails.Withdraw(uint64(r.id)); err != nil {
		return err
	}
	if closed := c.closed[uint64(r.id)]; closed != nil && closed.past != nil {
		r.queue.Continue(closed.past)
	}
	delete(c.closed, uint64(r.id))
	return nil
}

// run closes the unused leaders and owners, and compares the summaries with the registry and the other members.
func (c *closer) run() {
	n, before := c.n, c.uses
	n.schedule(compareEvery, c.run)
	c.uses = map[*replica]lastUse{}
	for _, r := range n.allReplicas() {
		use, written := before[r], r.marks.Written
		if c.used(r) || use.written != written {
			use = lastUse{n.now, written}
		}
		c.uses[r] = use
		if r.leads() && n.now-use.at >= microsOf(dormant.CrowdedCloseAfter) {
			c.close(r)
		}
	}
	for _, uid := range sortedKeys(c.closed) {
		if closed := c.dormant(uid); closed != nil && n.up {
			c.compare(closed)
		}
	}
}

func (c *closer) used(r *replica) bool { return r.queue.TakeUsed() && c.n.o.bug != "closeWithConsumer" }

// close closes a replica if it has a summary, and reports whether it has.
func (c *closer) close(r *replica) bool {
	n := c.n
	if !n.closesIdle || n.replicas[r.id] != r || n.handingOver {
		return false
	}
	s := c.summarize(r)
	if s == nil || c.used(r) {
		return false
	}
	n.note("%v closes at %d, due in %v", r, s.Group.Written, s.UntilDue(n.wallClock()))
	n.check.closes(r, s)
	closed := c.add(s)
	n.summaries[s.Group.ID] = s
	n.host.StopQuietly(r.id)
	n.closeReplica(r)
	closed.past = r.queue.Past()
	if n.died() {
		return true
	}
	if end := r.queue.Group().Status(); end.ReadOnly != nil || compareEnd(end.Marks, s) != 0 {
		c.withdraw(closed, openedByPeer)
	}
	c.recordTails(s)
	n.wake()
	return true
}

// summarize returns nil unless the replica could be dormant now.
func (c *closer) summarize(r *replica) *dormant.Summary {
	n, state := c.n, c.n.controller.state
	raft, idleness := r.queue.Group().Status(), n.o.bug.idleness(r.queue)
	k, _ := state.QueueOf(uint64(r.id))
	_, replaceable := dormant.Replaceable(r.queue, &k)
	if !dormant.MayClose(idleness) || !dormant.Settled(&k) || !replaceable ||
		!dormant.AtRest(n.o.bug.rest(raft), &k, n.controller.Reachable) ||
		raft.ReadOnly != nil || n.host.DiskOf(n.id)&raftstore.DiskNoSpace != 0 {
		return nil
	}
	s := &dormant.Summary{
		Version: k.Metadata.ResourceVersion, Cluster: dormant.ClusterDigest(state), At: n.wallClock().UnixMilli(),
		Tail: n.store.Tail(r.id, raft.Marks.Written), Group: status.GroupOf(raft, k.Metadata.Name, raftstore.TickEvery),
	}
	if s.Tail == nil {
		return nil
	}
	if idleness.Timed {
		s.Due = s.At + idleness.Until.Milliseconds()
	}
	return s
}

// verdict is a member's answer to a summary.
type verdict int

const (
	agreed   verdict = iota
	outdated         // the queue has gone on without the summary's node
	unclosed         // the member follows the summary's node, and cannot close yet
	starting         // the member has yet to open its replica
)

// compare sends a summary to the members that have not answered since their links came up.
func (c *closer) compare(closed *closedReplica) {
	n := c.n
	if !c.matchesRegistry(closed.Summary) {
		c.withdraw(closed, openedByRecord)
		return
	}
	for _, other := range n.nodes {
		number := uint64(other.id)
		epoch, up := n.host.Epoch(other.id)
		if other == n || !up || !closed.HasMember(number) || closed.compared[number] == epoch {
			continue
		}
		n.net.send(n, other, "summary", func() {
			v := other.closer.judge(n, closed.Summary)
			n.net.send(other, n, "verdict", func() { c.settle(closed, number, epoch, v) })
		})
	}
}

// judge compares the summary of another node with this node's replica. It closes a follower of that node.
func (c *closer) judge(from *node, s *dormant.Summary) verdict {
	uid := s.Group.ID
	if own := c.dormant(uid); own != nil {
		order := compareEnd(raftstore.Marks{Term: raftstore.Term(own.Group.Term), Written: writtenOf(own.Summary)}, s)
		if order > 0 {
			return outdated
		}
		if order < 0 {
			c.withdraw(own, openedByComparison)
		}
		return agreed
	}
	r := c.n.replicas[raftstore.GroupID(uid)]
	switch {
	case c.closed[uid] != nil: // it opens the others through Raft
		return agreed
	case r == nil && c.n.logs[raftstore.GroupID(uid)]:
		return starting
	case r == nil:
		return outdated
	}
	raft := r.queue.Group().Status()
	if compareEnd(raft.Marks, s) != 0 || raft.Replication == nil || raft.Role == raftstore.LeaderRole {
		return outdated
	}
	if raft.Replication.Leader.Node == from.id {
		r.queue.TakeUsed() // a follower only redirects its requests
		if !c.close(r) {
			return unclosed
		}
	}
	return agreed
}

func (c *closer) settle(closed *closedReplica, node, epoch uint64, v verdict) {
	switch {
	case v == starting:
	case v == unclosed && closed.refusals < closeTries:
		closed.refusals++
	case v != agreed || closed.Misses(node):
		c.withdraw(closed, openedByComparison)
	default:
		closed.compared[node] = epoch
	}
}

func writtenOf(s *dormant.Summary) raftstore.Index { return raftstore.Index(s.Group.Written) }

// compareEnd compares the end of a log with that in a summary.
func compareEnd(m raftstore.Marks, s *dormant.Summary) int {
	return cmp.Or(cmp.Compare(uint64(m.Term), s.Group.Term), cmp.Compare(m.Written, writtenOf(s)))
}
