package runner

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Flags declares the help and the flags of a command, and collects the checks of their values.
type Flags struct {
	*pflag.FlagSet
	Cmd    *cobra.Command
	Run    *Run
	checks []func() error
}

// Describe sets the command's help. method says how it measures.
func (f *Flags) Describe(name, short, method string) {
	f.Cmd.Use = name
	f.Cmd.Short = short
	f.Cmd.Long = method
}

// Check adds a function that runs before the measurement, after the checks that were added earlier.
func (f *Flags) Check(check func() error) { f.checks = append(f.checks, check) }

// Want refuses the value of a flag unless valid accepts it.
func (f *Flags) Want(name, what string, valid func() bool) {
	f.Check(func() error { return FailIf(!valid(), "--%s %v: want %s", name, f.Lookup(name).Value, what) })
}

// Number declares a number that must not be below least.
func (f *Flags) Number(n *int, name string, value, least int, usage string) {
	f.IntVar(n, name, value, usage)
	f.Want(name, fmt.Sprint("at least ", least), func() bool { return *n >= least })
}

// Numbers declares a list of positive numbers.
func (f *Flags) Numbers(list *[]int, name string, value []int, usage string) {
	f.IntSliceVar(list, name, value, usage)
	f.Want(name, "positive numbers", func() bool { return len(*list) > 0 && slices.Min(*list) > 0 })
}

// Factor declares a positive number that may have a fraction.
func (f *Flags) Factor(x *float64, name string, value float64, usage string) {
	f.Float64Var(x, name, value, usage)
	f.Want(name, "a positive number", func() bool { return *x > 0 })
}

// Period declares a positive time.
func (f *Flags) Period(d *time.Duration, name string, value time.Duration, usage string) {
	f.DurationVar(d, name, value, usage)
	f.Want(name, "a positive time", func() bool { return *d > 0 })
}

// Delay declares a time that may be 0.
func (f *Flags) Delay(d *time.Duration, name string, value time.Duration, usage string) {
	f.DurationVar(d, name, value, usage)
	f.Want(name, "0 or a positive time", func() bool { return *d >= 0 })
}

// SomeOf declares a choice among known names. The default is all of them.
func (f *Flags) SomeOf(list *[]string, name string, known []string, usage string) {
	f.StringSliceVar(list, name, known, usage)
	f.Want(name, "some of "+strings.Join(known, ", "), func() bool {
		return len(*list) > 0 && !slices.ContainsFunc(*list, func(s string) bool { return !slices.Contains(known, s) })
	})
}

func (f *Flags) Runs(value int, usage string) { f.Number(&f.Run.Samples, "runs", value, 1, usage) }
