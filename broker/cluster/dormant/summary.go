package dormant

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
)

// Summary is what a replica has reported while its queue was idle. It is immutable.
type Summary struct {
	// The summary holds as long as these three are unchanged.
	Version uint64 `json:"version"` // the resource version of the queue
	Cluster uint64 `json:"cluster"` // the result of ClusterDigest
	Tail    []byte `json:"tail"`    // the result of wal.Store.Tail

	At    int64        `json:"at"`            // the cluster's time of day then, in milliseconds since 1970
	Due   int64        `json:"due,omitempty"` // the time of the queue's next deadline, on the same clock; 0 for none
	Group status.Group `json:"group"`
	Size  quota.Size   `json:"size"`
	// Counts takes the place of Group.Live in the summary of a follower.
	Counts *status.Live `json:"counts,omitempty"`
	// State is the snapshot of a queue that has no other replica. It replaces the log if that is damaged.
	State []byte `json:"state,omitempty"`
	// FixedAt is At on the clock of clocks.Set.Fixed. Ages count from it.
	FixedAt int64 `json:"-"`
}

// Leads reports whether the replica was its queue's leader or owner.
func (s *Summary) Leads() bool { return s.Group.Live != nil }

// Live returns the counts of the queue. It is nil if release 0.7.0 has made the summary for a follower.
func (s *Summary) Live() *status.Live { return cmp.Or(s.Group.Live, s.Counts) }

// ClusterDigest covers the facts about the cluster after whose change a queue's leader may have work.
func ClusterDigest(s *control.State) uint64 {
	text := fmt.Appendln(nil, s.ClusterVersion(), s.Restoring())
	for _, n := range s.Nodes() {
		text = fmt.Appendln(text, n.Number(), n.Status.State, n.Status.Disk, n.Status.Zone)
	}
	return xxh3.Hash(text)
}

// HasMember reports whether the queue has a replica on another node.
func (s *Summary) HasMember(node uint64) bool {
	r := s.Group.Replication
	return r != nil && slices.ContainsFunc(r.CurrentMembers, func(m status.Replica) bool { return m.Node == node })
}

// Misses reports whether the replica was a leader that did not hear its member on a node.
func (s *Summary) Misses(node uint64) bool {
	r := s.Group.Replication
	return r != nil && slices.ContainsFunc(r.Followers, func(f status.Follower) bool {
		return f.Node == node && (f.Match != s.Group.Written || f.HeardMS != 0)
	})
}

// UntilDue returns the time from a time of day to the queue's next deadline, or 35 years if it has none. A clock that
// has gone back makes it no longer than it was.
func (s *Summary) UntilDue(now time.Time) time.Duration {
	if s.Due == 0 {
		return engine.Duration(math.MaxUint64)
	}
	return engine.Duration(uint64(max(s.Due-max(s.At, now.UnixMilli()), 0)))
}
