// Package closer closes the replicas of idle queues, and compares their summaries with the other nodes. Package dormant
// has the rules.
//
// The leader closes first, when no stream, poll or request has used it for dormant.CloseAfter (summaries.go). It tells
// nobody through Raft, so its followers stay quiescent. Its node then compares the summary with the other members, and
// each follower with the same log closes too (comparesummaries.go). If one cannot, the leader opens again. Its next
// attempt comes later, by a pause that doubles from ten seconds to an hour (backoff.go).
package closer

import (
	"log/slog"
	"slices"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant"
	"weida/broker/cluster/registry"
	"weida/broker/nodecall"
	"weida/broker/queue/engine"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/wal"
)

// Options connect a Closer to its node.
type Options struct {
	Cluster *cluster.Manager
	Host    *raftstore.Host
	Store   *wal.Store
	Log     *slog.Logger
	// Group and Live return what the admin API reports of an open replica. A summary keeps that.
	Group func(*engine.Queue) status.Group
	Live  func(*engine.Queue, *raftstore.Status) status.Live
}

// Closer closes the replicas of one node, and knows for which of them the node answers.
type Closer struct {
	o        Options
	cluster  *cluster.Manager
	registry *registry.Registry
	members  *nodecall.Members
	compared comparedNodes
	backoffs closeBackoffs
	index    dormant.Index
}

var calls nodecall.Table[*Closer]

// New returns a closer that serves its calls. The node runs RecordSummaries and CompareSummaries.
func New(o Options) *Closer {
	c := &Closer{o: o, cluster: o.Cluster, registry: o.Cluster.Registry, members: o.Cluster.Members}
	calls.Register(c.members, c)
	return c
}

// Parts returns the brief reports of the dormant replicas.
func (c *Closer) Parts() dormant.Parts { return c.index.Update(c.cluster.DormantSet) }

// Links returns the nodes that this one reaches now.
func (c *Closer) Links() dormant.Links {
	l := dormant.Links{Self: c.members.Number(), Reached: c.members.Reached()}
	l.Vouched = lists.Filter(l.Reached, func(node uint64) bool { return node == l.Self || c.vouches(node) })
	return l
}

// SharedLinks is Links for figures that are summed over the nodes. A node that any other reaches counts as reached, so
// that the two ends of a cut link do not answer for each other's queues.
func (c *Closer) SharedLinks() dormant.Links {
	l := c.Links()
	c.compared.mu.Lock()
	defer c.compared.mu.Unlock()
	for _, node := range l.Vouched {
		l.Reached = append(l.Reached, c.compared.reached[node]...)
	}
	return l
}

// WithoutMajority counts the dormant replicas for which a request could elect no leader.
func (c *Closer) WithoutMajority() (count int) {
	reached := c.members.Reached()
	isReached := func(node uint64) bool { return slices.Contains(reached, node) }
	for _, part := range c.Parts().List {
		if len(part.Members) > 0 && 2*lists.Count(part.Members, isReached) <= len(part.Members) {
			count += len(part.Replicas)
		}
	}
	return count
}

// Live returns the counts of a dormant queue as of now, if this node answers for it. s may be nil.
func (c *Closer) Live(s *dormant.Summary) (_ status.Live, answers bool) {
	if s == nil {
		return status.Live{}, false
	}
	r := dormant.BriefOf(s)
	if !c.Links().Answers(dormant.MembersOf(s), &r) {
		return status.Live{}, false
	}
	return r.LiveAt(c.cluster.FixedTime()), true
}
