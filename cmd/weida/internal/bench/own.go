package bench

import (
	"context"
	"fmt"

	"weida/broker/api/status"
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
	queues    []string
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
	return Broker{Name: "weida", Replicas: b.replicas, Confirm: fmt.Sprintf("%s (%v)", confirm, b.want)}
}

// prepare replaces the queues if they take half of the bound. A purge would free their space only some seconds later.
func (b *own) prepare(ctx context.Context, queues int, bound int64) (load.Cluster, int64, error) {
	list, _, err := b.List(ctx)
	if err != nil {
		return nil, 0, err
	}
	used := int64(queues-len(b.queues))*queueCost + lists.Sum(list, diskBytes)
	if used > bound/2 && len(b.queues) > 0 {
		if err := b.Delete(ctx, b.Prefix+"q"); err != nil {
			return nil, 0, err
		}
		b.queues = nil
		used = int64(queues) * queueCost
	}
	spec := control.QueueSpec{Replicas: b.replicas, Durability: control.Written}
	if b.want.Persistence == wire.Flushed {
		spec.Durability = control.Flushed
	}
	specs := make(map[string]control.QueueSpec)
	for _, name := range queueNames(b.Prefix, queues)[len(b.queues):] {
		specs[name] = spec
	}
	if err := b.Create(ctx, specs); err != nil {
		return nil, 0, err
	}
	b.queues = queueNames(b.Prefix, queues)
	if b.listeners != nil {
		driver, err := b.overAMQP(ctx)
		return driver, bound - used, err
	}
	driver := &weidaload.Driver{Client: b.Client, Queues: b.queues, Want: b.want, ID: Tool}
	return driver, bound - used, nil
}

func diskBytes(q status.Queue) int64 {
	if q.Live == nil {
		return queueCost
	}
	return max(int64(q.Live.DiskBytes), queueCost)
}

func queueNames(prefix string, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprintf("%sq%06d", prefix, i+1)
	}
	return names
}

func (b *own) remove(ctx context.Context) { b.Remove(ctx) }
