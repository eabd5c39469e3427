package verify

import (
	"context"
	"errors"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/scratch"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/workload/checker"
)

// recordFormat is the version of the record's contents.
const recordFormat = 1

// plan describes a run's cluster and queues. It is the first line of the record.
type plan struct {
	Format int               `json:"format"`
	Prefix string            `json:"prefix"`
	Nodes  map[string]string `json:"nodes"` // the names, by key
	// Version is that of the registry when all queues served.
	Version uint64  `json:"version"`
	Queues  []queue `json:"queues"`
	NoPools string  `json:"noPools,omitempty"` // why no queue is in a pool
}

// queue is one queue of a plan.
type queue struct {
	checker.Queue
	Created    int64              `json:"created"` // its creationTimestamp
	Replicas   int                `json:"replicas"`
	Durability control.Durability `json:"durability"`
	Node       string             `json:"node,omitempty"` // of a queue with one replica
	// Consumed says that the queue has a consumer. The others keep their messages, because a consumer would take a
	// message before a fault can lose it.
	Consumed bool               `json:"consumed"`
	Levels   []checker.Evidence `json:"levels"` // its messages ask for them in turn
	Pool     string             `json:"pool,omitempty"`
}

// group names what has the replicas and the log of the queue.
func (q queue) group() string {
	if q.Pool != "" {
		return "the pool " + q.Pool
	}
	return q.Name
}

// is reports whether a queue of the cluster is this one, and is not being deleted. A restore makes another one
// with the same name.
func (q queue) is(m control.Metadata) bool {
	return m.Name == q.Name && m.UID == q.UID && m.CreationTimestamp == q.Created && m.DeletionTimestamp == 0
}

// queuesFor returns the queues for a cluster, without their uids.
//
// Each node gets a flushed queue with one replica. If its disk loses something that was flushed, no other node can
// make up for it there. The other queues have a replica on every node.
func queuesFor(c *scratch.Run) (list []queue) {
	add := func(name string, q queue, levels ...wire.Want) {
		q.Name = c.Prefix + name
		q.Levels = lists.Map(levels, checker.Of)
		list = append(list, q)
	}
	accepted, written, flushed := wire.Accepted(), wire.Stored(wire.Written), wire.Stored(wire.Flushed)
	for _, m := range c.Members {
		add("node-"+m.Name, queue{Replicas: 1, Durability: control.Flushed, Node: m.Name}, written, flushed)
	}
	shared := queue{Replicas: c.Replicas(raftstore.MaxVoters)}
	writtenLevels, flushedLevels := []wire.Want{accepted, written}, []wire.Want{flushed}
	if n := uint32(shared.Replicas); n > 1 {
		writtenLevels = []wire.Want{accepted, wire.Replicated(n/2+1, wire.Written), wire.Replicated(n, wire.Written)}
		flushedLevels = []wire.Want{wire.Replicated(n/2+1, wire.Flushed), wire.Replicated(n, wire.Flushed)}
	} else {
		shared.Node = c.Members[0].Name
	}
	for _, use := range []string{"kept", "consumed"} {
		shared.Consumed = use == "consumed"
		shared.Durability = control.Written
		add("written-"+use, shared, writtenLevels...)
		shared.Durability = control.Flushed
		add("flushed-"+use, shared, flushedLevels...)
	}
	return list
}

// addPools creates a written and a flushed pool, unless the key or the cluster allows none. Each gets queues like those
// with a replica on every node.
func (p *plan) addPools(ctx context.Context, c *scratch.Run) error {
	var pooled []queue
	for _, q := range p.Queues[len(c.Members):] {
		q.Name += "-pooled"
		q.Pool = c.Prefix + string(q.Durability) + "-pool"
		pooled = append(pooled, q)
		if q.Consumed { // the queue before it has created the pool
			continue
		}
		spec := control.PoolSpec{Replicas: q.Replicas, Durability: q.Durability}
		spec.Placement.Nodes = strings.Fields(q.Node)
		err := c.CreatePool(ctx, q.Pool, spec)
		if refusal, ok := errors.AsType[*scratch.NoPoolsError](err); ok {
			p.NoPools = refusal.Why
			c.Progress.Say("the run leaves pools out: %s", p.NoPools)
			return nil
		} else if err != nil {
			return err
		}
	}
	p.Queues = append(p.Queues, pooled...)
	return nil
}

// create creates the pools and the queues, and fills in the plan.
func (p *plan) create(ctx context.Context, c *scratch.Run) error {
	*p = plan{Format: recordFormat, Prefix: c.Prefix, Nodes: make(map[string]string), Queues: queuesFor(c)}
	for _, m := range c.Members {
		p.Nodes[m.Fingerprint] = m.Name
	}
	if err := p.addPools(ctx, c); err != nil {
		return err
	}
	specs := make(map[string]control.QueueSpec)
	for _, q := range p.Queues {
		spec := control.QueueSpec{Replicas: q.Replicas, Durability: q.Durability, Pool: q.Pool}
		if q.Pool == "" {
			spec.Placement.Nodes = strings.Fields(q.Node)
		}
		specs[q.Name] = spec
	}
	if err := c.Create(ctx, specs); err != nil {
		return err
	}
	created, version, err := c.List(ctx)
	if err != nil {
		return err
	}
	p.Version = version
	for i := range p.Queues {
		q := lists.First(created, func(q status.Queue) bool { return q.Metadata.Name == p.Queues[i].Name })
		if drops(q.Spec) {
			return c.RefusePolicy("lets the queue " + q.Metadata.Name + " drop messages, which would look like a loss")
		}
		p.Queues[i].UID = q.Metadata.UID
		p.Queues[i].Created = q.Metadata.CreationTimestamp
	}
	return nil
}

// drops reports whether a queue removes messages that nobody has consumed.
func drops(s control.QueueSpec) bool {
	d := s.Delivery
	return d.TTL > 0 || d.TTLZero || d.HasMaxLength() || d.MaxAttempts > 0 || s.Lifetime != control.Lifetime{}
}
