package main

import (
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

func TestRedoRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, redoOptions, redoCases)
}

// A redo run of a random seed breaks no rule, and is the same when it is repeated.
func TestSameRedoSeed(t *testing.T) {
	tier.Search(t)
	for _, seed := range testseed.Range(t, 1) {
		a, b := runSeed(seed, sized(t, redoOptions)), runSeed(seed, sized(t, redoOptions))
		if len(a.problems) > 0 {
			t.Fatal(a.report(false))
		}
		if !slices.Equal(a.lines, b.lines) || a.stats.events != b.stats.events || a.stats.packets != b.stats.packets {
			t.Fatalf("seed %d: two runs differ, with %d and %d events", seed, a.stats.events, b.stats.events)
		}
	}
}

// publishTo sends a message to the leader of a queue, and waits until it is confirmed.
func (s *scene) publishTo(g *group, want wire.Want) {
	s.t.Helper()
	other := *s
	other.g = g
	other.Acked(other.Publish(other.Leads(), want))
}

// fillRings adds a queue with an owner on node 1. It confirms messages until the last ones of both queues are durable
// on node 1 only in its ring, and returns the new queue.
func (s *scene) fillRings() *group {
	owned := s.addQueue(pinned(control.QueueSpec{}, 1))
	s.atEnd = append(s.atEnd, func() { s.startConsumer(owned, "") })
	for range 8 {
		s.publishTo(s.g, onThree)
		s.publishTo(owned, flushed)
		s.Run(300 * millisecond)
	}
	if n := s.node(1).flush.Stats().RedoLogs; n != 2 {
		s.fail("%d logs have records in the ring, want 2", n)
	}
	return owned
}

func cutWithRecords(s *scene) {
	s.fillRings()
	for _, n := range s.nodes {
		s.PowerCut(n.id)
	}
}

func cutAndLoseRing(s *scene) {
	owned := s.fillRings()
	s.PowerCut(1)
	s.node(1).loseRing(removeRing)
	s.Boot(1)
	s.publishTo(owned, flushed)
	s.publishTo(s.g, onThree)
	if len(s.check.ledger(owned.id).stored) > 8 || len(s.check.ledger(s.g.id).events) > 0 {
		s.fail("P2 the owner has lost nothing, or the replicated queue reports a loss")
	}
}

// failWriteBack fails the write-back of the owner's segment. The ring then moves on, and the power fails.
func failWriteBack(s *scene) {
	owned, n := s.fillRings(), s.node(1)
	segment := filepath.Join(dataDir, "groups", strconv.FormatUint(uint64(owned.id), 10), "00000001.seg")
	n.flushFails = true
	if err := n.disk.FailWriteback(segment); err != nil {
		s.t.Fatal(err)
	}
	s.Pause(1, minute) // only the flusher goes on, or the log would flush itself when it parks
	for range 300 {
		s.Run(100 * millisecond)
		n.flush.Step()
	}
	if n.flush.Stats().Errors == 0 {
		s.t.Error("no write-back has failed")
	}
	s.PowerCut(1)
}

// These scenarios break no rule. With any of the mutations that name this test, one of them does.
func TestRingScenariosNoticeMutations(t *testing.T) {
	play := func() *outcome {
		for _, scenario := range []func(*scene){cutWithRecords, cutAndLoseRing, failWriteBack} {
			c := playScenario(t, 3, scenario, func(o *options) { o.ringSizes = []int64{1 << 20} })
			if len(c.problems) > 0 {
				return &outcome{problems: c.problems, lines: c.lines}
			}
		}
		return nil
	}
	if out := play(); out != nil {
		t.Fatal(out.report(false))
	}
	for _, m := range mutationList {
		if m.directed != ringTest {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			defer m.off()()
			if out := play(); out == nil {
				t.Error("no rule was broken")
			} else {
				t.Logf("%.300s", out.problems[0])
			}
		})
	}
}
