// Package store is `bench wal`, which measures the store without a broker.
//
// Each case alternates with a baseline on the same disk.
package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	sizes Sizes
	only  []string
	quick bool

	report.RightAligned
	Rounds  []RoundRow  `json:"rounds,omitempty"`
	Appends []AppendRow `json:"appends,omitempty"`
	Memory  *Memory     `json:"memory,omitempty"`
	Reopen  *Reopen     `json:"reopen,omitempty"`
}

// New returns the benchmark with its sizes for a run without --quick.
func New(sizes Sizes) *Bench { return &Bench{sizes: sizes} }

// Sizes are the workload sizes of `bench wal`.
type Sizes struct {
	Groups, Bytes  []int
	Samples        int
	ProbeWrites    int
	AppendMillis   int
	HeapMessages   int
	IdleGroups     int
	ReopenGroups   int
	ReopenMessages int
}

var (
	Full = Sizes{
		Groups: []int{1, 16, 128, 1000}, Bytes: []int{256, 4096}, Samples: 5, ProbeWrites: 1000, AppendMillis: 1000,
		HeapMessages: 500_000, IdleGroups: 1000, ReopenGroups: 1000, ReopenMessages: 1000,
	}
	walQuick = Sizes{
		Groups: []int{1, 16, 128}, Bytes: []int{256, 4096}, Samples: 3, ProbeWrites: 100, AppendMillis: 200,
		HeapMessages: 20_000, IdleGroups: 100, ReopenGroups: 50, ReopenMessages: 100,
	}
	walParts = []string{"rounds", "appends", "memory", "reopen"}
)

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("wal", "The store: flush rounds, appends, memory, reopening after kill -9")
	f.SomeOf(&o.only, "only", walParts, "parts to run")
	f.BoolVar(&o.quick, "quick", false, "small sizes: checks that the benchmark works")
	f.Gate("; not with --quick")
	f.Check(func() error { return o.prepare(f.Run) })
}

func (o *Bench) prepare(r *runner.Run) error {
	if r.Gate && o.quick {
		return errors.New("--gate cannot be combined with --quick: the targets apply to the default sizes")
	}
	if o.quick {
		o.sizes = walQuick
	}
	r.Samples, r.ProbeWrites = o.sizes.Samples, o.sizes.ProbeWrites
	return nil
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(_ context.Context, r *runner.Run) error {
	for _, part := range walParts {
		if !slices.Contains(o.only, part) {
			continue
		}
		r.Announce(part)
		if err := runner.InDir(r.Dir, part, func(dir string) error { return o.runPart(part, dir, o.sizes) }); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	if !o.quick {
		o.Check(&r.Report)
	}
	return nil
}

func (o *Bench) runPart(part, dir string, sz Sizes) (err error) {
	switch part {
	case "rounds":
		for _, n := range sz.Groups {
			for _, b := range sz.Bytes {
				rows, err := benchRounds(dir, n, b, sz.Samples)
				if err != nil {
					return err
				}
				o.Rounds = append(o.Rounds, rows...)
			}
		}
	case "appends":
		for _, n := range sz.Groups {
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

// Check compares the run with the store's targets.
func (o *Bench) Check(r *report.Report) {
	for _, row := range o.Rounds {
		if row.Strategy != FlusherAuto {
			continue
		}
		what := fmt.Sprintf("rounds, %d dirty of %d B, times as fast as ", row.Groups, row.Bytes)
		switch row.Groups {
		case 1:
			r.AtLeast(what+"fdatasync", row.Plain, 1/1.15)
		case 128:
			r.AtLeast(what+"64 goroutines", row.Parallel, 3)
		case 1000:
			r.AtLeast(what+"64 goroutines", row.Parallel, 2)
		}
	}
	for _, row := range o.Appends {
		if row.Way == StoreWay && row.Groups >= 128 {
			r.AtLeast(fmt.Sprintf("appends/s, %d logs, times plain", row.Groups), row.Plain, 4)
		}
	}
	if m := o.Memory; m != nil {
		r.Below(fmt.Sprintf("MiB more RSS for %d idle groups", m.Groups), float64(m.RSSMany-m.RSSOne)/(1<<20), 32)
		r.Below(fmt.Sprintf("MiB of disk for %d idle groups", m.Groups), float64(m.DiskMany)/(1<<20), 100)
	}
	if o := o.Reopen; o != nil {
		r.Below("seconds to reopen after kill -9", o.Seconds.Median, 3)
	}
}

func (o *Bench) roundTable(tw io.Writer) {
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

func (o *Bench) appendTable(tw io.Writer) {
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
func (o *Bench) WriteText(w io.Writer) {
	o.roundTable(w)
	o.appendTable(w)
	if m := o.Memory; m != nil {
		fmt.Fprintf(w, "\nmemory and disk\n")
		fmt.Fprintf(w, "  per stored message of %d B: %.1f B of heap, %.0f B on disk (%d messages)\n",
			m.MessageBytes, m.HeapPerMessage, m.DiskPerMessage, m.Messages)
		fmt.Fprintf(w, "  idle: 1 group %s RSS, %d groups %s RSS; %s more RSS, %s of disk\n", report.MiB(m.RSSOne), m.Groups,
			report.MiB(m.RSSMany), report.MiB(m.RSSMany-m.RSSOne), report.MiB(m.DiskMany))
		fmt.Fprintf(w, "  per idle group: %.0f B RSS, %.0f B of disk\n", m.RSSPerGroup, m.DiskPerGroup)
	}
	if o := o.Reopen; o != nil {
		fmt.Fprintf(w, "\nreopen after kill -9: %d groups of %d messages of %d B: median %.2f s (%.2f to %.2f)\n",
			o.Groups, o.Messages, o.MessageBytes, o.Seconds.Median, o.Seconds.Min, o.Seconds.Max)
	}
}
