package raftstore

import (
	"cmp"
	"slices"
	"time"
)

// Start is the only source of goroutines in the package. A stepped host has none.

// TickEvery is what a tick means in a started host.
const TickEvery = 100 * time.Millisecond

const ticksPerSecond = 10

// Start runs the shards, the job workers and the ticker on goroutines of their own until Stop.
func (h *Host) Start() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.started || h.stopping {
		panic("bug: raftstore: host started twice")
	}
	h.started = true
	for _, s := range h.shards {
		h.done.Go(func() { s.run(h.stop) })
	}
	h.done.Go(func() {
		t := time.NewTicker(TickEvery)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				h.Tick()
			case <-h.stop:
				return
			}
		}
	})
	h.pool.Spawn(&h.done)
	h.transfers.Pool.Spawn(&h.done)
	h.disk.poller.Spawn(&h.done)
}

// run does rounds while there is work and sleeps while there is none.
func (s *shard) run(stop <-chan struct{}) {
	for {
		for s.round() {
		}
		select {
		case <-s.signal:
		case <-stop:
			return
		}
	}
}

// drive steps a host that nobody runs until done is closed.
func (h *Host) drive(done <-chan struct{}) {
	h.mu.Lock()
	started := h.started
	h.mu.Unlock()
	for !started {
		select {
		case <-done:
			return
		default:
		}
		if !h.Step() {
			select {
			case <-done:
			default:
				panic("bug: raftstore: a group does not stop")
			}
		}
	}
}

func sortSeats(list []*groupBase) {
	slices.SortFunc(list, func(a, b *groupBase) int { return cmp.Compare(a.id, b.id) })
}
