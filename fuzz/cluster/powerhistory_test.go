//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/internal/mutant"
	"weida/fuzz/internal/readers"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// cutUnderReaders cuts the power of all nodes so many times, while queues with history are written and read. It goes on
// until a cut of each history has overtaken a reader. It returns the first violation.
func (r *rig) cutUnderReaders(rng *rand.Rand, cuts int, specs ...control.QueueSpec) error {
	r.t.Helper()
	violated, violate := context.WithCancelCause(context.Background())
	defer violate(nil)
	var loads []*readers.Load
	var work []func(context.Context)
	for i, spec := range specs {
		name := fmt.Sprint("history-", i)
		spec.History.Bytes = readers.HistoryBytes
		r.put(name, spec)
		r.observed(name)
		load := readers.New(r.client(), readers.Options{
			Queue: name, Written: spec.Durability == control.Written, Pause: 40 * time.Millisecond, Seed: rng.Uint64(),
			Violation: violate,
		})
		loads, work = append(loads, load), append(work, load.Run)
	}
	awaitReaders := func(leastGaps int64) {
		for _, load := range loads {
			before, _ := load.Counts()
			r.within(hang, "the readers go on", func() error {
				if messages, gaps := load.Counts(); (messages < before+100 || gaps < leastGaps) && violated.Err() == nil {
					return fmt.Errorf("they have got %d more messages, and %d gaps", messages-before, gaps)
				}
				return nil
			})
		}
	}
	stop := r.background(work...)
	for i := 0; i < cuts && violated.Err() == nil; i++ {
		awaitReaders(0)
		r.setLatency(10 * diskLatency) // so that a reader could run ahead of a flush
		time.Sleep(100 * time.Millisecond)
		r.cut(rng, anyKeep(rng), r.nodes...)
		r.start(r.nodes...)
	}
	awaitReaders(1)
	stop()
	ctx, cancel := context.WithTimeout(violated, hang)
	defer cancel()
	for _, load := range loads {
		if err := load.Finish(ctx); err != nil {
			return errors.Join(context.Cause(violated), err)
		}
	}
	return context.Cause(violated)
}

// Through power cuts of all nodes, readers get one body at each position, and are told of each gap.
func TestPowerUnderReaders(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		r.must(r.cutUnderReaders(rng, soakCount(5, 170),
			control.QueueSpec{Replicas: 1, Stream: true},
			control.QueueSpec{Replicas: 3, Stream: true, Durability: control.Written},
			control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxLength: 5}},
		))
	})
}

func TestPowerSeesBrokenHistory(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	for _, s := range []struct {
		name      string
		bug       mutant.Patch
		violation string
	}{
		{"other body", mutant.OtherBody, "two bodies"},
		{"silent gap", mutant.SilentGap, "in place of"},
		{"early cut", mutant.EarlyCut, "has left only"},
		{"early read", mutant.EarlyRead, "two bodies|is told"},
	} {
		t.Run(s.name, func(t *testing.T) {
			bin, err := s.bug.Build(t.TempDir()) // before any cluster runs, which a build would starve
			if err != nil {
				t.Fatal(err)
			}
			powered(t)
			rng := seeded(t)
			r := poweredRigOf(t, testbed.Options{Bin: bin}, 1, "ext4", rng)
			err = r.cutUnderReaders(rng, 100, control.QueueSpec{Replicas: 1, Stream: true})
			if err == nil || !regexp.MustCompile(s.violation).MatchString(err.Error()) {
				t.Errorf("the violation is %v, want %q", err, s.violation)
			}
		})
	}
}
