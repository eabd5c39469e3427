package admin

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/lists"
	"weida/raftstore"
)

// OwnHealth implements Node. A queue's problem never makes the node unready: a load balancer would then take the
// node from all other queues, and usually every node at once.
func (o *Operations) OwnHealth() (h status.Health) {
	if err := o.c.Host.Err(); err != nil {
		h.Alive = append(h.Alive, status.Problem{
			Object: "node", What: "storage failed: " + err.Error(),
			Effect: "nothing is confirmed any more; earlier evidence holds if the disk keeps its data",
			Remedy: "repair the storage, then start the node again",
		})
	}
	if o.c.Clients.Context().Err() != nil {
		h.Ready = append(h.Ready, status.Problem{
			Object: "node", What: "the node is stopping", Effect: "new work is refused", Remedy: "wait until it is back",
		})
	}
	if n := o.cluster.Closed.Unopened(); n > 0 {
		h.Ready = append(h.Ready, status.Problem{
			Object: "node", What: fmt.Sprintf("the node has just started, and has %d logs left to open", n),
			Effect: "a queue that a client asks for is opened first", Remedy: "wait",
		})
	}
	if err := o.registry.Err(); err != nil {
		h.Ready = append(h.Ready, status.Problem{
			Object: "control log", What: err.Error(), Effect: "resources cannot be changed; queues keep serving",
			Remedy: "repair the disk and restart the node",
		})
	}
	if o.cutOff() {
		h.Ready = append(h.Ready, status.Problem{
			Object: "node", What: "it reaches no majority of the cluster",
			Effect: "it knows no leader of the control group, or of any replicated queue that it holds",
			Remedy: "start the other nodes, or check the network; `weida status` names those that do not answer",
		})
	}
	return h
}

// Health implements Node.
func (o *Operations) Health() status.Health {
	h := o.OwnHealth()
	for _, k := range o.replicas().singles {
		if what := o.queueProblem(k); what != "" {
			object := status.GroupInWords(k.Metadata.Name)
			h.Queues = append(h.Queues, status.Problem{
				Object: object, What: what,
				Effect: "it takes no messages; confirmed messages stay if the disk keeps its data; other queues keep serving",
				Remedy: "`weida describe " + object + "` and the node's log say more",
			})
		}
	}
	if n := o.c.Closer.WithoutMajority(); n > 0 {
		h.Queues = append(h.Queues, status.Problem{
			Object: "dormant queues", What: fmt.Sprintf("this node reaches no majority of the replicas of %d of them", n),
			Effect: "they take no messages; confirmed messages stay if the disks keep their data",
			Remedy: "start the other nodes, or check the network; `weida check leaderless` names the queues",
		})
	}
	return h
}

// Waiting implements Node.
func (o *Operations) Waiting() status.Facts {
	f := status.Facts{At: o.cluster.Clocks.Own().UnixMilli()}
	add := func(s raftstore.Status, queue string) {
		if s.Inbox > 0 || s.Marks.Written > s.Marks.Committed {
			f.Groups = append(f.Groups, status.GroupOf(s, queue, raftstore.TickEvery))
		}
	}
	add(o.registry.Group().Status(), "")
	for _, q := range o.cluster.Queues.Groups() {
		add(q.Group().Status(), q.Name())
	}
	slices.SortFunc(f.Groups, func(a, b status.Group) int { return strings.Compare(a.Queue, b.Queue) })
	return f
}

// cutOff reports whether the node has replicated queues, and knows a leader neither of them nor of the control group.
func (o *Operations) cutOff() bool {
	if !leaderless(new(o.registry.Group().Status())) {
		return false
	}
	replicated := slices.DeleteFunc(o.cluster.Queues.Groups(), func(q *engine.Queue) bool {
		return !q.Replicated()
	})
	led := func(q *engine.Queue) bool { return !leaderless(new(q.Group().Status())) }
	present, reached := len(replicated) > 0, o.members.Reached()
	isReached := func(node uint64) bool { return slices.Contains(reached, node) }
	for _, part := range o.c.Closer.Parts().List {
		if len(part.Members) > 0 {
			if 2*lists.Count(part.Members, isReached) > len(part.Members) {
				return false // a request would elect a leader
			}
			present = true
		}
	}
	return present && !slices.ContainsFunc(replicated, led)
}

// leaderless reports whether a replica knows no leader of its group.
func leaderless(s *raftstore.Status) bool {
	r := s.Replication
	return r != nil && r.Leader.Node == 0 && !r.Quiesced
}

// queueProblem returns why a queue takes no messages on this node although it should, or "".
func (o *Operations) queueProblem(k *control.Queue) string {
	if k.Metadata.DeletionTimestamp != 0 || k.Spec.IsExclusive() {
		return ""
	}
	if q, summary := o.cluster.ReplicaOf(k); summary != nil {
		return ""
	} else if q != nil {
		raft := q.Group().Status()
		switch r := raft.Replication; {
		case o.closedSince(&raft) != nil:
		case raft.ReadOnly != nil:
			return raft.ReadOnly.Error()
		case r != nil && r.Recovering != nil:
			return "its replica on this node may have lost unflushed entries, and is recovering"
		case leaderless(&raft):
			return "this node knows no leader of it: a majority of its replicas may be down"
		}
		return ""
	}
	me := o.c.Fingerprint
	here := func(r control.Replica) bool { return r.Node == me } // a lost replica counts too
	if len(k.Status.Placement) > 0 && !slices.ContainsFunc(k.Status.Placement, here) {
		return ""
	}
	if err := o.cluster.Replicas.Diverged(k); err != nil {
		return err.Error()
	}
	if len(k.Status.Conditions) > 0 {
		return k.Status.Conditions[0].Message
	}
	return "it is not open yet"
}
