package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

func main() {
	if err := command(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

// command runs the seeds that the arguments name.
func command(args []string, out io.Writer) error {
	f := flag.NewFlagSet("sim", flag.ContinueOnError)
	seeds := f.Int("seeds", 20, "how many seeds to run")
	seed := f.Uint64("seed", 0, "the first seed; 0 picks a random one and prints it")
	broken := f.String("mutations", "", "apply each of these mutations in turn (a,b,…), or all")
	verbose := f.Bool("verbose", false, "print the transcript of each run")
	jobs := f.Int("jobs", 1, "how many processes share the seeds; ignored with --verbose and --mutations")
	var kinds string
	for _, k := range runKinds {
		kinds += k.name + ", "
	}
	kinds += "both (plain and work) or all"
	runs := f.String("runs", "all", "the runs of each seed, which go doc ./fuzz/sim describes: "+kinds)
	written := f.Bool("written", false, "the same as --runs written")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *written && *runs != "all" && *runs != "written" {
		return fmt.Errorf("--written contradicts --runs %q", *runs)
	} else if *written {
		*runs = "written"
	}
	if len(kindsOf(*runs)) == 0 {
		return fmt.Errorf("--runs is %q, and must be %s", *runs, kinds)
	}
	named := false
	f.Visit(func(x *flag.Flag) { named = named || x.Name == "seeds" })
	first := *seed
	if first == 0 {
		first = rand.Uint64() >> 20
	} else if !named {
		*seeds = 1
	}
	if *broken != "" {
		return runMutations(max(*seed, 1), *seeds, strings.TrimPrefix(*broken, "all"), out)
	}
	if n := min(*jobs, *seeds); n > 1 && !*verbose {
		return runJobs(first, *seeds, n, *runs, out)
	}
	return runMany(first, *seeds, *runs, *verbose, out)
}

// kindsOf returns the kinds of runs that a value of --runs selects.
func kindsOf(runs string) []runKind {
	return slices.DeleteFunc(slices.Clone(runKinds), func(k runKind) bool {
		return runs != k.name && runs != "all" && (runs != "both" || k.name != "plain" && k.name != "work")
	})
}

// runMany runs seeds from first on, until one breaks a rule.
func runMany(first uint64, n int, runs string, verbose bool, out io.Writer) error {
	fmt.Fprintf(out, "seeds %d to %d\n", first, first+uint64(n)-1)
	debug.SetGCPercent(400) // a run keeps little memory alive
	total, began, told := newStats(), time.Now(), time.Now()
	kinds := kindsOf(runs)
	for i := range n {
		for _, kind := range kinds {
			o := runSeed(first+uint64(i), kind.change)
			total.add(&o.stats)
			if verbose || len(o.problems) > 0 {
				fmt.Fprint(out, o.report(verbose))
			}
			if len(o.problems) > 0 {
				return fmt.Errorf("seed %d breaks a rule", o.seed)
			}
		}
		if time.Since(told) > 5*time.Second {
			told = time.Now()
			fmt.Fprintf(out, "%d of %d, %d events, %d commits, %s\n", i+1, n, total.events, total.commits,
				time.Since(began).Round(time.Second))
		}
	}
	total.table(out, n, time.Since(began))
	var errs []error
	for _, kind := range kinds {
		if kind.name == "plain" {
			errs = append(errs, total.complete(out, first, n))
		}
		errs = append(errs, total.exercised(kind.cases, first, n))
	}
	return errors.Join(errs...)
}
