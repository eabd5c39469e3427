//go:build full

package protocol_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// look returns the cluster as the admin API sees it, from the facts of the given nodes, or of all.
func (tr *trio) look(members ...int) *status.Cluster {
	c := &status.Cluster{Now: time.Now().UnixMilli(), Registry: status.Registry{Version: trioGroup}}
	for i := range tr.members {
		n := control.Node{Kind: control.KindNode, Metadata: control.Metadata{Name: fmt.Sprint("n", i+1), UID: uint64(i + 1)}}
		n.Spec.Fingerprint, n.Status.State = tr.members[i].at.Fingerprint.String(), control.NodeMember
		c.Registry.Nodes = append(c.Registry.Nodes, n)
		if len(members) == 0 || slices.Contains(members, i) {
			c.Facts = append(c.Facts, status.Facts{
				Node: uint64(i + 1), Name: fmt.Sprint("n", i+1), At: c.Now,
				Groups: []status.Group{status.GroupOf(tr.members[i].q.Group().Status(), "far", raftstore.TickEvery)},
			})
		}
	}
	q := control.Queue{Kind: control.KindQueue, Metadata: control.Metadata{Name: "far", UID: trioGroup}}
	q.Spec.Replicas = 3
	c.Registry.Queues = []control.Queue{q}
	return c
}

const farGroup = "queue/far"

func (tr *trio) state() status.GroupState {
	for _, g := range tr.look().Groups() {
		if g.Group == farGroup {
			return g
		}
	}
	return status.GroupState{}
}

func voterIDs(list []status.ReplicaState) string {
	var ids []int32
	for _, s := range list {
		ids = append(ids, s.ReplicaID)
	}
	slices.Sort(ids)
	return fmt.Sprint(ids)
}

// With real replicas, only the leader reports for its group, and the others name it. In a steady state the current and
// committed members are equal. An uncommitted change shows only in the current members, forbids stopping a node, and
// leaves no trace once it is overwritten.
func TestQuorumOfReplicas(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		l := tr.leader()
		tr.Until("it is healthy", func() bool { return tr.state().Health == status.Healthy })
		for i := range tr.members {
			tr.Until("everybody knows the leader", func() bool {
				r := tr.look(i).Describe([]string{farGroup})
				info, err := r.Info(farGroup)
				if i == l {
					return err == nil && info.LeaderID == int32(l+1) && voterIDs(info.Voters) == "[1 2 3]" &&
						voterIDs(info.CommittedVoters) == "[1 2 3]" && len(info.Observers) == 0 && info.HighWatermark > 1
				}
				var no *wire.Error
				return errors.As(err, &no) && no.Code == wire.NotLeader && r.Groups[0].LeaderID == int32(l+1)
			})
			if v := tr.look().CanStop(uint64(i + 1)); !canStopFar(v) {
				t.Errorf("n%d may not be stopped: %+v", i+1, v)
			}
		}

		// The leader is alone, and does not know it yet.
		tr.net.cut(raftstore.NodeID(l + 1))
		group := tr.members[l].q.Group()
		members := slices.Clone(group.Status().Replication.Current)
		members = append(members, raftstore.Member{Replica: 9, Node: 4, Learner: true})
		tr.Check(group.Reconfigure(raftstore.Change{Members: members}))
		tr.Until("the change is pending", func() bool {
			r := group.Status().Replication
			return len(r.Current) == 4 && len(r.Committed) == 3
		})
		res := tr.look(l).Describe([]string{farGroup})
		g := res.Groups[0]
		if g.ErrorCode == 0 && (voterIDs(g.Observers) != "[4]" || voterIDs(g.CommittedVoters) != "[1 2 3]") {
			t.Errorf("a pending change is told as %+v", g)
		}
		if v := tr.look(l).CanStop(uint64((l+1)%3 + 1)); canStopFar(v) {
			t.Errorf("while members are being changed a node may be stopped: %+v", v)
		}

		// The others elect another leader, which knows nothing of the change; the old one comes back.
		tr.Until("another one leads", func() bool {
			s := tr.state()
			return s.LeaderNode != 0 && s.LeaderNode != uint64(l+1) && s.Term > uint64(1)
		})
		tr.net.plug(tr.members)
		tr.Until("it is healthy again", func() bool {
			for i := range tr.members {
				if r := tr.members[i].q.Group().Status().Replication; len(r.Committed) != 3 {
					t.Fatalf("n%d: a change that was taken back is committed: %+v", i+1, r)
				}
			}
			s := tr.state()
			return s.Health == status.Healthy && s.InStep == 3 && len(tr.members[l].q.Group().Status().Replication.Current) == 3
		})
	})
}

// canStopFar looks at the queue alone: the control group of a trio is not there.
func canStopFar(v status.Verdict) bool {
	return !slices.ContainsFunc(v.Findings, func(f status.Finding) bool { return f.Group == farGroup })
}
