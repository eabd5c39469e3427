package operations

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/internal/host/wait"
)

// A summary holds only while all replicas of its queue are dormant at the same entry. Raft does not tell a closed
// replica that its disk was put back, or that the others have elected behind a cut link. So the nodes compare.

// compareEvery is the time between two comparisons, and the limit of each.
const compareEvery = time.Second

// dormantList has the dormant replicas of a node.
type dormantList struct {
	// Version changes with the list. It is "" while the node has not decided which replicas stay dormant.
	Version string `json:"version"`
	// Ends has the end of each log by uid. It is left out if the caller knows the version.
	Ends map[uint64]logEnd `json:"ends,omitempty"`
}

type logEnd struct {
	Term  uint64 `json:"t"`
	Index uint64 `json:"i"`
}

func endOf(s *dormant.Summary) logEnd { return logEnd{s.Group.Term, s.Group.Written} }

// listDormant takes the version that the caller knows.
var listDormant = nodeFunc("listDormant",
	func(o *Node, _ context.Context, known string) (list dormantList, _ error) {
		start := o.comparedStart.Load()
		if start == nil {
			return list, nil
		}
		summaries := o.cluster.AllDormant()
		list.Version = fmt.Sprint(*start, "-", len(summaries)) // no replica becomes dormant after the start
		if list.Version != known {
			list.Ends = make(map[uint64]logEnd, len(summaries))
			for _, s := range summaries {
				list.Ends[s.Group.ID] = endOf(s)
			}
		}
		return list, nil
	})

// CompareSummaries opens each dormant replica whose queue is open on another node, or has another log there. Call it
// after the queues are opened. It returns when no replica is dormant, or ctx ends.
func (o *Node) CompareSummaries(ctx context.Context) {
	o.comparedStart.Store(new(rand.Text()))
	known := make(map[uint64]string) // by the node's number
	for summaries := o.cluster.AllDormant(); len(summaries) > 0; summaries = o.cluster.AllDormant() {
		others := slices.DeleteFunc(o.others(), func(n control.Node) bool { return !o.reaches(n.Number()) })
		asking, cancel := context.WithTimeout(ctx, compareEvery)
		lists := askAll(others, func(n *control.Node) dormantList {
			if o.cluster.Version() < feature.ComparedSummaries {
				return dormantList{}
			}
			list, _ := listDormant.on(asking, o, n.Number(), known[n.Number()]) // the next round asks again
			return list
		})
		cancel()
		for i, list := range lists {
			if node := others[i].Number(); list.Version != "" && list.Version != known[node] {
				known[node] = list.Version
				o.cluster.OpenDormant(ctx, outdated(summaries, node, list.Ends))
			}
		}
		if !wait.Sleep(ctx, compareEvery) {
			return
		}
	}
}

// outdated returns the uids of the summaries whose queues have a replica on a node that is not dormant at their end.
func outdated(summaries []*dormant.Summary, node uint64, ends map[uint64]logEnd) (uids []uint64) {
	isThere := func(r status.Replica) bool { return r.Node == node }
	for _, s := range summaries {
		r := s.Group.Replication
		if r != nil && slices.ContainsFunc(r.CurrentMembers, isThere) && ends[s.Group.ID] != endOf(s) {
			uids = append(uids, s.Group.ID)
		}
	}
	return uids
}
