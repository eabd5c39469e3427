package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/raftstore"
)

// The first seeds reach both kinds of recovery. The command itself checks that more seeds have every case.
func TestWrittenRunsRecover(t *testing.T) {
	tier.Search(t)
	if ranSample(t, writtenOptions) {
		return
	}
	total := newStats()
	both := func() bool {
		return total.hostEvents[raftstore.RecoveredFromLeader] > 0 && total.hostEvents[raftstore.RecoveredFromBestLog] > 0
	}
	for seed := uint64(1); seed <= coveringSeeds && !both(); seed++ {
		out := runSeed(seed, writtenOptions)
		if len(out.problems) > 0 {
			t.Fatal(out.report(false))
		}
		total.add(&out.stats)
	}
	if !both() {
		t.Errorf("%d seeds had only these events: %v", coveringSeeds, total.hostEvents)
	}
}

func TestMissingWrittenCase(t *testing.T) {
	s := newStats()
	for _, r := range writtenCases[1:] {
		s.rule(r)
	}
	if err := s.exercised(writtenCases, 1, enoughSeeds); err == nil || !strings.Contains(err.Error(), writtenCases[0]) {
		t.Errorf("a case that never happens is reported as: %v", err)
	}
	s.rule(writtenCases[0])
	if err := s.exercised(writtenCases, 1, enoughSeeds); err != nil {
		t.Error(err)
	}
}

// A written run of a random seed breaks no rule, and is the same when it is repeated.
func TestSameWrittenSeed(t *testing.T) {
	tier.Search(t)
	for _, seed := range testseed.Range(t, 1) {
		a, b := runSeed(seed, sized(t, writtenOptions)), runSeed(seed, sized(t, writtenOptions))
		if len(a.problems) > 0 {
			t.Fatal(a.report(false))
		}
		if !slices.Equal(a.lines, b.lines) || a.stats.events != b.stats.events || a.stats.packets != b.stats.packets {
			t.Fatalf("seed %d: two runs differ, with %d and %d events", seed, a.stats.events, b.stats.events)
		}
	}
}

func TestRunsAreSelected(t *testing.T) {
	for runs, want := range map[string]string{
		"all": "plain work written maintenance keys exchanges cycles fanout due rollback growth history levers " +
			"handover redo closing pools",
		"both": "plain work", "written": "written",
		"plain": "plain", "": "",
	} {
		var names []string
		for _, kind := range kindsOf(runs) {
			names = append(names, kind.name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("--runs %q selects %q, want %q", runs, got, want)
		}
	}
	if err := command([]string{"--written", "--runs", "work"}, io.Discard); err == nil {
		t.Error("--written is accepted with --runs work")
	}
}

// blackout confirms messages as written on three replicas, and cuts the power of all before the background flush. The
// disk of node 1 keeps what first says, and the others keep nothing. Node 1 returns last.
func blackout(first memfs.Keep, keepWatermarks bool) func(*scene) {
	return func(s *scene) {
		s.registry.change(s.g, func(spec *control.QueueSpec) { spec.Durability = control.Written })
		s.RunUntil("the queue is written", func() bool { return s.registry.converged(s.g) })
		for range 5 { // the first ones are flushed while the replicas set their flags
			s.Acked(s.Publish(1, wire.Replicated(3, wire.Written)))
			s.Run(20 * millisecond)
		}
		for i, keep := range []memfs.Keep{first, memfs.KeepNone, memfs.KeepNone} {
			s.nodes[i].cutDisk(keep, keepWatermarks)
		}
		s.Boot(2)
		s.Boot(3)
		s.Run(5 * second)
		s.Boot(1)
		s.Leads()
		s.Run(second)
		if lost := s.stats.rules[messageLost]; (lost > 0) != (first == memfs.KeepNone) {
			s.fail("P5 %d confirmed messages are lost", lost)
		}
		s.Acked(s.Publish(s.Leads(), wire.Replicated(3, wire.Written)))
	}
}

// Blackouts with and without a loss break no rule. With any of the mutations that need a loss, one of them does.
func TestBlackoutsNoticeMutations(t *testing.T) {
	play := func(bug bugName) *outcome {
		for _, scenario := range []func(*scene){
			blackout(memfs.KeepNone, false), blackout(memfs.KeepNone, true), blackout(memfs.KeepAll, false),
		} {
			c := playScenario(t, 3, scenario, func(o *options) { o.written, o.flushTicks, o.bug = true, 10_000, bug })
			if len(c.problems) > 0 {
				return &outcome{problems: c.problems, lines: c.lines}
			}
		}
		return nil
	}
	if out := play(""); out != nil {
		t.Fatal(out.report(false))
	}
	for _, m := range mutationList {
		if m.directed != blackoutTest {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			if m.off != nil {
				defer m.off()()
			}
			var o options
			m.change(&o)
			if out := play(o.bug); out == nil {
				t.Error("no rule was broken")
			} else {
				t.Logf("%.300s", out.problems[0])
			}
		})
	}
}
