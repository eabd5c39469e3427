package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// noticedWithin is how many seeds, from 1 on, must notice a mutation that has no directed test.
const noticedWithin = 12

func TestMutations(t *testing.T) {
	tier.Search(t)
	for _, m := range tier.Size(t, mutationList[:2], mutationList) {
		if m.directed != "" {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			if _, problem := m.notice(1, noticedWithin); problem == "" {
				t.Errorf("%d seeds, and no rule was broken", noticedWithin)
			} else if !strings.HasPrefix(problem, m.rule) {
				t.Errorf("%s is to notice it, and not: %.300s", m.rule, problem)
			} else {
				t.Logf("%.300s", problem)
			}
		})
	}
}

// Without a mutation, late frames break no rule.
func TestLateFramesAreHarmless(t *testing.T) {
	tier.Search(t)
	for seed := range tier.Size[uint64](t, 1, noticedWithin) {
		if out := runSeed(seed+1, lateFrameOptions); len(out.problems) > 0 {
			t.Errorf("seed %d: %q", out.seed, out.problems)
		}
	}
}

// The tests that are named for a mutation exist.
func TestMutationsHaveTests(t *testing.T) {
	for _, m := range mutationList {
		pkg, test, ok := strings.Cut(m.directed, ": ")
		if !ok {
			continue
		}
		files, err := filepath.Glob(filepath.Join("../..", pkg, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			found = found || strings.Contains(string(text), "\nfunc "+test+"(")
		}
		if !found {
			t.Errorf("%s: there is no %s", m.name, m.directed)
		}
	}
}

// The simulator fails if the engine's own evidence code is wrong. Each case builds it with one edit to that code.
func TestBrokenEvidenceIsNoticed(t *testing.T) {
	tier.Long(t)
	source, err := filepath.Abs("../../broker/queue/engine/evidence.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	for name, edit := range map[string][2]string{
		"one replica too many": {"n := m.marks.HeldBy(i);", "n := m.marks.HeldBy(i) + 1;"},
		"flushed when written": {"if i <= m.marks.Flushed &&", "if i <= m.marks.Written &&"},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.Count(string(text), edit[0]) != 1 {
				t.Fatalf("%s does not contain %q exactly once", source, edit[0])
			}
			dir := t.TempDir()
			broken, overlay := filepath.Join(dir, "evidence.go"), filepath.Join(dir, "overlay.json")
			if err := errors.Join(
				os.WriteFile(broken, []byte(strings.Replace(string(text), edit[0], edit[1], 1)), 0o600),
				os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, source, broken), 0o600),
			); err != nil {
				t.Fatal(err)
			}
			out, err := exec.CommandContext(t.Context(), "go", "run", "-overlay", overlay, ".",
				"--runs", "plain", "--seed", "1", "--seeds", fmt.Sprint(noticedWithin)).CombinedOutput()
			found := regexp.MustCompile(`seed \d+: Q8 .*the evidence of .*`).Find(out)
			if err == nil || found == nil {
				t.Fatalf("the oracle did not notice (%v):\n%s", err, out)
			}
			t.Logf("%s", found)
		})
	}
}
