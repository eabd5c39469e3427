package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/internal/readers"
	"weida/fuzz/testbed"
)

// readerLoad is the load on the queues with history.
//
// These are a stream and a work queue with 1 MiB of history, and a written stream if the run has written queues. Each
// has a named reader, one that waits at the end, and one that cuts overtake.
//
//   - A position has one body, for the producer and all readers.
//   - Offsets are consecutive unless a cut is reported.
//   - No cut leaves less than the limit.
//   - A named reader begins at its stored position.
//   - Only a written stream may report replaced messages, and none may report lost ones.
type readerLoad struct {
	r      *run
	client *client.Client
	loads  []*readers.Load
}

func historyQueue(i int) string { return fmt.Sprint("history-", i) }

// createReaders creates the queues with a history.
func (g *operator) createReaders(ctx context.Context) (l *readerLoad, err error) {
	specs := []control.QueueSpec{{Stream: true}, {Delivery: control.DeliveryPolicy{MaxLength: 5}}}
	if g.r.o.withWritten() {
		specs = append(specs, control.QueueSpec{Stream: true, Durability: control.Written})
	}
	for i, spec := range specs {
		spec.Replicas, spec.History.Bytes = min(3, g.r.o.nodes), readers.HistoryBytes
		if err := g.makeAMQPQueue(ctx, historyQueue(i), spec); err != nil {
			return nil, err
		}
	}
	l = &readerLoad{r: g.r}
	if l.client, err = client.Dial(ctx, g.r.client); err != nil {
		return nil, err
	}
	for i, spec := range specs {
		l.loads = append(l.loads, readers.New(l.client, readers.Options{
			Queue: historyQueue(i), Written: spec.Durability == control.Written, Pause: 500 * time.Millisecond,
			Seed: g.rng.Uint64(), Violation: func(err error) { g.r.wrong("history: %v", err) },
		}))
	}
	return l, nil
}

// start starts the clients and the transfers of leadership, which end with ctx.
func (l *readerLoad) start(ctx context.Context, work *sync.WaitGroup) {
	for i, load := range l.loads {
		g := l.r.newOperator(9000 + uint64(i))
		work.Go(func() { load.Run(ctx) })
		work.Go(func() {
			for testbed.Sleep(ctx, 7*time.Second) {
				g.transfer(ctx, &slot{name: historyQueue(i)})
			}
		})
	}
}

func (l *readerLoad) drain(ctx context.Context) error {
	for _, load := range l.loads {
		if err := load.Finish(ctx); err != nil {
			return err
		}
	}
	return nil
}

// counts returns how many messages and gaps the readers have got.
func (l *readerLoad) counts() (messages, gaps int64) {
	for _, load := range l.loads {
		m, g := load.Counts()
		messages, gaps = messages+m, gaps+g
	}
	return messages, gaps
}
