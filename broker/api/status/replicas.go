package status

import (
	"cmp"
	"slices"

	"weida/broker/control"
)

// Start describes the start of a node's process.
type Start struct {
	ID          string `json:"id"`          // random for each start
	Incarnation uint64 `json:"incarnation"` // counts the starts of the data directory
	AfterCrash  bool   `json:"afterCrash"`  // the process before it did not stop in order
	// Cache identifies the page cache of the data directory. It changes with a reboot. On ext4 and xfs, it also changes
	// when the file system is unmounted.
	Cache string `json:"cache"`
}

// The troubles of a node that has left the cluster.
const (
	ReasonPutBack = "PutBack" // its data directory had gone back in time
	ReasonRemoved = "Removed" // it has been removed or replaced
)

// ReplicaList is the response of GET /v1/queues/NAME/replicas.
type ReplicaList struct {
	Metadata control.Metadata `json:"metadata"` // of the queue
	Items    []NodeReplica    `json:"items"`
}

// NodeReplica is what a node says about its replica of a queue.
type NodeReplica struct {
	Node    string `json:"node"`
	Key     string `json:"key,omitempty"` // the node's fingerprint
	Replica uint64 `json:"replica"`       // its id, which a rebuilt replica does not keep
	Answers bool   `json:"answers"`       // otherwise only Trouble is known
	Start   Start  `json:"start,omitzero"`
	// Serves says that the replica is open or dormant, and is not recovering.
	Serves bool `json:"serves"`
	// Flushed is the index up to which the log is both applied and flushed. No power cut may take those entries.
	Flushed uint64 `json:"flushed"`
	// Opened is the index of the log's last entry when the node opened it, or 0 if it is not open.
	Opened uint64 `json:"opened"`
	// Damaged counts the records that the node has found to be wrong since it opened the log, also those that it has
	// repaired. It is 0 while the device fails.
	Damaged uint64 `json:"damaged,omitempty"`
	// Trouble is the reason why the replica cannot serve, such as Missing, Corrupt, Forgot, Diverged, PutBack or Removed.
	Trouble string `json:"trouble,omitempty"`
}

// Replicas lists the replicas of the only queue of the cluster's registry.
func (c *Cluster) Replicas() ReplicaList {
	queue, q := c.onlyQueue()
	list := ReplicaList{Metadata: queue.Metadata, Items: []NodeReplica{}}
	for _, row := range q.Status.Placement {
		item := NodeReplica{Node: c.nameOfKey(row.Node), Key: row.Node, Replica: row.Replica, Trouble: row.Lost}
		switch n := c.nodeNamed(row.Node); {
		case n == nil:
			item.Trouble = ReasonRemoved
		case c.answers(n.Number()):
			item.describe(c.factsOf(n.Number()), q)
		case slices.ContainsFunc(c.Facts, func(f Facts) bool { return slices.Contains(f.PutBack, n.Number()) }):
			item.Trouble = ReasonPutBack
		}
		list.Items = append(list.Items, item)
	}
	slices.SortFunc(list.Items, func(a, b NodeReplica) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

func (r *NodeReplica) describe(f *Facts, q *control.Queue) {
	r.Answers = true
	r.Start = f.Start
	for _, g := range f.Groups {
		if g.ID == q.Metadata.UID && (g.Replication == nil || g.Replication.Self == r.Replica) {
			r.Serves = !g.recovering()
			r.Flushed = min(g.Flushed, g.Applied)
			r.Opened = f.Opened
			if g.Damage != nil && !g.Damage.DeviceFailed {
				r.Damaged = g.Damage.Found
			}
		}
	}
	for _, failure := range f.Failures {
		if failure.UID == q.Metadata.UID {
			r.Trouble = cmp.Or(r.Trouble, failure.Reason)
		}
	}
}
