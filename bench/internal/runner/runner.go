package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

// A benchmark holds the flags of one command. If it is also a report.Printer, its exported fields are its results.
type benchmark interface {
	// Declare gives the command its help and its own flags.
	Declare(f *flags)
	// Measure sets the results, and adds the figures and the targets to the report.
	Measure(ctx context.Context, r *run) error
}

// run is one execution of a benchmark.
type run struct {
	report
	parent, output string // the flags --dir and --output
	gate           bool   // a missed target is an error
	flags          flags

	probeWrites int    // of the disk probes before and after the measurement
	dir         string // in parent; it exists during the measurement
	nats        string // the program of JetStream's drivers, once it is built
	progress    io.Writer
	failure     error // fails the command after it has printed the report
}

// newCommand returns a command that measures b and prints the report. Declare may replace its RunE.
func newCommand(b benchmark) *cobra.Command {
	r := &run{report: report{Samples: 1}, probeWrites: 200}
	c := &cobra.Command{Args: cobra.NoArgs}
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := r.execute(c.Context(), b); err != nil {
			return err
		}
		return r.finish(c.OutOrStdout(), b)
	}
	r.flags = flags{FlagSet: c.Flags(), cmd: c, run: r}
	b.Declare(&r.flags)
	c.Flags().StringVar(&r.parent, "dir", ".", "directory on the disk to measure; files go into bench-data-* inside it")
	c.Flags().StringVarP(&r.output, "output", "o", "text", "text or json")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		r.Bench, r.progress = c.Name(), c.ErrOrStderr()
		return failIf(r.output != "text" && r.output != "json", "--output %s: want text or json", r.output)
	}
	return c
}

// execute measures b in a new directory, and probes the raw disk before and after.
func (r *run) execute(ctx context.Context, b benchmark) (err error) {
	for _, check := range r.flags.checks {
		if err := check(); err != nil {
			return err
		}
	}
	if r.dir, r.FileSystem, err = makeDir(r.parent); err != nil {
		return err
	}
	defer removeOnSignal(r.dir)()
	defer func() { err = errors.Join(err, removeAll(r.dir)) }()
	r.describeMachine()
	if r.Before, err = probeDisk(r.dir, probeBlock, r.probeWrites); err != nil {
		return err
	}
	if err := b.Measure(ctx, r); err != nil {
		return err
	}
	r.After, err = probeDisk(r.dir, probeBlock, r.probeWrites)
	return err
}

// announce prints what the run does next.
func (r *run) announce(step string) { fmt.Fprintln(r.progress, "bench:", step) }

// scenarios are the parts of a benchmark that its flags can select, by name.
type scenarios map[string]func(context.Context, *run) error

// each announces and runs the named scenarios, until one fails.
func (r *run) each(ctx context.Context, names []string, all scenarios) error {
	for _, name := range names {
		r.announce(name)
		if err := all[name](ctx, r); err != nil {
			return within(name, err)
		}
	}
	return nil
}

// inTurns measures each contender several times, and returns the results by contender and run. The contenders take
// turns, so that a change in the machine's speed affects them all.
func inTurns[C, R any](runs int, contenders []C, measure func(C) (R, error)) ([][]R, error) {
	results := make([][]R, len(contenders))
	for range runs {
		for i, c := range contenders {
			result, err := measure(c)
			if err != nil {
				return nil, err
			}
			results[i] = append(results[i], result)
		}
	}
	return results, nil
}

// finish prints the report, and returns the failure or the missed target that sets the exit status.
func (r *run) finish(w io.Writer, b benchmark) error {
	results, _ := b.(Printer)
	write := r.writeText
	if r.output == "json" {
		write = r.writeJSON
	}
	err := errors.Join(r.failure, write(w, results))
	if r.gate && slices.ContainsFunc(r.Gates, func(g gate) bool { return !g.OK }) {
		return errors.Join(err, errors.New("a target was missed"))
	}
	return err
}

func failIf(failed bool, format string, args ...any) error {
	if failed {
		return fmt.Errorf(format, args...)
	}
	return nil
}

// within names the part of a run that has failed. It returns nil for nil.
func within(part string, err error) error { return failIf(err != nil, "%s: %w", part, err) }

// forEach calls f for 0 to n-1 on a fixed number of goroutines, and returns the first error.
func forEach(n, workers int, f func(i int) error) error {
	var next atomic.Int64
	var g errgroup.Group
	for range min(n, workers) {
		g.Go(func() (err error) {
			for i := next.Add(1) - 1; i < int64(n) && err == nil; i = next.Add(1) - 1 {
				err = f(int(i))
			}
			return err
		})
	}
	return g.Wait()
}
