package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/wire"
	"weida/raftstore"
)

// placeAttempts bounds the attempts to change a queue's placement while other changes keep conflicting.
const placeAttempts = 5

// Transfer first records the new leader in the registry. Otherwise the reconciler would undo the transfer at once.
func (o *Operations) Transfer(ctx context.Context, group, to uint64, stay bool) error {
	if stay {
		return o.transferNow(ctx, group, to, true)
	}
	if disk := o.c.Host.DiskOf(raftstore.NodeID(to)); disk > raftstore.DiskSlow|raftstore.DiskNoSpace {
		return &wire.Error{Code: wire.Unsafe, Detail: "That node is stopping"}
	} else if disk != 0 {
		return &wire.Error{Code: wire.Unsafe, Detail: "That node or its disk is " + disk.String() +
			": it would transfer the leadership away again"}
	}
	placed, err := o.placeLeader(ctx, group, to)
	if err != nil {
		return err
	}
	err = o.transferNow(ctx, group, to, false)
	if placed && err != nil {
		// The reconciler on the leader's node carries out the new placement, and may have started already.
		o.c.Log.Debug("the leadership transfer is left to the reconciler", "group", group, "to", to, "err", err)
		return nil
	}
	return err
}

var transfer = nodecall.DeclareForGroup(&calls, "transfer",
	func(o *Operations, ctx context.Context, group, to uint64) (nodecall.None, error) {
		o.cluster.Wake(ctx, group)
		return nodecall.None{}, o.transferHere(group, to)
	})

// errNoLeaderKnown says that this node has no replica of a group, or has found no leader.
var errNoLeaderKnown = &wire.Error{Code: wire.NotLeader, Detail: "No leader is known here"}

// transferHere asks this node's replica of a group to transfer its leadership.
func (o *Operations) transferHere(group, to uint64) error {
	var g raftstore.Group
	if raftstore.GroupID(group) == registry.GroupID {
		g = o.registry.Group()
	} else if q := o.cluster.Queue(group); q != nil {
		g = q.Group()
	} else {
		return errNoLeaderKnown
	}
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
	return g.Reconfigure(change)
}

// transferNow asks the group's leader for the transfer. If stay is set and this node has a replica, it asks only that.
func (o *Operations) transferNow(ctx context.Context, group, to uint64, stay bool) error {
	var leader uint64
	o.cluster.Wake(ctx, group)
	err := o.transferHere(group, to)
	if notLeader, ok := errors.AsType[*raftstore.NotLeaderError](err); ok && !stay {
		leader = uint64(notLeader.Leader.Node)
	} else if !errors.Is(err, errNoLeaderKnown) {
		return err
	}
	if leader == 0 {
		for _, f := range o.otherFacts(ctx, group) {
			if slices.ContainsFunc(f.Groups, func(g status.Group) bool { return g.ID == group && g.Role == status.RoleLeader }) {
				leader = f.Node
			}
		}
	}
	if leader == 0 {
		return errNoLeaderKnown
	}
	_, err = transfer.ForGroup(ctx, o.members, leader, group, to)
	return err
}

// placeLeader records in the registry which node is to lead a queue. It returns false if there is nothing to record.
func (o *Operations) placeLeader(ctx context.Context, group, to uint64) (bool, error) {
	var last string
	for range placeAttempts {
		var place *control.Place
		var err error
		o.registry.Read(func(s *control.State) { place, err = leaderPlacement(s, group, to) })
		if place == nil {
			return false, err
		}
		res, err := o.Commit(ctx, control.Command{Place: place})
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
// queue.
func leaderPlacement(s *control.State, group, to uint64) (*control.Place, error) {
	q, ok := s.QueueOf(group)
	if !ok {
		return nil, nil
	}
	place := &control.Place{
		Kind: control.KindQueue, UID: q.Metadata.UID, Generation: q.Metadata.Generation, Epoch: q.Status.Epoch,
		Reason: control.MoveChosenLeader,
	}
	for _, r := range q.Status.Placement {
		if r.Owner {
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
