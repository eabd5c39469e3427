package runner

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

// Flags declares the help and the flags of a command, and collects the checks of their values.
type Flags struct {
	*pflag.FlagSet
	Cmd    *cobra.Command
	Run    *Run
	checks []func() error
}

func (f *Flags) Describe(name, short string) { f.Cmd.Use, f.Cmd.Short = name, short }

// Check adds a function that runs before the measurement, after the checks that were added earlier. It may also fill
// in defaults that depend on other flags.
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
	f.Want(name, "some of "+strings.Join(known, ", "), func() bool { return AllKnown(*list, known) })
}

func (f *Flags) Replicas(n *int, value int, usage string) {
	f.IntVar(n, "replicas", value, usage)
	f.Want("replicas", "1 or 3", func() bool { return *n == 1 || *n == 3 })
}

func (f *Flags) Runs(value int, usage string) { f.Number(&f.Run.Samples, "runs", value, 1, usage) }

// Gate declares --gate, which only the benchmarks with targets have. limits ends its help.
func (f *Flags) Gate(limits string) {
	f.BoolVar(&f.Run.Gate, "gate", false, "exit with status 1 if a target is missed"+limits)
}

// Profiles declares --profile as a directory, which is created.
func (f *Flags) Profiles(dir *string, usage string) {
	f.StringVar(dir, "profile", "", usage)
	f.Check(func() (err error) {
		if *dir == "" {
			return nil
		}
		if *dir, err = filepath.Abs(*dir); err == nil {
			err = os.MkdirAll(*dir, 0o750)
		}
		return Within("--profile", err)
	})
}

func AllKnown(names, known []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(known, name) })
}

// Choose returns the known values that a flag names, in the order of known. It fails if the flag has another, or none.
func Choose[T ~string](flag string, values []string, known ...T) (chosen []T, err error) {
	var names []string
	for _, k := range known {
		names = append(names, string(k))
		if slices.Contains(values, string(k)) {
			chosen = append(chosen, k)
		}
	}
	if len(values) == 0 || !AllKnown(values, names) {
		return nil, fmt.Errorf("--%s %q: want some of %s", flag, strings.Join(values, ","), strings.Join(names, ", "))
	}
	return chosen, nil
}
