//go:build full

package scenario

import (
	"errors"
	"testing"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
)

// The steps after a failure do not run, and the figures that they leave at zero are not reported.
func TestFailedTrialReportsNothing(t *testing.T) {
	r, failure := &run{Run: new(runner.Run)}, errors.New("a step has failed")
	steps := trial{new(cluster.Trial), r}
	steps.Do(func() error { return failure })
	steps.figure("time", steps.Elapsed(func() error { return errors.New("a later step has run") }), "s")
	steps.memory("afterwards")
	if !errors.Is(steps.Err, failure) || len(r.Figures) > 0 {
		t.Errorf("%v, with the figures %v", steps.Err, r.Figures)
	}
}
