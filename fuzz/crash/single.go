package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

const (
	// workMax is the timeout after which a single node counts as stuck. It is not a performance limit.
	workMax = 60 * time.Second
	// loadMaxDefault is the longest time under load before a kill.
	loadMaxDefault = 2 * time.Second
)

// singleChecks say how the history of a single node is checked.
var singleChecks = checker.Options{SingleNode: true, LinearMax: -1, ResendWindow: load.ResendWindow}

// isSingle reports whether a run has one node that is only killed, and no further workload.
func (o *options) isSingle() bool {
	return o.nodes == 1 && slices.Equal(o.kinds, []kind{kill}) && !o.jobs && o.redo == 0 && o.broken == ""
}

// single is the load and the faults of a run with one node that is only killed. With no other fault, the history can
// check the exact limits of queues, the cause of every error and every change of the registry.
//
// The node is killed after a random number of answers instead of on a schedule, and sometimes while it starts. Queues
// are created, limited, purged, deleted and recreated. From time to time the load pauses and every queue is audited.
// The first violation ends the run. Otherwise the queues are drained, and the stopped node's files are verified.
type single struct {
	o        options
	rng      *rand.Rand
	cluster  *testbed.Cluster
	node     *testbed.Node
	history  *checker.Recorder
	clients  *load.Generator
	began    time.Time
	kills    []*bar
	boots    uint64
	verified int // runs of `weida log verify`
}

// attackSingle is load and finish for a run that isSingle.
func (r *run) attackSingle(ctx context.Context) (*result, error) {
	r.began = time.Now()
	s := &single{
		o: r.o, rng: rand.New(rand.NewPCG(r.o.seed, 1)), cluster: r.cluster, node: r.nodes[0].Node, history: r.history,
		began: r.began,
	}
	err := s.play(ctx)
	for _, b := range s.kills {
		r.faultBegan(b)
	}
	res := &result{run: r, single: s}
	if err != nil && r.history.Counted().Published == 0 {
		r.trouble("%v", err)
	} else if err != nil {
		r.wrong("after %d kills: %v", len(s.kills), err)
	}
	return res, r.conclude(res, r.now())
}

// play starts the workers, makes the kills and ends with the final audit.
func (r *single) play(ctx context.Context) (err error) {
	r.clients = load.New(load.Options{
		History: r.history, Client: r.cluster.ClientOptions(), Seed: r.o.seed, SingleNode: true,
	})
	defer func() {
		err = errors.Join(err, r.cluster.End())
		r.clients.Down()
		r.clients.Stop()
	}()
	for _, q := range managedQueues {
		g := &manager{r: r, managedQueue: q}
		r.clients.Repeat(60*time.Millisecond, g.step)
		for _, id := range []string{"", "p1", "p2"} {
			r.clients.Produce(&g.slot, id)
		}
		for _, own := range []string{"c1", "c2"} {
			r.clients.Consume(&g.slot, own, "", "shared", "shared", "shared")
		}
	}
	if err := r.loop(ctx); err != nil || r.history.Broken() > 0 {
		return err
	}
	return r.last()
}

// needsKills reports whether neither --kills nor --duration is reached.
func (r *single) needsKills() bool {
	return (r.o.kills == 0 || len(r.kills) < r.o.kills) && time.Since(r.began) < r.o.duration
}

// loop repeats: start the node, sometimes audit, apply load, kill.
func (r *single) loop(ctx context.Context) error {
	for audit := 0; r.needsKills() && ctx.Err() == nil; audit++ {
		if err := r.start(true); err != nil {
			return err
		}
		if (audit > 2 && r.rng.IntN(8) == 0) || audit == 12 {
			audit = 0
			if _, err := r.audit(false); err != nil {
				return err
			}
			r.clients.Resume()
		}
		r.clients.Up()
		r.awaitAnswers()
		if err := r.kill(); err != nil {
			return err
		}
		r.showProgress()
		if r.history.Broken() > 0 {
			return nil
		}
	}
	return nil
}

// awaitAnswers lets the workers run until a random number of calls were answered, or until loadMax has passed. The
// first kill also waits for a confirmed message, which can take longer on a busy machine.
func (r *single) awaitAnswers() {
	goal := r.rng.IntN(800)
	if r.rng.IntN(10) == 0 {
		goal *= 5
	}
	from := r.answers()
	end := time.Now().Add(r.o.loadMax)
	for r.answers() < from+goal && time.Now().Before(end) && r.history.Broken() == 0 {
		time.Sleep(time.Duration(r.rng.IntN(2000)) * time.Microsecond)
	}
	for end := time.Now().Add(workMax); !r.confirmedAny() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}

func (r *single) confirmedAny() bool {
	c := r.history.Counted()
	return c.Written+c.Flushed > 0
}

func (r *single) answers() int {
	c := r.history.Counted()
	return c.Written + c.Flushed + c.Refused + c.Delivered + c.Settled
}

// start starts the node. With earlyKills it sometimes kills it during startup first.
func (r *single) start(earlyKills bool) error {
	for earlyKills && len(r.kills) > 0 && r.needsKills() && r.rng.IntN(8) == 0 {
		if err := r.node.Launch(); err != nil {
			return err
		}
		time.Sleep(time.Duration(r.rng.IntN(80_000)) * time.Microsecond)
		if err := r.kill(); err != nil {
			return err
		}
	}
	if r.o.tamper != nil && len(r.kills) > 0 {
		if err := r.o.tamper(r.node.Dir, len(r.kills)); err != nil {
			return err
		}
	}
	if err := r.node.Start(); err != nil {
		return err
	}
	r.boots++
	r.history.Note(&checker.Boot{Node: r.node.Name, Incarnation: r.boots})
	return nil
}

// kill kills the node and sometimes verifies its files.
func (r *single) kill() error {
	now := time.Since(r.began)
	r.kills = append(r.kills, &bar{fault: fault{At: now, Kind: kill, Nodes: []int{0}}, began: now, ended: now})
	err := r.node.Kill()
	r.history.Fault(checker.Kill, "", r.node.Name)()
	r.clients.Down()
	if err == nil && len(r.kills) > 1 && r.rng.IntN(12) == 0 {
		_, err = r.verifyFiles()
	}
	return err
}

// showProgress replaces the progress line of a terminal.
func (r *single) showProgress() {
	if !r.o.tty {
		return
	}
	c := r.history.Counted()
	fmt.Fprintf(r.o.live, "\rkill %d · %d messages, %d deliveries, %d settled, %d purges, %d deletions \x1b[K",
		len(r.kills), c.Published-c.Resent, c.Delivered, c.Accepted+c.Rejected, c.Purges, c.Deleted)
}

// rows writes the first table of the report.
func (r *single) rows(row func(format string, args ...any), c checker.Counted) {
	row("kills, seed\t%d, %d", len(r.kills), r.o.seed)
	row("messages, resends\t%d, %d", c.Published-c.Resent, c.Resent)
	row("confirmed: written, flushed\t%d, %d", c.Written, c.Flushed)
	row("accepted only, refused, indeterminate\t%d, %d, %d", c.Uncommitted, c.Refused, c.Unknown)
	row("sent before a restart and confirmed after it\t%d", c.AcrossRestart)
	row("refused by a limit; indeterminate but stored\t%d; %d", c.OverLimit, c.Found)
	row("deliveries, redeliveries\t%d, %d", c.Delivered, c.Redelivered)
	row("accepts, releases, rejects, unanswered settles\t%d, %d, %d, %d", c.Accepted, c.Released, c.Rejected,
		c.SettlesUnknown)
	row("purges, messages purged\t%d, %d", c.Purges, c.Purged)
	row("changes requested, refused; queues created, deleted\t%d, %d; %d, %d", c.Changes, c.ChangesRefused, c.Created,
		c.Deleted)
	row("queue audits, messages listed\t%d, %d", c.Audits, c.Audited)
	row("offline verifications of the data directory\t%d", r.verified)
}
