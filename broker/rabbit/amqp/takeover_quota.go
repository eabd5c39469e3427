package amqp

import (
	"context"
	"errors"
	"slices"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/internal/host/wait"
)

// The exclusive queues of a dead node count against their quotas until they are deleted, and its clients need those
// places when they connect again. The node may only be paused, so its queues stay, and a declare does not count them.

// freePlace looks at the exclusive queues that share a quota with a name. It adds one unreachable node to absent, or
// deletes one queue whose connection is gone. It is declare.Scope.FreePlace.
func (c *connection) freePlace(ctx context.Context, name string, absent *[]string) bool {
	ctx, cancel := context.WithTimeout(ctx, declare.DeletionWait)
	defer cancel()
	candidates := c.placeHolders(name, *absent)
	for len(candidates) > 0 {
		var undecided []control.Queue
		for _, q := range candidates {
			switch c.server.o.Owner(ctx, q.Spec.Lifetime.Exclusive) {
			case OwnerAbsent:
				*absent = append(*absent, q.Spec.Lifetime.Exclusive.Node)
				return true
			case OwnerGone:
				err := c.scope().Drop(ctx, &q)
				if err == nil || errors.Is(err, declare.ErrOvertaken) {
					return true
				}
			case OwnerUnknown:
				undecided = append(undecided, q)
			case OwnerConnected, OwnerFull:
			}
		}
		candidates = undecided
		if len(candidates) > 0 && !wait.Sleep(ctx, ownerPoll) {
			break
		}
	}
	return false
}

// placeHolders returns one exclusive queue of each other node that is not known as absent. The queue shares a quota
// with a name, and the client may delete it.
func (c *connection) placeHolders(name string, absent []string) (list []control.Queue) {
	var quotas []control.Quota
	var queues []control.Queue
	c.server.declarer.Read(func(state *control.State) {
		quotas = state.Quotas()
		queues = state.ExclusiveQueues(func(q *control.Queue) bool { return !declare.IsDeleting(q) })
	})
	who, seen := c.principal(), map[string]bool{c.owner().Node: true}
	for _, q := range queues {
		node := q.Spec.Lifetime.Exclusive.Node
		shares := func(k control.Quota) bool { return k.Spec.Covers(name) && k.Spec.Covers(q.Metadata.Name) }
		if !seen[node] && slices.ContainsFunc(quotas, shares) && who.May(access.Admin, q.Metadata.Name) &&
			!slices.Contains(absent, node) {
			seen[node] = true
			list = append(list, q)
		}
	}
	return list
}
