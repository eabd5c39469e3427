package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file decides which replicas are dormant, and opens those for which there is work without a request.

const (
	// dormancyPoll is the time between two looks at the registry, the links and the disk.
	dormancyPoll = 250 * time.Millisecond
	// leaderAway is how long the link to the node of a dormant leader may be down before its followers open and elect.
	leaderAway = 2 * time.Second
	// memberAway is that time for any other replica, and for a node that has had no link since the start. The queue's
	// leader then has to report the absence.
	memberAway = 30 * time.Second
)

// KeepsSummaries reports whether a node with so many replicas leaves idle ones closed.
func (m *Manager) KeepsSummaries(replicas int) bool {
	return replicas >= cmp.Or(m.c.DormantFrom, dormant.ReplicasMin)
}

// loadSummaries returns the function that finds the summary of a replica, if it still holds.
func (m *Manager) loadSummaries() func(uid uint64) *dormant.Summary {
	var summaries map[uint64]*dormant.Summary
	if m.KeepsSummaries(len(m.startup.order)) {
		var err error
		if summaries, err = m.Summaries.Load(); err != nil {
			m.c.Dir.Log.Warn("cannot read the summaries of idle queues, so all are opened", "file", dormant.FileName)
		}
	}
	cluster, outdated := dormant.ClusterDigest(new(m.Registry.Copy())), len(summaries) > 0 && m.c.OthersWentOn()
	return func(uid uint64) *dormant.Summary {
		s := summaries[uid]
		if s == nil || s.Cluster != cluster || (outdated && s.Group.Replication != nil) {
			return nil
		}
		k, exists := m.Registry.QueueOf(uid)
		if !exists || k.Metadata.ResourceVersion != s.Version || !m.Replicas.opensAtStart(&k) ||
			m.Replicas.Diverged(&k) != nil || !m.c.Store.HasTail(raftstore.GroupID(uid), s.Tail) {
			return nil
		}
		return s
	}
}

// WentOnWithout reports whether this node has replicas that have been open while another node was away. The summaries
// of that node may then be outdated, although its logs are unchanged.
func (m *Manager) WentOnWithout(node uint64) bool {
	_, missed := m.missedNodes.Load(node)
	dormant, unopened := m.startup.counts()
	return missed || (dormant+unopened == 0 && m.Queues.Len() > 0)
}

// Dormant returns the summary of this node's replica of a queue, or nil if that is not dormant.
func (m *Manager) Dormant(uid uint64) *dormant.Summary { return m.DormantSet.Get(uid) }

// ReplicaOf returns this node's open replica of a queue, or else the summary of its dormant one. Both may be nil.
func (m *Manager) ReplicaOf(k *control.Queue) (*engine.Queue, *dormant.Summary) {
	summary := m.Dormant(k.Metadata.UID) // first, so that a replica which opens meanwhile is not missed
	if q := m.Queues.Of(k); q != nil {
		return q, nil
	}
	return nil, summary
}

// AllDormant returns the summaries of all dormant replicas, in no order.
func (m *Manager) AllDormant() []*dormant.Summary { return m.DormantSet.All() }

// Wake opens a dormant replica, and waits until it knows a leader or ctx ends.
func (m *Manager) Wake(ctx context.Context, uid uint64) {
	if m.Dormant(uid) == nil {
		return
	}
	m.Hasten(uid)
	if m.Registry.Await(ctx, func(*control.State) bool { return !m.startup.postponed(uid, false) }) != nil {
		return
	}
	for q := m.Queues.byGroup(uid); q != nil; {
		l := q.Leadership()
		m.expedite(q)
		if l.Local != nil || l.Leader.Node != 0 || !wait.For(ctx, l.Changed) {
			return
		}
	}
}

// watchDormant opens the replicas whose summaries have ceased to hold, until none is dormant or ctx ends.
func (m *Manager) watchDormant(ctx context.Context) {
	w := dormancyWatch{m: m, began: time.Now(), lastUp: make(map[uint64]time.Time)}
	for wait.Sleep(ctx, dormancyPoll) {
		if count, _ := m.startup.counts(); count == 0 {
			return
		}
		m.OpenDormant(ctx, w.due())
	}
}

// OpenDormant opens those of the replicas that are dormant, until ctx ends.
func (m *Manager) OpenDormant(ctx context.Context, uids []uint64) {
	m.startup.inTurns(uids, func(uid uint64) {
		if ctx.Err() == nil {
			m.startup.open(uid)
		}
	})
}

// dormancyWatch is the state of watchDormant.
type dormancyWatch struct {
	m       *Manager
	began   time.Time
	lastUp  map[uint64]time.Time // when each node was last seen with a link
	version uint64               // of the registry at the last look
}

// due returns the uids of the dormant replicas that have to be opened.
func (w *dormancyWatch) due() (uids []uint64) {
	reg := w.m.Registry.Copy()
	leaders, members := w.awayNodes(reg.Nodes)
	full := w.m.Replicas.host.Disk().State&raftstore.DiskNoSpace != 0 // opening needs space, and the status must tell
	if reg.Version == w.version && len(leaders) == 0 && !full {
		return nil
	}
	w.version = reg.Version
	cluster := dormant.ClusterDigest(&reg)
	isAway := func(r control.Replica) bool {
		return slices.Contains(members, r.Number) || (r.Lead && slices.Contains(leaders, r.Number))
	}
	for i := range reg.Queues {
		k := &reg.Queues[i]
		s := w.m.Dormant(k.Metadata.UID)
		if s != nil && (full || s.Cluster != cluster || s.Version != k.Metadata.ResourceVersion ||
			slices.ContainsFunc(k.Status.Placement, isAway)) {
			uids = append(uids, k.Metadata.UID)
		}
	}
	return uids
}

// awayNodes returns the numbers of the nodes that have had no link for leaderAway, and for memberAway.
func (w *dormancyWatch) awayNodes(nodes []control.Node) (leaders, members []uint64) {
	for i := range nodes {
		number, peers := nodes[i].Number(), w.m.Peers
		if id := raftstore.NodeID(number); peers == nil || id == peers.number || peers.links.Reachable(id) {
			w.lastUp[number] = time.Now()
		}
		lastUp, wasUp := w.lastUp[number]
		away := time.Since(cmp.Or(lastUp, w.began))
		if away >= memberAway {
			members = append(members, number)
		}
		if away >= memberAway || (wasUp && away >= leaderAway) {
			leaders = append(leaders, number)
			w.m.missedNodes.Store(number, true)
		}
	}
	return leaders, members
}
