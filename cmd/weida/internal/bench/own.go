package bench

import (
	"context"
	"fmt"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/scratch"
	"weida/internal/lists"
	"weida/workload/load"
	"weida/workload/load/weidaload"
)

// own is the context's cluster. Its queues stay from one pass to the next, until they hold too much.
type own struct {
	*scratch.Run
	want      wire.Want
	replicas  int
	pools     int // that share the queues; 0 for none
	share     int // how many of these take their part of the bound
	queues    []string
	hasPools  bool
	listeners []string // of Options
}

func (b *own) describe() Broker {
	state := map[wire.Persistence]string{wire.Written: "written", wire.Flushed: "flushed"}[b.want.Persistence]
	confirm := fmt.Sprintf("%d of %d replicas have %s the message", b.want.Replicas, b.replicas, state)
	switch {
	case b.want == wire.Accepted():
		confirm = "the leader has the message in memory"
	case b.replicas == 1:
		confirm = fmt.Sprintf("the only replica has %s the message", state)
	case b.want.Replicas == 1:
		confirm = fmt.Sprintf("the leader has %s the message, and it is committed", state)
	}
	name := "weida"
	if b.pools > 0 {
		name += ", " + wording.Amount(uint64(b.pools), "pool")
	}
	return Broker{
		Name: name, Replicas: b.replicas, Confirm: fmt.Sprintf("%s (%v)", confirm, b.want), Pools: b.pools, Own: true,
	}
}

// prefix begins the names of the queues and pools that are measured with this number of groups.
func (b *own) prefix() string {
	if b.pools == 0 {
		return b.Prefix
	}
	return fmt.Sprintf("%sg%d-", b.Prefix, b.pools)
}

func (b *own) queuePrefix() string { return b.prefix() + "q" }

// poolOf returns the name of the pool of the queue with an index, or "".
func (b *own) poolOf(queue int) string {
	if b.pools == 0 {
		return ""
	}
	return fmt.Sprint(b.prefix(), "pool", 1+queue%b.pools)
}

// emptyBytes returns what a node needs for empty queues.
func emptyBytes(queues, pools int) int64 {
	if pools == 0 {
		return int64(queues) * queueCost
	}
	return int64(pools)*queueCost + int64(queues)*pooledCost
}

// prepare replaces the queues if they take half of the bound. A purge would free their space only some seconds later.
func (b *own) prepare(ctx context.Context, queues int, bound int64) (load.Cluster, int64, error) {
	list, _, err := b.Admin.QueuesWithPrefix(ctx, b.queuePrefix())
	if err != nil {
		return nil, 0, err
	}
	bound /= int64(b.share)
	used := emptyBytes(queues, b.pools) + lists.Sum(list, filledBytes)
	if used > bound/2 && len(b.queues) > 0 {
		if err := b.Delete(ctx, b.queuePrefix()); err != nil {
			return nil, 0, err
		}
		b.queues = nil
		used = emptyBytes(queues, b.pools)
	}
	spec := control.QueueSpec{Replicas: b.replicas, Durability: control.Written}
	if b.want.Persistence == wire.Flushed {
		spec.Durability = control.Flushed
	}
	for i := 0; i < b.pools && !b.hasPools; i++ {
		pool := control.PoolSpec{Replicas: spec.Replicas, Durability: spec.Durability}
		if err := b.CreatePool(ctx, b.poolOf(i), pool); err != nil {
			return nil, 0, err
		}
	}
	b.hasPools = true
	names, specs := queueNames(b.prefix(), queues), make(map[string]control.QueueSpec)
	for i := len(b.queues); i < queues; i++ {
		spec.Pool = b.poolOf(i)
		specs[names[i]] = spec
	}
	if err := b.Create(ctx, specs); err != nil {
		return nil, 0, err
	}
	b.queues = names
	if b.listeners != nil {
		driver, err := b.overAMQP(ctx)
		return driver, bound - used, err
	}
	driver := &weidaload.Driver{Client: b.Client, Queues: b.queues, Want: b.want, ID: Tool, Pooled: b.pools > 0}
	return driver, bound - used, nil
}

// filledBytes returns what a queue takes on a node beyond an empty one.
func filledBytes(q status.Queue) int64 {
	switch {
	case q.Live == nil:
		return 0
	case q.Spec.Pool != "": // the log is its pool's
		return int64(q.Live.Bytes + messageCost*q.Live.Present())
	}
	return max(int64(q.Live.DiskBytes)-queueCost, 0)
}

func queueNames(prefix string, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprintf("%sq%06d", prefix, i+1)
	}
	return names
}

func (b *own) remove(ctx context.Context) { b.Remove(ctx) }
