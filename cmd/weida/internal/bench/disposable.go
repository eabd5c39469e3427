package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/scratch"
	"weida/cmd/weida/internal/terminal"
	"weida/workload/load/amqpload"
)

// disposablePatience is how long a disposable rival may take for its queues. The caller has a shorter limit.
const disposablePatience = 24 * time.Hour

// runDisposable is Run for the benchmarks in the folder bench. They start one broker at a time, so that no other takes
// CPU time from it, and remove it with its files afterwards.
//
//   - With a rival, only that is measured, and no context is needed.
//   - The bytes have no bound, and the queues are not removed. Removing thousands of them takes minutes.
//   - load.MarkLine tells the caller when to read the counters of its processes and disks.
func runDisposable(ctx context.Context, cluster remote.Cluster, o Options) (_ *Report, err error) {
	if o.Replicas == 0 || o.Want.IsZero() {
		return nil, errors.New("--disposable needs --replicas and --want; nothing was done")
	}
	o.MaxBytes = math.MaxInt64 / 2
	r := &run{Run: scratch.New(Tool, new(terminal.Progress)), options: o}
	if len(o.Rivals) == 0 {
		if r.Run, err = scratch.Connect(ctx, cluster, Tool, r.Progress); err != nil {
			return nil, err
		}
		defer r.Close()
		r.addOwn()
	}
	if err := r.addRivals(ctx); err != nil {
		return nil, err
	}
	if err := r.sweep(ctx); err != nil {
		return nil, err
	}
	return &r.report, nil
}

// overAMQP returns the client that RabbitMQ gets. As there, a queue's producer and consumer connect to its leader.
func (b *own) overAMQP(ctx context.Context) (*amqpload.Driver, error) {
	list, _, err := b.Admin.QueuesWithPrefix(ctx, b.queuePrefix())
	if err != nil {
		return nil, err
	}
	var queues []amqpload.Queue
	for _, q := range list {
		node := slices.IndexFunc(b.Members, func(m status.MemberAddress) bool { return m.Name == q.Status.Leader })
		if node < 0 || node >= len(b.listeners) {
			return nil, fmt.Errorf("queue %s has no leader with a listener", q.Metadata.Name)
		}
		queues = append(queues, amqpload.Queue{Name: q.Metadata.Name, Node: node})
	}
	return amqpload.Dial(b.listeners, queues) // the connections end with the process
}
