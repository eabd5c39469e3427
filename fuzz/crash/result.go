package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"weida/workload/checker"
)

// result is a run that has ended, with its outcome.
type result struct {
	*run
	single     *single // nil unless the run isSingle
	counts     checker.Counted
	compressed int           // queues whose disks were checked for compressed bodies
	replays    int           // starts that found records in a redo file
	healed     time.Duration // from the last fault until everything was drained
	report     *checker.Report
	amqpReport amqpReport
	unhealthy  []string // problems that the cluster reported at the end, excused by a flipped bit
}

// late records something that did not recover in time after the faults.
func (r *run) late(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lates = append(r.lates, fmt.Sprintf(format, args...))
}

// finish heals all faults, drains the queues, stops the nodes, dumps their disks and checks the history.
func (r *run) finish() (*result, error) {
	began := time.Now()
	r.recover()
	res := &result{run: r}
	if r.o.broken == "" || r.noticed == 0 { // otherwise the expected violation was already found
		r.history.Note(&checker.Healed{})
		r.drainAll(context.Background())
		res.unhealthy = r.healthy(context.Background())
	} else {
		r.over()
	}
	r.stopApplications()
	if r.amqp != nil {
		res.amqpReport = r.amqp.ledger.check(r.bars)
		if r.amqp.relay != nil {
			r.amqp.checkRelay(&res.amqpReport)
		}
		for _, err := range res.amqpReport.violations {
			r.wrong("AMQP: %v", err)
		}
	}
	if r.jobs != nil {
		for _, text := range r.jobs.report.violations {
			r.wrong("jobs: %s", text)
		}
	}
	stop := time.AfterFunc(r.o.heal-min(time.Since(began), r.o.heal), r.over)
	r.moves.Wait()
	stop.Stop()
	r.over()
	res.healed = time.Since(began)
	total := r.now()
	if err := concurrently(r.nodes, r.stop); err != nil {
		r.wrong("%v", err)
	}
	res.replays = r.checkRedo()
	res.compressed = r.checkCompression(r.dumpDisks(checker.AtStop, checker.Now()))
	return res, r.conclude(res, total)
}

// conclude ends the check of the history, and paints the run.
func (r *run) conclude(res *result, total time.Duration) error {
	if err := r.history.Flush(); err != nil {
		return err
	}
	res.counts = r.history.Counted()
	r.history.WithChecker(func(c *checker.Checker) { res.report = c.Finish() })
	if r.noticed == 0 {
		r.noticed = r.now() // only the end showed it, if anything did
	}
	return r.paint(res, total)
}

// paint writes the picture and the list of faults.
func (r *run) paint(res *result, total time.Duration) error {
	var text strings.Builder
	for _, b := range r.bars {
		fmt.Fprintf(&text, "%8.3fs to %8.3fs, scheduled %v %s\n", b.began.Seconds(), b.ended.Seconds(), b.fault,
			b.detail)
	}
	if err := os.WriteFile(filepath.Join(r.dir, "faults"), []byte(text.String()), 0o600); err != nil {
		return err
	}
	title := fmt.Sprintf("seed %d: %d acknowledged, %d delivered, %s, %d leader changes, %d violations", r.o.seed,
		acknowledged(res.counts), res.counts.Delivered, faultsOf(res.begun), len(res.elected), res.violations())
	return os.WriteFile(filepath.Join(r.dir, "run.svg"), r.draw(title, total), 0o644)
}

func (res *result) failed() bool { return res.violations()+len(res.lates) > 0 }

func (res *result) violations() int {
	return len(res.problems) + len(res.report.Safety) + len(res.report.Liveness)
}

// table summarizes the run.
//
// The first table has the counts taken during the run. With --jobs, a table of their paths follows. The last says how
// often the history's checker has applied each rule, and found it violated:
//
//   - Confirmed publishes got the requested evidence. This includes accepted, which needs no commit.
//   - A message to an exchange counts as partial or indeterminate by the first of these outcomes that it had. The
//     counts of publishes include each copy.
//   - Q2 counts the confirmed or delivered messages that were unsettled when their queue was audited at the end, and so
//     had to be present. Other rules cover settled messages.
//   - Q5b requires a consumer's first deliveries of each priority to be in order. It excuses a message that another
//     subscription may have withdrawn, or whose first delivery a power cut undid. Both have their first attempt again.
//   - Q12 checks linearizability, which takes exponential time. It is applied only to the short-lived queues.
func (res *result) table() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	row := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	if res.single != nil {
		res.single.rows(row, res.counts)
	} else {
		res.rows(row)
	}
	row("violations\t%d", res.violations())
	_ = w.Flush() // a strings.Builder cannot fail
	if res.jobs != nil && res.jobs.report.sent > 0 {
		b.WriteString("\n" + res.jobs.report.table())
	}
	return b.String() + "\n" + res.report.Table()
}

// rows writes the first table of the report. A message is acknowledged if its commit was answered, also below the
// requested evidence.
func (res *result) rows(row func(format string, args ...any)) {
	c := res.counts
	row("seed, nodes, queues, file system\t%d, %d, %d, %s", res.o.seed, res.o.nodes, res.o.queues, res.o.fs)
	row("messages sent\t%d", c.Published)
	row("acknowledged, of these below request\t%d, %d", acknowledged(c), c.Below)
	row("refused, no answer\t%d, %d", c.Refused, c.Unknown)
	row("delivered, settled\t%d, %d", c.Delivered, c.Settled)
	row("compressed queues, checked on disk\t%d", res.compressed)
	row("repeats of idempotency keys\t%d", c.Repeats)
	if a := res.amqpReport; res.amqp != nil {
		row("AMQP: sent, confirmed\t%d, %d", a.sent, a.confirmed)
		row("AMQP: delivered, of these again\t%d, %d", a.delivered, a.repeated)
		row("AMQP: committed in transactions, dropped\t%d, %d", a.committed, a.dropped)
	}
	if res.readers != nil {
		messages, gaps := res.readers.counts()
		row("history: messages read, gaps reported\t%d, %d", messages, gaps)
	}
	if res.groups != nil {
		row("confirmed messages of groups\t%d", res.groups.count(func(m *groupMessage) bool { return m.Confirmed }))
	}
	if res.levers != nil {
		row("pauses, closes; messages removed, moved\t%s", res.levers.summary())
	}
	row("faults\t%s", faultsOf(res.begun))
	cut := 0
	for _, b := range res.bars {
		if b.Kind == powerOff {
			cut += len(b.Nodes)
		}
	}
	row("nodes whose power was cut\t%d", cut)
	if res.o.redo > 0 {
		row("nodes with a redo file, replays\t%d, %d", res.o.redo, res.replays)
	}
	if res.begun[rollback]+res.begun[emptied] > 0 {
		row("processes that refused a foreign directory\t%d", res.rejected)
	}
	row("leader changes, changes by the operator\t%d, %d", len(res.elected), res.changes.Load())
	if d := res.dormancy; res.closing {
		row("replicas seen dormant, with a node out, open again\t%d, %d, %d", d.closed, d.nodeOut, d.opened)
	}
	if d := res.closedMembers; res.pools {
		row("queues in pools, seen closed, open again\t%d, %d, %d", res.pooled, d.closed, d.opened)
	}
	row("healed and drained after\t%v", res.healed.Round(10*time.Millisecond))
	for _, s := range res.nodes {
		if s.out != "" {
			row("down after a flipped bit\t%.200s", s.Name+": "+s.out)
		}
	}
	for _, what := range res.unhealthy {
		row("unhealthy after a flipped bit\t%.200s", what)
	}
	row("unexpected exits and failed starts\t%d", len(res.problems))
	row("late recoveries\t%d", len(res.lates)+len(res.report.Liveness))
}
