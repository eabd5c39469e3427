package admin

import (
	"context"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/queue/engine"
	"weida/broker/queue/traffic"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
)

// This file reports the counts of queues to those who poll them. It commits nothing, so an idle queue stays quiescent.

var countOne = declareOnLeader(leaderCall[nodecall.None, status.QueueCounts]{
	name: "queueCounts",
	serve: func(l ledQueue, _ context.Context, _ nodecall.None) (status.QueueCounts, *wire.Error) {
		k, exists := l.node.registry.QueueOf(uint64(l.Queue.ID()))
		if !exists {
			return status.QueueCounts{}, cluster.QueueDeleted()
		}
		counts, leads := polledCounts(l.Queue, &k, l.node.members.Reached())
		if !leads {
			return counts, cluster.NotLeading()
		}
		counts.Leader = l.node.members.Number()
		return counts, nil
	},
	dormant: func(o *Operations, uid uint64, live *status.Live) status.QueueCounts {
		counts := dormantCounts(uid, live)
		counts.Leader = o.members.Number()
		return counts
	},
})

// QueueCounts asks the leader of the queue with a uid, and no other node.
func (o *Operations) QueueCounts(ctx context.Context, uid uint64) (status.QueueCounts, error) {
	counts, err := countOne.onLeader(ctx, o, uid, nodecall.None{})
	counts.At = time.Now()
	return counts, err
}

// countLed takes the digests of the asking node's dormant replicas, and leaves those out.
var countLed = nodecall.Declare(&calls, "ledCounts",
	func(o *Operations, _ context.Context, known knownParts) (list []status.QueueCounts, _ error) {
		replicas, links := o.replicas(), o.c.Closer.Links()
		for _, k := range replicas.singles {
			if q, s := o.cluster.ReplicaOf(k); q != nil {
				if counts, leads := polledCounts(q, k, links.Reached); leads {
					list = append(list, counts)
				}
			} else if live, answers := o.dormantLive(s); answers {
				list = append(list, dormantCounts(k.Metadata.UID, &live))
			}
		}
		list = append(list, o.pooledCounts(replicas, links.Reached)...)
		_, others := replicas.dormant.Split(known.Digests)
		for _, part := range others {
			for _, r := range part.Replicas {
				if links.Answers(part.Members, &r) {
					list = append(list, dormantCounts(r.UID, r.Live))
				}
			}
		}
		return list, nil
	})

type knownParts struct {
	Digests []uint64 `json:"digests,omitempty"`
}

// AllQueueCounts asks each node once for the queues that it leads. The result is by uid, and lacks the queues whose
// leaders did not answer.
func (o *Operations) AllQueueCounts(ctx context.Context) map[uint64]*status.QueueCounts {
	own, members := o.replicas(), o.Nodes()
	known := knownParts{own.dormant.Digests()}
	answers := nodecall.AskAll(members, func(member *control.Node) []status.QueueCounts {
		list, _ := countLed.On(ctx, o.members, member.Number(), known) // empty after an error
		now := time.Now()
		for i := range list {
			list[i].Leader, list[i].At = member.Number(), now
		}
		return list
	})
	all := make(map[uint64]*status.QueueCounts, len(own.singles)+o.cluster.DormantSet.Len())
	for _, list := range answers {
		for i := range list {
			if other := all[list[i].UID]; other == nil || other.Term < list[i].Term {
				all[list[i].UID] = &list[i]
			}
		}
	}
	o.addDormantCounts(all, own.dormant)
	return all
}

// addDormantCounts adds the queues for which no node has answered, and whose counts this node has itself.
func (o *Operations) addDormantCounts(all map[uint64]*status.QueueCounts, own dormant.Parts) {
	links, now := o.c.Closer.Links(), time.Now()
	for _, part := range own.List {
		for _, r := range part.Replicas {
			if leader := links.Answerer(part.Members, r.Leader); leader != 0 && r.Live != nil && all[r.UID] == nil {
				counts := dormantCounts(r.UID, r.Live)
				counts.Leader = leader
				counts.At = now
				all[r.UID] = &counts
			}
		}
	}
}

// polledCounts returns false unless this node leads a queue. A leader that reaches no majority may have been replaced.
func polledCounts(q *engine.Queue, k *control.Queue, reached []uint64) (_ status.QueueCounts, leads bool) {
	l := q.Leadership()
	if l.Local == nil || !q.Ready() || q.Replicated() && !hasMajority(k.Status.Placement, reached) {
		return status.QueueCounts{}, false
	}
	return countsOf(q, k, l), true
}

func countsOf(q *engine.Queue, k *control.Queue, l engine.Leadership) status.QueueCounts {
	report, consumers, n := q.Traffic(), q.Consumers(), q.Counts()
	counts := status.QueueCounts{
		UID: k.Metadata.UID, Term: uint64(l.Term), Ready: n.Ready, Unsettled: n.Unsettled, Consumers: consumers,
		Dead: n.Dead, Delayed: n.Delayed,
		In: n.In, Accepted: n.Accepted, Failed: n.Released + n.Rejected + n.TimedOut,
		Delivered: report.Now.Delivered, Refused: report.Now.Refused,
		Earlier: earlierCounts(report.Earlier), WindowMS: report.Window.Milliseconds(),
	}
	if k.Spec.Stream {
		history, _, _ := q.History() // zero until the spec has reached the queue's log
		counts.Ready, counts.Consumers = history.Messages, history.Connected
		counts.Earlier.Ready = counts.Ready - min(counts.Ready, counts.In-counts.Earlier.In) // as if none were cut
	}
	if k.Spec.Delivery.SingleActiveConsumer {
		for _, u := range q.Subscriptions() {
			if u.Active {
				counts.Active = amqp.ActiveConsumerOf(u.Owner)
			}
		}
	}
	return counts
}

func earlierCounts(f traffic.Figures) *status.QueueCounts {
	return &status.QueueCounts{
		Ready: f.Ready, Unsettled: f.Unsettled, In: f.In, Accepted: f.Accepted, Delivered: f.Delivered, Refused: f.Refused,
	}
}

func hasMajority(placement []control.Replica, reached []uint64) bool {
	voters, present := 0, 0
	for i := range placement {
		if r := &placement[i]; !r.Learner {
			voters++
			if slices.Contains(reached, r.Number) {
				present++
			}
		}
	}
	return 2*present > voters
}
