package main

import (
	"context"
	"math/rand/v2"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// withWritten reports whether a run has written queues. After a power cut a written queue waits for a damaged replica
// until an operator gives that up.
//
// Written queues may lose confirmed messages when a majority of their replicas loses power. The checker then requires a
// data-loss event that covers each one.
func (o *options) withWritten() bool { return !o.has(bitflip) || !o.has(powerOff) }

// durability returns the durability with which the slot's queues are created.
func (s *slot) durability() control.Durability {
	if s.written {
		return control.Written
	}
	return control.Flushed
}

// persistence returns the strongest persistence that the slot's queues offer at all times.
func (s *slot) persistence() wire.Persistence {
	if s.written {
		return wire.Written
	}
	return wire.Flushed
}

// switchDurability gives a queue a random durability. It does not wait until that is in effect.
func (g *operator) switchDurability(ctx context.Context, s *slot) {
	spec := s.spec
	spec.Durability = []control.Durability{control.Written, control.Flushed}[g.rng.IntN(2)]
	changed := g.changing(s, checker.Apply, spec)
	err := g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
		_, err := api.ApplyQueue(adminclient.WithConsent(ctx), s.name, spec)
		return err
	})
	if g.count(err) {
		changed(checker.Done, s.last)
	} else {
		changed(checker.Unknown, 0)
	}
}

// watchLosses records the data-loss events of the written queues until ctx ends. A queue shows only its latest ones.
func (g *operator) watchLosses(ctx context.Context) {
	for testbed.Sleep(ctx, 5*time.Second) {
		for _, s := range g.r.slots {
			q := s.Current()
			if q == nil || !s.written {
				continue
			}
			if live, err := g.live(ctx, s.name); err == nil {
				load.NoteLosses(g.r.history, q.Queue, live)
			}
		}
	}
}

// reboot removes the watermark file of a node that has lost power, in half of the cuts. After the others, the node
// must detect the cut by comparing that file with its logs.
func (s *node) reboot(f *fault) error {
	if rand.New(rand.NewPCG(f.Roll, uint64(s.index))).IntN(2) == 0 {
		return nil
	}
	return s.ClearWatermarks()
}

// noteRecovered records that the cluster was healthy after a number of power cuts had ended, unless another one has
// begun.
func (r *run) noteRecovered(ended int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ended > 0 && ended == int64(r.begun[powerOff]) {
		r.history.Note(&checker.Recovered{})
	}
}
