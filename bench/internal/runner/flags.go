package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flags declares the help and the flags of a command, and collects the checks of their values.
type flags struct {
	*pflag.FlagSet
	cmd    *cobra.Command
	run    *run
	checks []func() error
}

func (f *flags) describe(name, short string) { f.cmd.Use, f.cmd.Short = name, short }

// check adds a function that runs before the measurement, after the checks that were added earlier. It may also fill
// in defaults that depend on other flags.
func (f *flags) check(check func() error) { f.checks = append(f.checks, check) }

// want refuses the value of a flag unless valid accepts it.
func (f *flags) want(name, what string, valid func() bool) {
	f.check(func() error { return failIf(!valid(), "--%s %v: want %s", name, f.Lookup(name).Value, what) })
}

// count declares a number that must not be below least.
func (f *flags) count(n *int, name string, value, least int, usage string) {
	f.IntVar(n, name, value, usage)
	f.want(name, fmt.Sprint("at least ", least), func() bool { return *n >= least })
}

// counts declares a list of positive numbers.
func (f *flags) counts(list *[]int, name string, value []int, usage string) {
	f.IntSliceVar(list, name, value, usage)
	f.want(name, "positive numbers", func() bool { return len(*list) > 0 && slices.Min(*list) > 0 })
}

// factor declares a positive number that may have a fraction.
func (f *flags) factor(x *float64, name string, value float64, usage string) {
	f.Float64Var(x, name, value, usage)
	f.want(name, "a positive number", func() bool { return *x > 0 })
}

// period declares a positive time.
func (f *flags) period(d *time.Duration, name string, value time.Duration, usage string) {
	f.DurationVar(d, name, value, usage)
	f.want(name, "a positive time", func() bool { return *d > 0 })
}

// delay declares a time that may be 0.
func (f *flags) delay(d *time.Duration, name string, value time.Duration, usage string) {
	f.DurationVar(d, name, value, usage)
	f.want(name, "0 or a positive time", func() bool { return *d >= 0 })
}

// someOf declares a choice among known names. The default is all of them.
func (f *flags) someOf(list *[]string, name string, known []string, usage string) {
	f.StringSliceVar(list, name, known, usage)
	f.want(name, "some of "+strings.Join(known, ", "), func() bool { return allKnown(*list, known) })
}

func (f *flags) replicas(n *int, value int, usage string) {
	f.IntVar(n, "replicas", value, usage)
	f.want("replicas", "1 or 3", func() bool { return *n == 1 || *n == 3 })
}

func (f *flags) runs(value int, usage string) { f.count(&f.run.Samples, "runs", value, 1, usage) }

// gate declares --gate, which only the benchmarks with targets have. limits ends its help.
func (f *flags) gate(limits string) {
	f.BoolVar(&f.run.gate, "gate", false, "exit with status 1 if a target is missed"+limits)
}

// profiles declares --profile as a directory, which is created.
func (f *flags) profiles(dir *string, usage string) {
	f.StringVar(dir, "profile", "", usage)
	f.check(func() (err error) {
		if *dir == "" {
			return nil
		}
		if *dir, err = filepath.Abs(*dir); err == nil {
			err = os.MkdirAll(*dir, 0o750)
		}
		return within("--profile", err)
	})
}

func allKnown(names, known []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(known, name) })
}

// choose returns the known values that a flag names, in the order of known. It fails if the flag has another, or none.
func choose[T ~string](flag string, values []string, known ...T) (chosen []T, err error) {
	var names []string
	for _, k := range known {
		names = append(names, string(k))
		if slices.Contains(values, string(k)) {
			chosen = append(chosen, k)
		}
	}
	if len(values) == 0 || !allKnown(values, names) {
		return nil, fmt.Errorf("--%s %q: want some of %s", flag, strings.Join(values, ","), strings.Join(names, ", "))
	}
	return chosen, nil
}
