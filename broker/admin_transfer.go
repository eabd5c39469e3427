package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/internal/registry"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
	"weida/raftstore"
)

// placeAttempts bounds the attempts to change a queue's placement while other changes keep conflicting.
const placeAttempts = 5

// Transfer first records the new leader in the registry. Otherwise the reconciler would undo the transfer at once.
func (v *adminView) Transfer(ctx context.Context, group, to uint64, stay bool) error {
	if stay {
		return v.transferNow(ctx, group, to, true)
	}
	if disk := v.storage.host.DiskOf(raftstore.NodeID(to)); disk > raftstore.DiskSlow|raftstore.DiskNoSpace {
		return &wire.Error{Code: wire.Unsafe, Detail: "That node is stopping"}
	} else if disk != 0 {
		return &wire.Error{Code: wire.Unsafe, Detail: "That node or its disk is " + disk.String() +
			": it would transfer the leadership away again"}
	}
	placed, err := v.placeLeader(ctx, group, to)
	if err != nil {
		return err
	}
	err = v.transferNow(ctx, group, to, false)
	if placed && err != nil {
		// The reconciler on the leader's node carries out the new placement, and may have started already.
		v.c.Log.Debug("the leadership transfer is left to the reconciler", "group", group, "to", to, "err", err)
		return nil
	}
	return err
}

// KeepLeader implements httpapi.Operations.
func (v *adminView) KeepLeader(ctx context.Context, group, node uint64) (bool, error) {
	return v.placeLeader(ctx, group, node)
}

// transferNow asks the group's leader for the transfer. If stay is set, it does not ask a leader on another node.
func (v *adminView) transferNow(ctx context.Context, group, to uint64, stay bool) error {
	var g raftstore.Group
	if raftstore.GroupID(group) == registry.GroupID {
		g = v.registry.Group()
	} else if q := v.openQueue(group); q != nil {
		g = q.Group()
	}
	var leader uint64
	if g != nil {
		r := g.Status().Replication
		if r == nil {
			return raftstore.ErrNoGroup
		}
		change := raftstore.Change{}
		for _, m := range r.Current {
			if uint64(m.Node) == to && !m.Learner {
				change.TransferTo = m.Replica
			}
		}
		err := g.Reconfigure(change)
		var notLeader *raftstore.NotLeaderError
		if stay || !errors.As(err, &notLeader) {
			return err
		}
		leader = uint64(notLeader.Leader.Node)
	}
	if leader == 0 {
		for _, f := range v.Others(ctx) {
			if slices.ContainsFunc(f.Groups, func(g admin.Group) bool { return g.ID == group && g.Role == admin.RoleLeader }) {
				leader = f.Node
			}
		}
	}
	if leader == 0 {
		return &wire.Error{Code: wire.NotLeader, Detail: "No leader is known here"}
	}
	_, err := v.ask(ctx, leader, nodeRequest{Op: "transfer", Group: group, To: to})
	return err
}

// placeLeader records in the registry which node is to lead a queue. It returns false if there is nothing to record.
func (v *adminView) placeLeader(ctx context.Context, group, to uint64) (bool, error) {
	var last string
	for range placeAttempts {
		var place *control.Place
		var err error
		v.registry.Read(func(s *control.State) { place, err = leaderPlacement(s, group, to) })
		if place == nil {
			return false, err
		}
		res, err := v.commit(ctx, control.Command{Place: place})
		if err != nil || res.Err == nil {
			return err == nil, err
		}
		last = res.Err.Message
		if res.Err.Reason != control.Conflict {
			break
		}
	}
	return false, &wire.Error{Code: wire.Conflict, Detail: last}
}

// leaderPlacement returns a queue's placement with a chosen leader. It returns nil if the group is not a replicated
// queue. Below feature.ChosenLeaders it also does if that node is already meant to lead.
func leaderPlacement(s *control.State, group, to uint64) (*control.Place, error) {
	q, ok := s.QueueOf(group)
	if !ok {
		return nil, nil
	}
	place := &control.Place{
		Kind: control.KindQueue, UID: q.Metadata.UID, Generation: q.Metadata.Generation, Epoch: q.Status.Epoch,
	}
	if s.ClusterVersion() >= feature.ChosenLeaders {
		place.Reason = control.MoveChosenLeader
	}
	for _, r := range q.Status.Placement {
		if r.Owner || r.Lead && r.Number == to && place.Reason == "" {
			return nil, nil
		}
		place.Want = append(place.Want, control.Spot{Number: r.Number, Lead: r.Number == to})
	}
	if q.Status.Step != control.Steady {
		return nil, raftstore.ErrChangePending
	}
	if preferred := q.Spec.Placement.PreferredLeader; preferred != "" {
		if node, ok := s.Node(preferred); !ok || node.Number() != to {
			return nil, &wire.Error{
				Code: wire.Unsafe, Detail: fmt.Sprintf("spec.placement.preferredLeader is %.80q: change that", preferred),
			}
		}
	}
	return place, nil
}
