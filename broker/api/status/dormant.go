package status

import (
	"cmp"
	"slices"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/raftstore"
)

// DormantReplica is the brief report of a closed replica. Its whole log is flushed, committed and applied.
type DormantReplica struct {
	UID     uint64 `json:"u"`
	Term    uint64 `json:"t"`
	Written uint64 `json:"w"`
	Leader  uint64 `json:"l"` // the number of the node that has led last; 0 if the replica is an owner
	// Live is nil if the report leaves the counts to another node. Its ages are as of At, on the clock of Facts.FixedAt.
	Live *Live `json:"live"`
	At   int64 `json:"at"`
}

// LiveAt returns the counts with the ages that they have at a time. Live must not be nil.
func (r *DormantReplica) LiveAt(now int64) Live {
	live, passed := *r.Live, float64(max(now-r.At, 0))/1000
	live.Dormant = true
	live.Refused = 0 // it counts from the node's start
	for _, age := range []*float64{&live.OldestAgeSeconds, &live.OldestReadyAgeSeconds} {
		if *age > 0 {
			*age += passed
		}
	}
	return live
}

// fixedNow returns the time for LiveAt. It is that of the node that has gathered the facts.
func (c *Cluster) fixedNow() int64 { return cmp.Or(c.Facts[0].FixedAt, c.Now) }

func (r *DormantReplica) endsLike(other *DormantReplica) bool {
	return r.Term == other.Term && r.Written == other.Written && r.Leader == other.Leader
}

// group returns the full report that a node would make of the replica, without Live.
func (r *DormantReplica) group(q *control.Queue, node uint64) *Group {
	g := &Group{
		ID: r.UID, Queue: q.Metadata.Name, Role: RoleOwner, Term: r.Term, Dormant: true,
		Written: r.Written, Flushed: r.Written, Committed: r.Written, Applied: r.Written,
	}
	if r.Leader == 0 {
		return g
	}
	t := &Replication{LeaderNode: r.Leader, Quiesced: true, CurrentMembers: make([]Replica, 0, len(q.Status.Placement))}
	for i := range q.Status.Placement {
		p := &q.Status.Placement[i]
		t.CurrentMembers = append(t.CurrentMembers, Replica{p.Replica, p.Number, p.Learner})
		if p.Number == node {
			t.Self = p.Replica
		}
		if p.Number == r.Leader {
			t.LeaderReplica = p.Replica
		}
	}
	t.CommittedMembers = t.CurrentMembers
	g.Role = RoleFollower
	g.Replication = t
	if node == r.Leader {
		return asLeader(g)
	}
	return g
}

// asLeader returns the report of a dormant follower as its leader would have made it.
func asLeader(follower *Group) *Group {
	g, r := *follower, *follower.Replication
	r.Followers = lists.Map(r.CurrentMembers, func(m Replica) Follower {
		return Follower{Replica: m, Match: g.Written, State: "replicate", Disk: raftstore.DiskState(0).String()}
	})
	g.Role = RoleLeader
	g.Replication = &r
	return &g
}

// standIn lets a follower answer for a dormant queue whose leader has not reported, because a request would elect a
// leader at once. That needs a majority that is dormant at the same entry. The node with the lowest number answers.
func (v *view) standIn() {
	differs := func(r replicaOn) bool {
		return !r.Dormant || r.Replication == nil || r.Term != v.reports[0].Term || r.Written != v.reports[0].Written
	}
	if v.leader != nil || len(v.reports) == 0 || slices.ContainsFunc(v.reports, differs) {
		return
	}
	first := slices.MinFunc(v.reports, func(a, b replicaOn) int { return cmp.Compare(a.node.Node, b.node.Node) })
	voters := voterNodes(first.Replication.CurrentMembers)
	if 2*lists.Count(voters, func(node uint64) bool { return v.on(node) != nil }) > len(voters) {
		v.leader = asLeader(first.Group)
		v.node = first.node
	}
}

// dropDormantLeader ignores the leader that dormant replicas remember, unless a majority of the voters answers. Open
// replicas would have lost that leader.
func (c *Cluster) dropDormantLeader(v *view) {
	if there, of := c.present(v); !v.replicated || 2*there > of {
		return
	}
	if v.leader != nil && v.leader.Dormant {
		v.leader = nil
		v.node = nil
	}
	if v.hint != nil && v.hint.Dormant {
		v.hint = nil
	}
}
