package engine

import (
	"slices"

	"weida/broker/control"
	"weida/raftstore"
)

// caughtUpTicks is how long ago a member may last have answered, or been at the end of the log, to count as caught up.
const caughtUpTicks = 20

// lagTicks is how far a member may be behind to take over the leadership. The leader takes no messages until the member
// has caught up.
const lagTicks = 5

// GroupOf converts the status of a group into the reconciler's view of it.
func GroupOf(s raftstore.Status) control.Group {
	rep := s.Replication
	if rep == nil {
		return control.Group{Serves: true}
	}
	ownDisk := raftstore.DiskState(0)
	for _, p := range rep.Progress {
		if p.Replica == rep.Self {
			ownDisk = p.Disk
		}
	}
	g := control.Group{
		Serves:   s.Role == raftstore.LeaderRole,
		Changing: rep.Joint || !slices.Equal(rep.Committed, rep.Current),
	}
	for _, m := range rep.Committed {
		member := control.Member{Replica: uint64(m.Replica), Number: uint64(m.Node), Learner: m.Learner}
		for _, p := range rep.Progress {
			if p.Replica != m.Replica {
				continue
			}
			self := p.Replica == rep.Self
			member.Held = self || p.Match > 0
			member.CaughtUp = self || recent(p.CaughtUpTicks) && recent(p.HeardTicks)
			member.Lags = !self && (p.State != "replicate" || p.CaughtUpTicks > lagTicks)
			member.Ails = p.Disk > ownDisk || (p.Disk == ownDisk && p.Disk&raftstore.DiskSlow != 0)
		}
		g.Members = append(g.Members, member)
	}
	return g
}

func recent(ticks int64) bool { return ticks >= 0 && ticks <= caughtUpTicks }

// Members converts the replicas of a placement into the members of a group.
func Members(placement []control.Replica) []raftstore.Member {
	list := make([]raftstore.Member, 0, len(placement))
	for _, r := range placement {
		list = append(list, raftstore.Member{
			Replica: raftstore.ReplicaID(r.Replica), Node: raftstore.NodeID(r.Number), Learner: r.Learner,
		})
	}
	return list
}

// GenesisOf returns the genesis with which a replica of a queue's group is opened. A founder begins with all founders
// as members, and a replica that joins later begins with none. A replica that was made already has a log; if an owner
// wrote that log, the group begins with this replica as its only member.
func GenesisOf(q *control.Queue, row *control.Replica) *raftstore.Genesis {
	g := &raftstore.Genesis{Term: 1, Index: 1}
	switch {
	case row.Made:
		g.Members = Members([]control.Replica{{Replica: row.Replica, Number: row.Number}})
	case slices.ContainsFunc(q.Status.Founders, func(f control.Founder) bool { return f.Replica == row.Replica }):
		for _, f := range q.Status.Founders {
			g.Members = append(g.Members, raftstore.Member{
				Replica: raftstore.ReplicaID(f.Replica), Node: raftstore.NodeID(f.Number),
			})
		}
	}
	return g
}

// PreferredOf returns the replica that the placement names as the queue's leader, or 0.
func PreferredOf(q *control.Queue) raftstore.ReplicaID {
	for _, r := range q.Status.Placement {
		if r.Lead {
			return raftstore.ReplicaID(r.Replica)
		}
	}
	return 0
}
