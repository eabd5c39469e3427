package dormant

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/quota"
)

// ReplicasMin is the number of replicas from which a node leaves idle ones closed. Fewer open within a second.
const ReplicasMin = 500

// Summary is what a replica has reported while its queue was idle. It is immutable.
type Summary struct {
	// The summary holds as long as these three are unchanged.
	Version uint64 `json:"version"` // the resource version of the queue
	Cluster uint64 `json:"cluster"` // the result of ClusterDigest
	Tail    []byte `json:"tail"`    // the result of wal.Store.Tail

	At    int64        `json:"at"` // when it was made, in milliseconds since 1970
	Group status.Group `json:"group"`
	Size  quota.Size   `json:"size"`
	// Counts takes the place of Group.Live in the summary of a follower.
	Counts *status.Live `json:"counts,omitempty"`
}

// Leads reports whether the replica was its queue's leader or owner.
func (s *Summary) Leads() bool { return s.Group.Live != nil }

// Live returns the counts of the queue. It is nil if release 0.7.0 has made the summary for a follower.
func (s *Summary) Live() *status.Live { return cmp.Or(s.Group.Live, s.Counts) }

// ClusterDigest covers the facts about the cluster after whose change a queue's leader may have work.
func ClusterDigest(reg *status.Registry) uint64 {
	text := fmt.Appendln(nil, reg.ClusterVersion, reg.Restoring)
	for i := range reg.Nodes {
		n := &reg.Nodes[i]
		text = fmt.Appendln(text, n.Number(), n.Status.State, n.Status.Disk, n.Status.Zone)
	}
	return xxh3.Hash(text)
}

// Settled reports whether the record of a queue asks nothing of its replicas. A queue that ends when it is unused, or
// that keeps a history, changes with time.
func Settled(k *control.Queue) bool {
	unfinished := func(r control.Replica) bool { return (!r.Made && !r.Owner) || r.Learner || r.Lost != "" }
	return k.Status.Phase == control.Ready && k.Status.Step == "" && k.Metadata.DeletionTimestamp == 0 &&
		k.Status.ObservedGeneration == k.Metadata.Generation && !slices.ContainsFunc(k.Status.Placement, unfinished) &&
		k.Spec.Lifetime == control.Lifetime{} && !k.Spec.KeepsHistory() && !k.Spec.Restoring
}
