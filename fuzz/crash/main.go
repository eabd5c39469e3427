package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"weida/fuzz/internal/mutant"
	"weida/fuzz/testbed"
	"weida/internal/lists"
	"weida/workload/checker"
	"weida/workload/verdict"
)

func main() {
	v, err := commandLine(os.Args[1:], os.Stdout, os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, "crash:", err)
	}
	if v == "" && err != nil {
		os.Exit(1)
	} else if v != "" {
		fmt.Print(v.Line())
		os.Exit(v.Status())
	}
}

// commandLine runs the command. It returns no verdict for wrong flags, and for --plan.
func commandLine(args []string, out, live io.Writer) (_ verdict.Verdict, err error) {
	o := options{live: live, loadMax: loadMaxDefault}
	flags := flag.NewFlagSet("crash", flag.ExitOnError)
	flags.IntVar(&o.nodes, "nodes", 3, "number of nodes: 1, 3, 5 or 7")
	flags.IntVar(&o.queues, "queues", 20, "number of queues")
	flags.DurationVar(&o.duration, "duration", 5*time.Minute, "duration of the load and the faults")
	words := flags.String("faults", "", "comma-separated `KINDS` of fault: "+join(kinds)+"; or none; the default is "+
		"kill,pause,restart, and kill for one node")
	flags.IntVar(&o.kills, "kills", 0, "with one node that is only killed, end the run after `N` kills")
	flags.StringVar(&o.fs, "fs", "", "file system for the data directories: none, tmpfs, ext4 or xfs; the default is "+
		"ext4 if a fault needs one")
	flags.Uint64Var(&o.seed, "seed", rand.Uint64()>>16, "seed for the fault schedule and the load")
	flags.IntVar(&o.rate, "rate", 400, "total messages per second")
	flags.DurationVar(&o.heal, "heal", 90*time.Second, "time within which the cluster must recover after the last fault")
	flags.StringVar(&o.dir, "dir", ".", "directory in which to create crash-artefacts-SEED")
	flags.BoolVar(&o.keep, "keep", false, "keep the data directories after a successful run too")
	flags.StringVar(&o.bin, "bin", "", "the weida `PROGRAM` to run; built from this source tree if empty")
	flags.StringVar(&o.broken, "break", "", "disable a safety `RULE` and succeed if that is detected: "+breakables())
	flags.BoolVar(&o.jobs, "jobs", false,
		"also follow jobs through failing workers, retry loops, message groups, incidents and new clients")
	flags.IntVar(&o.redo, "redo", 0, "give the last `N` nodes a redo file")
	plan := flags.Bool("plan", false, "print the schedule and exit")
	if err := flags.Parse(args); err != nil {
		return "", err
	}
	usual := "kill,pause,restart"
	if o.nodes == 1 {
		usual = "kill"
	}
	if o.kinds, err = parse(cmp.Or(*words, usual)); err != nil {
		return "", err
	}
	if o.fs == "" && (o.has(powerOff) || o.has(diskfull)) {
		o.fs = "ext4"
	}
	o.fs = cmp.Or(o.fs, "none")
	if !slices.Contains([]string{"none", "tmpfs", "ext4", "xfs", "btrfs"}, o.fs) {
		return "", fmt.Errorf("--fs must be none, tmpfs, ext4, xfs or btrfs, not %q", o.fs)
	}
	if o.nodes < 1 || o.nodes%2 == 0 || o.nodes > 7 || o.queues < 1 || o.rate < 1 {
		return "", fmt.Errorf("--nodes must be 1, 3, 5 or 7, and --queues and --rate at least 1")
	}
	if o.redo < 0 || o.redo > o.nodes {
		return "", fmt.Errorf("--redo must be between 0 and the number of nodes, %d", o.nodes)
	}
	if err := breakRule(o.broken); err != nil {
		return "", err
	}
	o.possible(live)
	if o.kills < 0 || (o.kills > 0 && !o.isSingle()) {
		return "", errors.New("--kills takes a positive number, and needs --nodes 1 with no other fault or workload")
	}
	if *plan && o.isSingle() {
		return "", errors.New("--plan: one node that is only killed has no schedule")
	}
	o.again = o.repeat()
	if *plan {
		for _, f := range schedule(o.seed, o.nodes, o.duration, o.kinds) {
			fmt.Fprintln(out, f)
		}
		return "", nil
	}
	if o.has(partition) && os.Getenv(ownNamespace) == "" {
		if err := o.build(); err != nil { // the namespace has no network for downloading modules
			return verdict.Inconclusive, err
		}
		return verdict.Inconclusive, enterNamespace("--seed", fmt.Sprint(o.seed), "--bin", o.bin)
	}
	if f, ok := live.(*os.File); ok {
		s, err := f.Stat()
		o.tty = err == nil && s.Mode()&os.ModeCharDevice != 0
	}
	if err := o.build(); err != nil {
		return verdict.Inconclusive, err
	}
	fmt.Fprintln(live, o.again)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM) // ends the load early
	defer stop()
	res, err := attackAll(ctx, o)
	if o.tty {
		fmt.Fprintln(live)
	}
	if err != nil {
		return verdict.Inconclusive, err
	}
	res.print(out)
	return res.verdict(), nil
}

// verdict judges the run. It passes if no rule was violated, and every queue recovered and was drained within --heal of
// the last fault. It is inconclusive if something is unchecked. With --break, it passes if the disabled rule was
// noticed.
func (res *result) verdict() verdict.Verdict {
	if res.o.broken != "" {
		return verdict.Of(!res.failed(), false)
	}
	return verdict.Of(res.failed(), len(res.unchecked()) > 0)
}

// unchecked says why a run has not done what it was asked to.
func (res *result) unchecked() []string {
	list := slices.Clone(res.o.leftOut)
	if len(res.o.kinds) > 0 && len(res.bars) == 0 {
		list = append(list, "the run ended before its first fault")
	}
	if acknowledged(res.counts) == 0 {
		list = append(list, "no message was acknowledged")
	}
	for _, trouble := range res.troubles {
		list = append(list, "error in the test rig: "+trouble)
	}
	return list
}

// repeat returns the command line that repeats the run.
func (o *options) repeat() string {
	text := fmt.Sprintf("go run ./fuzz/crash --nodes %d --faults %s --fs %s", o.nodes, join(o.kinds), o.fs)
	if o.jobs {
		text += " --jobs"
	}
	if o.kills > 0 {
		text += fmt.Sprint(" --kills ", o.kills)
	}
	if o.redo > 0 {
		text += fmt.Sprint(" --redo ", o.redo)
	}
	if o.broken != "" {
		text += " --break " + o.broken
	}
	return text + fmt.Sprintf(" --queues %d --duration %v --rate %d --seed %d", o.queues, o.duration, o.rate, o.seed)
}

// build builds the binary in the run's directory, unless one was given.
func (o *options) build() (err error) {
	if o.bin != "" {
		return nil
	}
	dir, err := o.directory()
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return fmt.Errorf("%w; move the files of the earlier run away, or use another seed", err)
	}
	if p, patched := patches[o.broken]; patched {
		o.bin, err = p.Build(dir)
	} else if o.broken != "" {
		o.bin, err = mutant.Build(dir)
	} else {
		o.bin, err = testbed.Build(dir)
	}
	return err
}

// directory returns the path of the run's directory.
func (o *options) directory() (string, error) {
	return filepath.Abs(filepath.Join(o.dir, fmt.Sprintf("crash-artefacts-%d", o.seed)))
}

// shownMax bounds the violations that are printed, because one bug usually causes many.
const shownMax = 10

// print prints the tables, the violations, and what was not checked.
func (res *result) print(out io.Writer) {
	fmt.Fprint(out, res.table())
	for _, w := range res.problems {
		fmt.Fprintf(out, "VIOLATION %s\n", w)
	}
	for _, w := range res.lates {
		fmt.Fprintf(out, "LATE %s\n", w)
	}
	for _, list := range [][]checker.Violation{res.report.Safety, res.report.Liveness} {
		for i := range list[:min(len(list), shownMax)] {
			fmt.Fprintf(out, "\n%s", list[i].Text(nil))
		}
		if len(list) > shownMax {
			fmt.Fprintf(out, "\n… and %d more; go run ./fuzz/history %s/history shows them\n", len(list)-shownMax, res.dir)
		}
	}
	for _, w := range res.unchecked() {
		fmt.Fprintf(out, "not checked: %s\n", w)
	}
	if res.begun[powerOff] == 0 {
		fmt.Fprintln(out, "No node lost power, so flushes were not tested.")
	}
	if res.o.broken != "" {
		fmt.Fprint(out, res.brokenVerdict())
	}
	if res.failed() {
		fmt.Fprintf(out, "kept: %s\nagain: %s\n", res.dir, res.o.again)
		return
	}
	fmt.Fprintf(out, "no violations; picture: %s/run.svg\nagain: %s\n", res.dir, res.o.again)
}

func join(list []kind) string {
	words := lists.Map(list, func(k kind) string { return string(k) })
	return cmp.Or(strings.Join(words, ","), "none")
}

func parse(words string) (list []kind, err error) {
	if words == "none" {
		return nil, nil
	}
	for _, w := range strings.Split(words, ",") {
		k := kind(strings.TrimSpace(w))
		if !slices.Contains(kinds, k) {
			return nil, fmt.Errorf("unknown fault %q; the faults are %s", w, join(kinds))
		}
		list = lists.AppendNew(list, k)
	}
	return list, nil
}

// possible removes the faults that this machine or configuration cannot inject, and says why.
func (o *options) possible(live io.Writer) {
	leaveOut := func(what, why string) {
		o.leftOut = append(o.leftOut, what+": "+why)
		fmt.Fprintf(live, "left out: %s: %s\n", what, why)
	}
	missing := map[kind]string{}
	if why := networkMissing(); why != "" {
		missing[partition] = why
	}
	if needsPeers := "it needs more than one node"; o.nodes == 1 {
		missing[partition], missing[bitflip] = needsPeers, needsPeers
		missing[rollback], missing[emptied] = needsPeers, needsPeers
	}
	if why := diskMissing(o.fs); why != "" {
		leaveOut("--fs "+o.fs, why)
		o.fs = "none"
	}
	switch o.fs {
	case "none":
		missing[powerOff], missing[diskfull] = "--fs none does not support power cuts", "--fs none cannot be filled"
	case "tmpfs":
		missing[powerOff] = "--fs tmpfs does not support power cuts"
	}
	o.kinds = slices.DeleteFunc(o.kinds, func(k kind) bool {
		if why := missing[k]; why != "" {
			leaveOut(string(k), why)
			return true
		}
		return false
	})
}
