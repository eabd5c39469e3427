package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// walBench is `bench wal`.
type walBench struct {
	sizes walSizes
	only  []string
	quick bool

	RightAligned
	Rounds  []roundRow  `json:"rounds,omitempty"`
	Appends []appendRow `json:"appends,omitempty"`
	Memory  *memory     `json:"memory,omitempty"`
	Reopen  *reopen     `json:"reopen,omitempty"`
}

// newWAL returns the benchmark with its sizes for a run without --quick.
func newWAL(sizes walSizes) *walBench { return &walBench{sizes: sizes} }

// walSizes are the workload sizes of `bench wal`.
type walSizes struct {
	groups, bytes  []int
	samples        int
	probeWrites    int
	appendMillis   int
	heapMessages   int
	idleGroups     int
	reopenGroups   int
	reopenMessages int
}

var (
	walFull = walSizes{
		groups: []int{1, 16, 128, 1000}, bytes: []int{256, 4096}, samples: 5, probeWrites: 1000, appendMillis: 1000,
		heapMessages: 500_000, idleGroups: 1000, reopenGroups: 1000, reopenMessages: 1000,
	}
	walQuick = walSizes{
		groups: []int{1, 16, 128}, bytes: []int{256, 4096}, samples: 3, probeWrites: 100, appendMillis: 200,
		heapMessages: 20_000, idleGroups: 100, reopenGroups: 50, reopenMessages: 100,
	}
	walParts = []string{"rounds", "appends", "memory", "reopen"}
)

// Declare implements runner.Benchmark.
func (o *walBench) Declare(f *flags) {
	f.describe("wal", "The store: flush rounds, appends, memory, reopening after kill -9")
	f.someOf(&o.only, "only", walParts, "parts to run")
	f.BoolVar(&o.quick, "quick", false, "small sizes: checks that the benchmark works")
	f.gate("; not with --quick")
	f.check(func() error { return o.prepare(f.run) })
}

func (o *walBench) prepare(r *run) error {
	if r.gate && o.quick {
		return errors.New("--gate cannot be combined with --quick: the targets apply to the default sizes")
	}
	if o.quick {
		o.sizes = walQuick
	}
	r.Samples, r.probeWrites = o.sizes.samples, o.sizes.probeWrites
	return nil
}

// Measure implements runner.Benchmark.
func (o *walBench) Measure(_ context.Context, r *run) error {
	for _, part := range walParts {
		if !slices.Contains(o.only, part) {
			continue
		}
		r.announce(part)
		if err := inDir(r.dir, part, func(dir string) error { return o.runPart(part, dir, o.sizes) }); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	if !o.quick {
		o.checkWAL(&r.report)
	}
	return nil
}

func (o *walBench) runPart(part, dir string, sz walSizes) (err error) {
	switch part {
	case "rounds":
		for _, n := range sz.groups {
			for _, b := range sz.bytes {
				rows, err := benchRounds(dir, n, b, sz.samples)
				if err != nil {
					return err
				}
				o.Rounds = append(o.Rounds, rows...)
			}
		}
	case "appends":
		for _, n := range sz.groups {
			rows, err := benchAppends(dir, n, sz)
			if err != nil {
				return err
			}
			o.Appends = append(o.Appends, rows...)
		}
	case "memory":
		o.Memory, err = benchMemory(dir, sz)
	case "reopen":
		o.Reopen, err = benchReopen(dir, sz)
	}
	return err
}

// checkWAL compares the run with the store's targets.
func (o *walBench) checkWAL(r *report) {
	for _, row := range o.Rounds {
		if row.Strategy != flusherAuto {
			continue
		}
		what := fmt.Sprintf("rounds, %d dirty of %d B, times as fast as ", row.Groups, row.Bytes)
		switch row.Groups {
		case 1:
			r.atLeast(what+"fdatasync", row.Plain, 1/1.15)
		case 128:
			r.atLeast(what+"64 goroutines", row.Parallel, 3)
		case 1000:
			r.atLeast(what+"64 goroutines", row.Parallel, 2)
		}
	}
	for _, row := range o.Appends {
		if row.Way == storeWay && row.Groups >= 128 {
			r.atLeast(fmt.Sprintf("appends/s, %d logs, times plain", row.Groups), row.Plain, 4)
		}
	}
	if m := o.Memory; m != nil {
		r.below(fmt.Sprintf("MiB more RSS for %d idle groups", m.Groups), float64(m.RSSMany-m.RSSOne)/(1<<20), 32)
		r.below(fmt.Sprintf("MiB of disk for %d idle groups", m.Groups), float64(m.DiskMany)/(1<<20), 100)
	}
	if o := o.Reopen; o != nil {
		r.below("seconds to reopen after kill -9", o.Seconds.Median, 3)
	}
}

func (o *walBench) roundTable(tw io.Writer) {
	last := [2]int{}
	for _, row := range o.Rounds {
		if key := [2]int{row.Groups, row.Bytes}; key != last {
			last = key
			fmt.Fprintf(tw, "\nflush rounds: %d dirty, %d B each\tmedian\tmin\tmax\t× one by one\t× 64 goroutines\t\n",
				row.Groups, row.Bytes)
		}
		fmt.Fprintf(tw, "%s\t%.0f µs\t%.0f\t%.0f\t%.2f\t%.2f\t\n", row.Strategy, row.Time.Median, row.Time.Min,
			row.Time.Max, row.Plain, row.Parallel)
	}
}

func (o *walBench) appendTable(tw io.Writer) {
	last := 0
	for _, row := range o.Appends {
		if row.Groups != last {
			last = row.Groups
			fmt.Fprintf(tw, "\nflushed appends: %d logs, one writer each, %d B\tper second\tmin\tmax\t"+
				"× growing\t× preallocated\t\n", row.Groups, row.Bytes)
		}
		fmt.Fprintf(tw, "%s\t%.0f\t%.0f\t%.0f\t%.2f\t%.2f\t\n", row.Way, row.Rate.Median, row.Rate.Min,
			row.Rate.Max, row.Plain, row.Reserved)
	}
}

// WriteText implements report.Printer.
func (o *walBench) WriteText(w io.Writer) {
	o.roundTable(w)
	o.appendTable(w)
	if m := o.Memory; m != nil {
		fmt.Fprintf(w, "\nmemory and disk\n")
		fmt.Fprintf(w, "  per stored message of %d B: %.1f B of heap, %.0f B on disk (%d messages)\n",
			m.MessageBytes, m.HeapPerMessage, m.DiskPerMessage, m.Messages)
		fmt.Fprintf(w, "  idle: 1 group %s RSS, %d groups %s RSS; %s more RSS, %s of disk\n", mib(m.RSSOne), m.Groups,
			mib(m.RSSMany), mib(m.RSSMany-m.RSSOne), mib(m.DiskMany))
		fmt.Fprintf(w, "  per idle group: %.0f B RSS, %.0f B of disk\n", m.RSSPerGroup, m.DiskPerGroup)
	}
	if o := o.Reopen; o != nil {
		fmt.Fprintf(w, "\nreopen after kill -9: %d groups of %d messages of %d B: median %.2f s (%.2f to %.2f)\n",
			o.Groups, o.Messages, o.MessageBytes, o.Seconds.Median, o.Seconds.Min, o.Seconds.Max)
	}
}
