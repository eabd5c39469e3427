package admin

import (
	"context"
	"slices"

	"weida/broker/admin/activity"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/raftstore"
)

// This file reports on the queues of pools. It opens none of them.

// pooledLive is liveOfQueue for a pooled queue.
func (o *Operations) pooledLive(k *control.Queue, noticed bool) (live status.Live, leads bool) {
	member, found := o.cluster.Pooled(k)
	if !found || member.Pool.Leadership().Local == nil {
		return live, false
	}
	raft := member.Pool.Group().Status()
	if member.Open != nil {
		live, leads = o.leaderLive(member.Open, &raft)
	} else {
		live = *member.Closed
		o.addGroupState(&live, &raft)
		setNotices(&live, k.Metadata.Name, o.closedNotices(k, &live, noticed))
		leads = raft.Role == raftstore.Owner || raft.Role == raftstore.LeaderRole
	}
	live.DiskBytes = 0 // the log is the pool's
	return live, leads
}

// closedNotices is addNotices for a closed queue. noticed says that it may lack defaults.
func (o *Operations) closedNotices(k *control.Queue, l *status.Live, noticed bool) []status.Notice {
	counts := queue.Counts{Ready: l.Ready, Blocked: l.Blocked, Bytes: l.Bytes + queue.MessageCost*l.Present()}
	list := slices.Concat(fullNotices(&k.Spec, counts, 0, 0), restoringNotices(&k.Spec))
	if noticed {
		list = append(list, o.defaultsNotices(k.Metadata.Name)...)
	}
	return list
}

// pooledFacts returns the state of those of some queues whose pools this node leads. brief leaves out the queues that
// need no attention.
func (o *Operations) pooledFacts(list replicaList, brief bool) (facts []status.PooledQueue) {
	for _, k := range list.pooled {
		uid := k.Metadata.UID
		if live, leads := o.pooledLive(k, list.noticed[uid]); leads && (!brief || status.NeedsAttention(&live)) {
			facts = append(facts, status.PooledQueue{UID: uid, Live: live})
		}
	}
	return facts
}

// pooledCounts is polledCounts for the queues of the pools that this node leads.
func (o *Operations) pooledCounts(list replicaList, reached []uint64) (counts []status.QueueCounts) {
	for _, k := range list.pooled {
		member, found := o.cluster.Pooled(k)
		if !found {
			continue
		}
		placement := list.registry.GroupRecord(k).Status.Placement
		l := member.Pool.Leadership()
		switch {
		case l.Local == nil || (member.Pool.Replicated() && !hasMajority(placement, reached)):
		case member.Open != nil:
			counts = append(counts, countsOf(member.Open, k, l))
		default:
			member.Closed.Term = uint64(l.Term)
			counts = append(counts, dormantCounts(k.Metadata.UID, member.Closed))
		}
	}
	return counts
}

// withClosedMembers adds the closed queues of the pools that this node leads to its dormant ones.
func (o *Operations) withClosedMembers(d activity.Dormant) activity.Dormant {
	used, queues := o.cluster.Queues.ClosedLed()
	d.Queues += uint64(queues)
	for _, l := range used {
		d.Depth += l.Present()
	}
	find := d.Find
	d.Find = func(uid uint64) (activity.Counts, bool) {
		if l := used[uid]; l != nil {
			return activity.Counts{In: l.In, Depth: l.Present()}, true
		}
		return find(uid)
	}
	return d
}

// pooledPerCall limits the queues whose counts one call to a node asks for.
const pooledPerCall = 10_000

// addPooledCounts completes the facts of a cluster with the counts of all pooled queues.
func (o *observer) addPooledCounts(ctx context.Context, k *status.Cluster) *status.Cluster {
	var uids []uint64
	for i := range k.Registry.Queues {
		if q := &k.Registry.Queues[i]; !q.HasGroup() {
			uids = append(uids, q.Metadata.UID)
		}
	}
	for some := range slices.Chunk(uids, pooledPerCall) {
		call, cancel := context.WithTimeout(ctx, factsTimeout)
		for _, f := range o.node.QueueFacts(call, some) {
			if i := slices.IndexFunc(k.Facts, func(to status.Facts) bool { return to.Node == f.Node }); i >= 0 {
				k.Facts[i].Pooled = append(k.Facts[i].Pooled, f.Pooled...)
			}
		}
		cancel()
	}
	return k
}
