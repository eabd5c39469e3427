package operations

import (
	"iter"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/operations/dormantparts"
	"weida/internal/lists"
)

// This file divides a node's replicas into those that a report has to visit, and the dormant ones.

// replicaList has every queue of the registry, either briefly or singly. It never changes.
type replicaList struct {
	dormant dormantparts.Parts
	// singles are the queues that are not in dormant, and those that are in noticed.
	singles []*control.Queue
	noticed map[uint64]bool // the uids of the queues that do not get what their defaults ask for
}

// replicaLists keeps what the next list can use again. It keeps no copy of the registry alive.
type replicaLists struct {
	mu    sync.Mutex
	index dormantparts.Index
	// guarded by mu
	version uint64 // of the registry
	cursor  dormant.Cursor
	singles []int // indexes in the registry
	noticed map[uint64]bool
}

// replicas returns the list of this node. It reads all queues only if the registry or the dormant replicas have
// changed.
func (o *Node) replicas() replicaList {
	l := &o.replicaLists
	l.mu.Lock()
	defer l.mu.Unlock()
	reg, parts := o.registry.Copy(), o.dormantParts()
	if reg.Version != l.version {
		l.noticed = o.lackingDefaults(reg.Queues)
	}
	if reg.Version != l.version || parts.Cursor != l.cursor {
		l.version = reg.Version
		l.cursor = parts.Cursor
		l.singles = l.singles[:0]
		for i := range reg.Queues {
			uid := reg.Queues[i].Metadata.UID
			if _, r := parts.Find(uid); r == nil || l.noticed[uid] {
				l.singles = append(l.singles, i)
			}
		}
	}
	return replicaList{parts, lists.Map(l.singles, func(i int) *control.Queue { return &reg.Queues[i] }), l.noticed}
}

func (o *Node) dormantParts() dormantparts.Parts {
	return o.replicaLists.index.Update(o.cluster.DormantSet)
}

// only returns the list for some queues.
func (l replicaList) only(uids []uint64) replicaList {
	sorted := slices.Sorted(slices.Values(uids))
	l.dormant = l.dormant.Only(uids)
	l.singles = lists.Filter(l.singles, func(k *control.Queue) bool {
		_, found := slices.BinarySearch(sorted, k.Metadata.UID)
		return found
	})
	return l
}

func (o *Node) lackingDefaults(queues []control.Queue) map[uint64]bool {
	uids := make(map[uint64]bool)
	for i := range queues {
		k := &queues[i]
		if (k.Status.Defaults != nil || k.Spec.Stream) && len(o.defaultsNotices(k.Metadata.Name)) > 0 {
			uids[k.Metadata.UID] = true
		}
	}
	return uids
}

// Flows implements admin.Node.
func (o *Node) Flows() status.Flows { return o.cluster.Queues.Flows() }

// Served implements admin.Node.
func (o *Node) Served() iter.Seq2[uint64, status.Live] {
	return func(yield func(uint64, status.Live) bool) {
		list, links, now := o.replicas(), o.sharedLinks(), o.fixedTime()
		for _, k := range list.singles {
			if live, ok := o.liveOfQueue(k); ok && !yield(k.Metadata.UID, live) {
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

// links returns the nodes that this one reaches now.
func (o *Node) links() dormantparts.Links {
	l := dormantparts.Links{Self: o.number(), Reached: o.reachedNodes()}
	l.Vouched = lists.Filter(l.Reached, func(node uint64) bool { return node == l.Self || o.vouches(node) })
	return l
}

// sharedLinks is links for figures that are summed over the nodes. A node that any other reaches counts as reached, so
// that the two ends of a cut link do not answer for each other's queues.
func (o *Node) sharedLinks() dormantparts.Links {
	l := o.links()
	o.compared.mu.Lock()
	defer o.compared.mu.Unlock()
	for _, node := range l.Vouched {
		l.Reached = append(l.Reached, o.compared.reached[node]...)
	}
	return l
}
