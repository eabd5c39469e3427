// Package verify is `weida verify`: it loads a cluster while the user causes faults, and judges every answer.
//
// A run has three steps, and only the record passes from one to the next:
//
//  1. Load. Producers publish at each level of evidence, and consumers accept some of the messages (clients.go). Each
//     publish and each settle is in the record before it is sent. A watcher records what the nodes say about themselves
//     (watcher.go).
//  2. Audit. When all nodes are back, the messages of every queue are listed into the record (audit.go).
//  3. Judge. The faults follow from the nodes' reports (faults.go). Package checker checks the record against them
//     (judge.go).
//
// --check begins at step 2, or at step 3 if the record has its end (check.go).
package verify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/scratch"
	"weida/cmd/weida/internal/terminal"
	"weida/workload/checker"
	"weida/workload/verdict"
)

// Tool is the command's word in the names of its queues.
const Tool = "verify"

// The limits of Options.Size. A body begins with a line that names its message.
const (
	SizeMin = 200
	SizeMax = 8 << 20
)

// Options configure a run. A check uses only Record and Timeout.
type Options struct {
	Record   string
	Duration time.Duration
	Timeout  time.Duration // of the wait for the cluster
	Rate     int           // messages a second; 0 for the default
	Size     int
	MaxBytes int64 // on each node, and of the record
}

// run is one use of a record.
type run struct {
	*scratch.Run
	options Options
	plan    *plan
	record  *record
	history *checker.Recorder
}

func newRun(cluster *scratch.Run, o Options, p *plan, r *record) *run {
	h, _ := checker.NewRecorder("", Tool, nil, r.addEvent) // only a directory can make it fail
	return &run{Run: cluster, options: o, plan: p, record: r, history: h}
}

// Run makes all three steps. The end of ctx ends the load.
func Run(ctx context.Context, cluster remote.Cluster, o Options) (*Report, error) {
	rec, err := createRecord(o.Record)
	if err != nil {
		return nil, err
	}
	defer rec.close()
	c, err := scratch.Connect(ctx, cluster, Tool, new(terminal.Progress))
	if err != nil {
		return nil, errors.Join(err, os.Remove(o.Record))
	}
	defer c.Close()
	r := newRun(c, o, new(plan), rec)
	if err := r.prepare(ctx); err != nil {
		c.Remove(ctx)
		if exit.Status(err) == verdict.Failed.Status() { // that is also the status of an unhealthy cluster
			err = exit.With(exit.Unreachable, err)
		}
		return nil, errors.Join(err, os.Remove(o.Record))
	}
	w := r.startWatcher()
	loading, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.refused, cancel)()
	r.load(loading)
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
		c.Progress.Say("the load has ended; a second Ctrl-C skips the check, which `%s` makes up for", checkCommand(o))
	}
	return r.conclude(ctx, w)
}

// prepare creates the queues, and records the plan and the nodes' state before any fault.
func (r *run) prepare(ctx context.Context) error {
	if r.Drained != "" {
		return exit.Errorf(exit.Refused, "the run would not test node %s; nothing was sent; undrain it, or let its removal "+
			"end", r.Drained)
	}
	if silent := r.Silent(ctx); silent != "" {
		return errSilent(silent)
	}
	if err := r.OfferCleaning(ctx); err != nil {
		return err
	}
	r.options.MaxBytes = r.Bound(ctx, r.options.MaxBytes)
	if err := r.fitRate(ctx); err != nil {
		return err
	}
	if err := r.Begin(ctx); err != nil {
		return err
	}
	if err := r.plan.create(ctx, r.Run); err != nil {
		return err
	}
	first, err := r.firstPoll(ctx)
	if err != nil {
		return err
	}
	r.record.add(note{Plan: r.plan})
	r.record.add(note{Poll: first})
	return r.record.sync()
}

func errSilent(node string) error {
	return exit.Errorf(exit.Unreachable, "node %s does not answer; nothing was sent; a run begins with all nodes", node)
}

// firstPoll fails unless every node answers for its replicas.
func (r *run) firstPoll(ctx context.Context) (*poll, error) {
	first, err := r.plan.ask(ctx, r.Admin)
	if err != nil {
		return nil, err
	}
	for _, x := range first.replicas() {
		if !x.Answers {
			return nil, errSilent(x.Node)
		}
	}
	return first, nil
}

// conclude makes steps 2 and 3. It removes the queues unless they may still be needed.
func (r *run) conclude(ctx context.Context, w *watcher) (*Report, error) {
	obstacles := r.audit(ctx, w)
	w.stop()
	if err := r.record.sync(); err != nil {
		return nil, exit.With(verdict.Inconclusive.Status(), fmt.Errorf("%w; when it can be written, run `%s`", err,
			checkCommand(r.options)))
	}
	if err := context.Cause(w.refused); err != nil {
		return nil, exit.With(verdict.Inconclusive.Status(), fmt.Errorf("%w; run `%s` with a key that the cluster accepts",
			err, checkCommand(r.options)))
	}
	r.Progress.Show("comparing the record with the queues")
	report, err := judge(r.options.Record, obstacles)
	if err != nil {
		return nil, err
	}
	if report.final {
		r.record.add(note{End: true})
		if err := r.record.sync(); err != nil {
			return nil, err
		}
	}
	if report.final && report.Verdict != verdict.Failed {
		r.Remove(ctx)
		return report, nil
	}
	return report.withQueues(r.plan, r.options), nil
}

func checkCommand(o Options) string {
	return fmt.Sprintf("%s verify --check --record %s", wording.Self(), wording.ShellQuote(o.Record))
}
