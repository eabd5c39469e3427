package closer

import (
	"context"
	"slices"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/internal/lists"
)

// This file shows that queues are empty without opening their replicas.
//
// A dormant replica has applied its whole log, and a confirmed message is in the logs of a majority. A queue is thus
// empty if a majority of its replicas is dormant and empty. No other replica that answers may disagree, because an open
// one may have a message that is not committed yet.

// dormantAndEmpty returns the uids of those queues whose replicas on a node are dormant and as described.
var dormantAndEmpty = nodecall.Declare(&calls, "dormantAndEmpty",
	func(c *Closer, _ context.Context, queues []status.EmptyQueue) (uids []uint64, _ error) {
		for _, q := range queues {
			s := c.cluster.Dormant(q.UID)
			if s != nil && s.Live() != nil && s.Live().Present() == 0 && s.Live().In == q.In {
				uids = append(uids, q.UID)
			}
		}
		return uids, nil
	})

// EmptyQueues returns those of some queues that are dormant and as described.
func (c *Closer) EmptyQueues(ctx context.Context, queues []status.EmptyQueue) []status.EmptyQueue {
	if !c.cluster.CatchUp(ctx) { // the placements must be current
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
	defer cancel()
	nodes := lists.Filter(c.members.All(), func(n control.Node) bool { return c.members.ReachesOrIs(n.Number()) })
	type answer struct {
		uids []uint64 // sorted
		err  error
	}
	answers := make(map[uint64]answer)
	for i, a := range nodecall.AskAll(nodes, func(n *control.Node) (a answer) {
		a.uids, a.err = dormantAndEmpty.On(ctx, c.members, n.Number(), queues)
		slices.Sort(a.uids)
		return a
	}) {
		if a.err == nil {
			answers[nodes[i].Number()] = a
		}
	}
	return lists.Filter(queues, func(q status.EmptyQueue) bool {
		k, _ := c.registry.QueueOf(q.UID)
		agreeing := 0
		for _, r := range k.Status.Placement {
			a, answered := answers[r.Number]
			if _, agrees := slices.BinarySearch(a.uids, q.UID); agrees && r.Lost == "" {
				agreeing++
			} else if answered {
				return false
			}
		}
		return k.Status.Step == control.Steady && 2*agreeing > len(k.Status.Placement)
	})
}
