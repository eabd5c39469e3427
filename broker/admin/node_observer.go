package admin

import (
	"context"
	"slices"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/lists"
)

// factsTimeout limits the wait for the other nodes' facts.
const factsTimeout = 2 * time.Second

// factsTimePerQueue is added for each queue that the facts cover in full, so that a busy node does not look
// unreachable.
const factsTimePerQueue = 500 * time.Microsecond

// observer reads the state of the node and its cluster. All routes share one, because stalls show only over several
// requests.
type observer struct {
	node   Node
	ops    *Operations
	stalls status.Stalls
}

// local returns a cluster with only this node's facts.
func (o *observer) local() *status.Cluster {
	facts := o.node.Local()
	o.stalls.Note(&facts)
	return clusterOf(o.node.Registry(), []status.Facts{facts})
}

// cluster returns a cluster with the facts of all nodes.
func (o *observer) cluster(ctx context.Context) *status.Cluster {
	return o.addOthers(ctx, o.local())
}

func (o *observer) addOthers(ctx context.Context, k *status.Cluster) *status.Cluster {
	inFull := len(k.Registry.Queues) - lists.Sum(k.Registry.Pools, func(p control.Pool) int { return p.Status.Queues })
	inFull -= lists.Sum(k.Facts[0].Dormant, func(part []status.DormantReplica) int { return len(part) })
	ctx, cancel := context.WithTimeout(ctx, factsTimeout+time.Duration(max(inFull, 0))*factsTimePerQueue)
	defer cancel()
	k.Facts = append(k.Facts, o.node.Others(ctx)...)
	if now := o.node.Registry(); now.Version != k.Registry.Version {
		k.Registry.Queues = withoutEnded(k.Registry.Queues, &now)
	}
	return k
}

// withoutEnded returns a list without the temporary queues whose deletion has begun since it was read. Their nodes
// may have reported them as gone already. It does not change the list.
func withoutEnded(list []control.Queue, now *status.Registry) []control.Queue {
	ended := func(q control.Queue) bool {
		if q.Spec.Lifetime == (control.Lifetime{}) || q.Metadata.DeletionTimestamp != 0 {
			return false
		}
		i, found := queues.find(now, q.Metadata.Name)
		return !found || now.Queues[i].Metadata.UID != q.Metadata.UID || now.Queues[i].Metadata.DeletionTimestamp != 0
	}
	if !slices.ContainsFunc(list, ended) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), ended)
}

// groupFacts returns the facts of all nodes, this one first. They cover at least one group.
func (o *observer) groupFacts(ctx context.Context, group uint64) []status.Facts {
	ctx, cancel := context.WithTimeout(ctx, factsTimeout)
	defer cancel()
	list := o.node.GroupFacts(ctx, group)
	o.stalls.Recall(&list[0])
	return list
}

// health returns the node's own problems, and its stalled groups.
func (o *observer) health() status.Health { return o.withStalls(o.node.Health()) }

func (o *observer) withStalls(health status.Health) status.Health {
	waiting := o.node.Waiting()
	o.stalls.Note(&waiting)
	return status.WithStalls(health, waiting.Groups)
}

// presenter collects the nodes' facts for a response with the resources of reg.
func (o *observer) presenter(ctx context.Context, reg status.Registry) *status.Presenter {
	if len(reg.Nodes) < 2 {
		return o.localPresenter().WithSingleNode(o.local)
	}
	k := o.cluster(ctx)
	k.Registry = reg
	return o.localPresenter().WithCluster(k)
}

// pagePresenter is presenter for some queues. It asks the nodes about no others.
func (o *observer) pagePresenter(ctx context.Context, reg status.Registry, page []control.Queue) *status.Presenter {
	if len(reg.Nodes) < 2 || len(page) == 0 {
		return o.localPresenter()
	}
	ctx, cancel := context.WithTimeout(ctx, factsTimeout+time.Duration(len(page))*factsTimePerQueue)
	defer cancel()
	reg = reg.Only(page)
	facts := o.node.QueueFacts(ctx, lists.Map(reg.Queues, func(q control.Queue) uint64 { return q.Metadata.UID }))
	o.stalls.Recall(&facts[0])
	return o.localPresenter().WithCluster(clusterOf(reg, facts))
}

// poolPresenter is presenter for the pools. It asks the nodes about no queue.
func (o *observer) poolPresenter(ctx context.Context, reg status.Registry) *status.Presenter {
	return o.pagePresenter(ctx, reg, lists.Filter(reg.Queues, func(q control.Queue) bool { return q.Spec.IsPool }))
}

// queuePresenter is presenter for the queue reg.Queues[i]. It asks the nodes about no other queue.
func (o *observer) queuePresenter(ctx context.Context, reg status.Registry, i int) *status.Presenter {
	if len(reg.Nodes) < 2 {
		return o.localPresenter()
	}
	return o.localPresenter().WithCluster(o.clusterOfQueue(ctx, reg, i))
}

// clusterOfQueue returns a cluster that has only the queue reg.Queues[i], with the facts of all nodes.
func (o *observer) clusterOfQueue(ctx context.Context, reg status.Registry, i int) *status.Cluster {
	return clusterOf(reg.Only(reg.Queues[i:i+1]), o.groupFacts(ctx, reg.Queues[i].Metadata.UID))
}

// clusterOfGroup is clusterOfQueue for the name of a group. It has no queue if the group is not that of a queue.
func (o *observer) clusterOfGroup(ctx context.Context, group string) *status.Cluster {
	reg := o.node.Registry()
	if i, found := status.FindGroup(&reg, group); found {
		return o.clusterOfQueue(ctx, reg, i)
	}
	reg.Queues = nil
	return clusterOf(reg, o.groupFacts(ctx, status.ControlID))
}

func clusterOf(reg status.Registry, facts []status.Facts) *status.Cluster {
	return &status.Cluster{Now: facts[0].At - facts[0].ClockOffsetMS, Registry: reg, Facts: facts}
}

// localPresenter asks no node, so that a mutation's response does not wait.
func (o *observer) localPresenter() *status.Presenter { return status.NewPresenter(o.node.Live) }

// queueUID returns the uid of the queue in the request's path.
func (o *observer) queueUID(c *httpapi.Call) (uint64, error) { return o.uidOfQueue(c, c.Name) }

func (o *observer) uidOfQueue(c *httpapi.Call, name string) (uint64, error) {
	var q control.Queue
	var found bool
	find := func(state *control.State) { q, found = state.Queue(name) }
	o.node.ReadState(find)
	if !found && o.node.CatchUp(c.Context()) { // it may have been created just now
		o.node.ReadState(find)
	}
	if !found {
		return 0, queues.notFound(name)
	}
	return q.Metadata.UID, nil
}

func uidOf(reg *status.Registry, queue string) (uint64, error) {
	if i, found := queues.find(reg, queue); found && !reg.Queues[i].Spec.IsPool {
		return reg.Queues[i].Metadata.UID, nil
	}
	return 0, queues.notFound(queue)
}
