package admin

import (
	"iter"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/internal/lists"
)

// This file divides a node's replicas into those that a report has to visit, and the dormant ones.

// replicaList has every queue of the registry, either briefly or singly. It never changes.
type replicaList struct {
	dormant dormant.Parts
	// singles are the queues that are not in dormant, and those that are in noticed.
	singles []*control.Queue
	pooled  []*control.Queue // have no replicas of their own
	noticed map[uint64]bool  // the uids of the queues that do not get what their defaults ask for

	registry status.Registry
	isPart   bool // it has only some queues
}

// replicaLists keeps what the next list can use again. It keeps no copy of the registry alive.
type replicaLists struct {
	mu sync.Mutex
	// guarded by mu
	version uint64 // of the registry
	cursor  dormant.Cursor
	singles []int // indexes in the registry
	pooled  []int // likewise
	noticed map[uint64]bool
}

// replicas returns the list of this node. It reads all queues only if the registry or the dormant replicas have
// changed.
func (o *Operations) replicas() replicaList {
	l := &o.replicaLists
	l.mu.Lock()
	defer l.mu.Unlock()
	reg, parts := o.registry.Copy(), o.c.Closer.Parts()
	if reg.Version != l.version {
		l.noticed = o.lackingDefaults(reg.Queues)
	}
	if reg.Version != l.version || parts.Cursor != l.cursor {
		l.version = reg.Version
		l.cursor = parts.Cursor
		l.singles = l.singles[:0]
		l.pooled = l.pooled[:0]
		for i := range reg.Queues {
			uid := reg.Queues[i].Metadata.UID
			if !reg.Queues[i].HasGroup() {
				l.pooled = append(l.pooled, i)
			} else if _, r := parts.Find(uid); r == nil || l.noticed[uid] {
				l.singles = append(l.singles, i)
			}
		}
	}
	record := func(i int) *control.Queue { return &reg.Queues[i] }
	return replicaList{
		dormant: parts, singles: lists.Map(l.singles, record), pooled: lists.Map(l.pooled, record), noticed: l.noticed,
		registry: reg,
	}
}

// only returns the list for some queues.
func (l replicaList) only(uids []uint64) replicaList {
	sorted := slices.Sorted(slices.Values(uids))
	l.dormant = l.dormant.Only(uids)
	selected := func(k *control.Queue) bool {
		_, found := slices.BinarySearch(sorted, k.Metadata.UID)
		return found
	}
	l.singles = lists.Filter(l.singles, selected)
	l.pooled = lists.Filter(l.pooled, selected)
	l.isPart = true
	return l
}

func (o *Operations) lackingDefaults(queues []control.Queue) map[uint64]bool {
	uids := make(map[uint64]bool)
	for i := range queues {
		k := &queues[i]
		if (k.Status.Defaults != nil || k.Spec.Stream) && len(o.defaultsNotices(k.Metadata.Name)) > 0 {
			uids[k.Metadata.UID] = true
		}
	}
	return uids
}

// Flows implements Node.
func (o *Operations) Flows() status.Flows { return o.cluster.Queues.Flows() }

// Served implements Node.
func (o *Operations) Served() iter.Seq2[uint64, status.Live] {
	return func(yield func(uint64, status.Live) bool) {
		list, links, now := o.replicas(), o.c.Closer.SharedLinks(), o.cluster.FixedTime()
		for _, k := range list.singles {
			if live, ok := o.liveOfQueue(k); ok && !yield(k.Metadata.UID, live) {
				return
			}
		}
		for _, k := range list.pooled {
			if live, ok := o.pooledLive(k, list.noticed[k.Metadata.UID]); ok && !yield(k.Metadata.UID, live) {
				return
			}
		}
		for _, part := range list.dormant.List {
			for i := range part.Replicas {
				r := &part.Replicas[i]
				if links.Answers(part.Members, r) && !list.noticed[r.UID] && !yield(r.UID, r.LiveAt(now)) {
					return
				}
			}
		}
	}
}

// dormantGroup is GroupOf for a dormant replica. It answers from the summary, so that monitoring opens no replica.
func (o *Operations) dormantGroup(s *dormant.Summary) status.Group {
	g := s.Group
	g.Dormant = true
	g.Live = nil
	if live, answers := o.dormantLive(s); answers {
		g.Live = &live
	}
	return g
}

// dormantLive is Live for a dormant replica. s may be nil.
func (o *Operations) dormantLive(s *dormant.Summary) (_ status.Live, answers bool) {
	live, answers := o.c.Closer.Live(s)
	if !answers {
		return live, false
	}
	live.Leader = o.c.Name
	setNotices(&live, s.Group.Queue, o.defaultsNotices(s.Group.Queue))
	return live, true
}

// dormantCounts is polledCounts for the counts of a dormant replica.
func dormantCounts(uid uint64, l *status.Live) status.QueueCounts {
	return status.QueueCounts{
		UID: uid, Term: l.Term, Ready: l.Ready, Delayed: l.Delayed, Dead: l.Dead, In: l.In, Accepted: l.Accepted,
		Failed: l.Released + l.Rejected + l.TimedOut, Dormant: true,
	}
}
