package raftstore

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// TestLinkHistory runs histories of a mostly idle group whose links go down and come up at any step. An isolated
// leader keeps taking proposals, the others elect a successor and quiesce, and the link returns at a random tick. A
// link carries frames before either host is told of it, as in broker/endpoint/peer. Body sizes lie around the
// thresholds. The checks are those of TestReplicaHistory.
//
// The seeds are fixed. WEIDA_TIER=long runs more of them, WEIDA_RUNS runs new ones, and WEIDA_SEED replays one.
func TestLinkHistory(t *testing.T) {
	tier.Search(t)
	if os.Getenv("WEIDA_SEED") != "" || os.Getenv("WEIDA_RUNS") != "" {
		histories(t, 0, runLinkHistory)
		return
	}
	seeds := tier.Size[uint64](t, 1, 6)
	if tier.IsLong() {
		seeds = 100
	}
	for seed := uint64(1); seed <= seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runLinkHistory(t, seed) })
	}
}

// linkHistory is a history with link events that are due at a later step. A step is one round, flush or delivery.
type linkHistory struct {
	*history
	step   int
	events []linkEvent
	// quiescedApart counts the outages in which the group quiesced without the isolated node.
	quiescedApart int
}

type linkEvent struct {
	step int
	run  func()
}

const (
	linkOutages  = 40
	stepsPerTick = 8
)

func runLinkHistory(t *testing.T, seed uint64) {
	defer func() {
		if t.Failed() {
			t.Logf("replay with WEIDA_SEED=%d go test ./raftstore -run TestLinkHistory", seed)
		}
	}()
	n := 3 + 2*int(seed%3/2)
	o := HostOptions{Shards: 1, ParkTicks: 2, SnapshotBytes: 256 << 10 << (seed % 3)}
	h := &linkHistory{history: newHistory(newClusterWith(t, n, seed, o), n)}
	h.serveAll()
	for range linkOutages {
		if h.outage(); t.Failed() {
			return
		}
	}
	h.heal()
	if h.quiescedApart == 0 {
		t.Error("the group never quiesced during an outage")
	}
	t.Logf("%d entries, %d proofs, quiescent in %d of %d outages", len(h.entries), h.proofs, h.quiescedApart, linkOutages)
}

// outage isolates one node, usually the leader, and reconnects it after an idle period.
func (h *linkHistory) outage() {
	away := h.leader(h.g)
	if h.rng.IntN(5) == 0 {
		away = h.nodes[h.rng.IntN(h.n)]
	}
	h.setLinks(away, false)
	h.publish(away, h.rng.IntN(5))
	for range 4 * ElectionTicksDefault {
		if lead := h.leads(h.g); lead != nil && lead != away {
			h.publish(lead, h.rng.IntN(2))
			break
		}
		h.run(1)
	}
	// An idle group quiesces a few ticks after one election timeout.
	h.run(ElectionTicksDefault - 5 + h.rng.IntN(15))
	if lead := h.leads(h.g); lead != nil && lead != away && h.replication(lead).Quiesced {
		h.quiescedApart++
	}
	h.setLinks(away, true)
	h.run(h.rng.IntN(2 * ElectionTicksDefault))
	for _, nd := range h.nodes {
		if err := nd.kvs[h.g].halted; err != nil {
			h.t.Errorf("node %d halted without a disk fault: %v", nd.id, err)
		}
	}
}

// setLinks changes each link of a node at a step of its own, and tells each end at a later one.
func (h *linkHistory) setLinks(nd *node, up bool) {
	for _, other := range h.rest(nd) {
		h.later(stepsPerTick, func() {
			h.cut[[2]NodeID{nd.id, other.id}], h.cut[[2]NodeID{other.id, nd.id}] = !up, !up
			for _, ends := range [][2]*node{{nd, other}, {other, nd}} {
				h.later(4*stepsPerTick, func() {
					if up {
						ends[0].host.PeerUp(ends[1].id, ends[1].incarnation)
					} else {
						ends[0].host.PeerDown(ends[1].id)
					}
				})
			}
		})
	}
	for len(h.events) > 0 {
		h.run(1)
	}
}

// later schedules an event within the given number of steps.
func (h *linkHistory) later(within int, run func()) {
	h.events = append(h.events, linkEvent{h.step + 1 + h.rng.IntN(within), run})
}

// run lets ticks pass. Each begins with single steps in random order, between which link events happen.
func (h *linkHistory) run(ticks int) {
	for range ticks {
		h.tickAll()
		for range stepsPerTick {
			h.step++
			for i := 0; i < len(h.events); i++ {
				if e := h.events[i]; e.step <= h.step {
					h.events = slices.Delete(h.events, i, i+1)
					i--
					e.run()
				}
			}
			switch nd := h.nodes[h.rng.IntN(h.n)]; h.rng.IntN(3) {
			case 0:
				nd.host.Step()
			case 1:
				nd.fl.Step()
			default:
				if len(h.net) > 0 {
					h.deliver(h.rng.IntN(min(len(h.net), 4)))
				}
			}
		}
		h.settle()
	}
}

// publish proposes entries on a node. A node that does not lead refuses them.
func (h *linkHistory) publish(nd *node, entries int) {
	m := nd.kvs[h.g]
	for range entries {
		h.unique++
		it := put(fmt.Sprint("k", h.rng.IntN(4), ":", h.unique), "")
		if it.Inline = make([]byte, h.bodySize()); len(it.Inline) > segment.InlineMax {
			w := h.writeLarge(m, it.Inline)
			if w == nil {
				continue
			}
			it.Inline, it.Large = nil, w
		}
		if _, err := m.propose(it); err != nil && it.Large != nil {
			it.Large.Abort()
		}
		h.settle()
	}
}

// bodySize is usually tiny, and otherwise within two bytes of a size at which the body takes another path.
func (h *linkHistory) bodySize() int {
	if h.rng.IntN(5) > 0 {
		return h.rng.IntN(3)
	}
	thresholds := []int{4 << 10, segment.InlineMax, 2 * segment.InlineMax, codec.MessageBytes}
	return thresholds[h.rng.IntN(len(thresholds))] - 2 + h.rng.IntN(5)
}
