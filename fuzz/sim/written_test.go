package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"weida/internal/testseed"
)

func TestWrittenRunsHaveEveryCase(t *testing.T) {
	total := newStats()
	for seed := uint64(1); seed <= enoughSeeds && len(total.uncheckedWritten()) > 0; seed++ {
		out := runSeed(seed, writtenOptions)
		if len(out.problems) > 0 {
			t.Fatal(out.report(false))
		}
		total.add(&out.stats)
	}
	if err := total.exercisedWritten(1, enoughSeeds); err != nil {
		t.Error(err)
	}
	if delete(total.rules, messageLost); total.exercisedWritten(1, enoughSeeds) == nil {
		t.Error("a case that never happens is not reported")
	}
}

// A written run of a random seed breaks no rule, and is the same when it is repeated.
func TestSameWrittenSeed(t *testing.T) {
	for _, seed := range testseed.Range(t, 1) {
		a, b := runSeed(seed, writtenOptions), runSeed(seed, writtenOptions)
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
		"all": "plain work written", "both": "plain work", "written": "written", "plain": "plain", "": "",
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
