package closer

import (
	"cmp"
	"context"

	"weida/broker/cluster/dormant"
	"weida/broker/nodecall"
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// A summary holds only while all replicas of its queue are dormant at the same entry. Raft does not tell a closed
// replica that its disk was put back, or that the others have elected behind a cut link. So a node compares each
// summary with the other members: once when its replica closes, and again whenever their link has come up anew. The
// comparison of a leader's summary is also what closes the followers. A replica that opens is announced to the other
// members too, because its new leader may not reach them.

// logEnd is the end of a replica's log.
type logEnd struct {
	UID   uint64 `json:"u"`
	Term  uint64 `json:"t"`
	Index uint64 `json:"i"`
}

func endOf(s *dormant.Summary) logEnd { return logEnd{s.Group.ID, s.Group.Term, s.Group.Written} }

func openEnd(s *raftstore.Status) logEnd {
	return logEnd{uint64(s.Group), uint64(s.Marks.Term), uint64(s.Marks.Written)}
}

func (e logEnd) compare(other logEnd) int {
	return cmp.Or(cmp.Compare(e.Term, other.Term), cmp.Compare(e.Index, other.Index))
}

// dormantEnds is the request of compareEnds.
type dormantEnds struct {
	Node uint64   `json:"node"` // the one that asks
	Ends []logEnd `json:"ends"`
	Open []logEnd `json:"open,omitempty"` // of replicas that have opened and know a leader
}

// comparison is the reply of compareEnds. A uid that it does not name needs nothing further from the asking node.
type comparison struct {
	Starting bool     `json:"starting,omitempty"` // the node has not decided which replicas stay dormant
	Outdated []uint64 `json:"outdated,omitempty"` // these queues have gone on without the asking node
	Unclosed []uint64 `json:"unclosed,omitempty"` // these followers of the asking node cannot close yet
	Reached  []uint64 `json:"reached,omitempty"`  // the nodes to which the replying one has a link
}

var compareEnds = nodecall.Declare(&calls, "compareEnds",
	func(c *Closer, ctx context.Context, r dormantEnds) (reply comparison, _ error) {
		if !c.compared.begun() {
			return comparison{Starting: true}, nil
		}
		for _, theirs := range r.Open {
			if s := c.cluster.Dormant(theirs.UID); s != nil && theirs.compare(endOf(s)) > 0 {
				c.cluster.Closed.Withdraw(s)
			}
		}
		var followers []*engine.Queue
		for _, theirs := range r.Ends {
			closed, s := c.cluster.Closed.Has(theirs.UID), c.cluster.Dormant(theirs.UID)
			switch {
			case s != nil && theirs.compare(endOf(s)) < 0:
				reply.Outdated = append(reply.Outdated, theirs.UID)
			case s != nil && theirs.compare(endOf(s)) > 0:
				c.cluster.Closed.Withdraw(s)
			case s != nil, closed: // a replica that is about to open opens the others through Raft
			default:
				followers = c.compareOpen(r.Node, theirs, &reply, followers)
			}
		}
		reply.Unclosed = append(reply.Unclosed, c.closeIdle(ctx, followers)...)
		reply.Reached = c.members.Reached()
		return reply, nil
	})

// compareOpen compares a replica that is not dormant with the dormant one of a node. It adds a follower of that one to
// those that are to close.
func (c *Closer) compareOpen(node uint64, theirs logEnd, reply *comparison, followers []*engine.Queue) []*engine.Queue {
	q := c.cluster.Queue(theirs.UID)
	if q == nil {
		if c.cluster.Closed.Has(theirs.UID) { // it has closed meanwhile, and will be compared for that
			return followers
		}
		reply.Outdated = append(reply.Outdated, theirs.UID)
		return followers
	}
	s := q.Group().Status()
	switch r := s.Replication; {
	case openEnd(&s) != theirs || r == nil || s.Role == raftstore.LeaderRole:
		reply.Outdated = append(reply.Outdated, theirs.UID)
	case uint64(r.Leader.Node) == node:
		q.TakeUsed() // a follower only redirects its requests
		return append(followers, q)
	}
	return followers
}
