package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// workMax is the timeout after which a run counts as stuck. It is not a performance limit.
const workMax = 60 * time.Second

// options configure a run. Their flags are in main.go.
type options struct {
	kills  int
	seed   uint64
	dir    string    // parent of the run's directory
	loadMS int       // maximum time under load before a kill
	live   io.Writer // for the progress line; optional
	// tamper modifies the data directory between a kill and the next start, to prove that loss is detected. Optional.
	tamper func(data string, kills int) error
	record func(*checker.Line) // receives every event in order; optional
}

// counts are the figures of the final table.
type counts struct {
	checker.Counted
	verified int
}

// checkOptions say how the history of a run is checked.
var checkOptions = checker.Options{SingleNode: true, LinearMax: -1, ResendWindow: load.ResendWindow}

// run is one node, the load on it, and their history.
type run struct {
	o        options
	rng      *rand.Rand
	cluster  *testbed.Cluster
	node     *testbed.Node
	history  *checker.Recorder
	load     *load.Generator
	began    time.Time
	kills    int
	boots    uint64
	verified int
}

// plan says what a manager does with the queues of a name.
type plan struct {
	name       string
	durability string
	limits     bool // limits are set, changed and removed
	purges     bool
	recreate   bool // the queue is deleted and created again
}

// plans describe the queues of a run.
var plans = []plan{
	{name: "steady", durability: "flushed"},
	{name: "written", durability: "written", purges: true},
	{name: "purged", durability: "flushed", purges: true},
	{name: "limited", durability: "flushed", limits: true},
	{name: "recreated", durability: "flushed", recreate: true, purges: true},
	{name: "recreated-limited", durability: "flushed", recreate: true, limits: true},
}

// crash performs a whole run. After a failure it keeps the run's directory and names it in the error.
func crash(o options) (c counts, err error) {
	r := &run{o: o, rng: rand.New(rand.NewPCG(o.seed, 1))}
	dir, err := filepath.Abs(filepath.Join(o.dir, fmt.Sprintf("kill-artefacts-%d", o.seed)))
	if err != nil {
		return c, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return c, fmt.Errorf("%w; move the files of the earlier run away, or use another seed", err)
	}
	bin, err := testbed.Build(dir)
	if err == nil {
		r.cluster, err = testbed.New(testbed.Options{Bin: bin, Dir: dir, Nodes: 1, Standalone: true})
	}
	if err != nil {
		return c, errors.Join(err, os.RemoveAll(dir))
	}
	r.node = r.cluster.Nodes[0]
	r.history, err = checker.NewRecorder(filepath.Join(dir, "history"), "run", checker.New(checkOptions), o.record)
	if err != nil {
		return c, errors.Join(err, r.cluster.End())
	}
	err = errors.Join(r.play(), r.history.Close(), r.violations())
	c = counts{r.history.Counted(), r.verified}
	if err != nil {
		return c, fmt.Errorf("seed %d, after %d kills: %w\nkept: %s", o.seed, r.kills, err, dir)
	}
	return c, os.RemoveAll(dir)
}

// violation is a checker.Violation whose error text includes its events.
type violation struct{ checker.Violation }

func (v *violation) Error() string { return v.Text(nil) }

// violations ends the check of the history and returns the first few violations.
func (r *run) violations() (err error) {
	r.history.WithChecker(func(c *checker.Checker) {
		c.Finish()
		list := c.Violations()
		for _, v := range list[:min(len(list), 5)] {
			err = errors.Join(err, &violation{v})
		}
	})
	return err
}

// play starts the workers, makes the kills and ends with the final audit.
func (r *run) play() (err error) {
	r.load = load.New(load.Options{
		History: r.history, Client: r.cluster.ClientOptions(), Seed: r.o.seed, SingleNode: true,
	})
	defer func() {
		err = errors.Join(err, r.cluster.End())
		r.load.Down()
		r.load.Stop()
	}()
	r.began = time.Now()
	for _, plan := range plans {
		g := &manager{r: r, plan: plan}
		r.load.Repeat(60*time.Millisecond, g.step)
		for _, id := range []string{"", "p1", "p2"} {
			r.load.Produce(&g.slot, id)
		}
		for _, own := range []string{"c1", "c2"} {
			r.load.Consume(&g.slot, own, "", "shared", "shared", "shared")
		}
	}
	if err := r.loop(); err != nil || r.history.Broken() > 0 {
		return err
	}
	return r.last()
}

// loop repeats: start the node, sometimes audit, apply load, kill.
func (r *run) loop() error {
	for audit := 0; r.kills < r.o.kills; audit++ {
		if err := r.start(true); err != nil {
			return err
		}
		if audit > 2 && r.rng.IntN(8) == 0 || audit == 12 {
			audit = 0
			if _, err := r.audit(false); err != nil {
				return err
			}
			r.load.Resume()
		}
		r.load.Up()
		r.awaitAnswers()
		if err := r.kill(); err != nil {
			return err
		}
		r.report()
		if r.history.Broken() > 0 {
			return nil
		}
	}
	return nil
}

// awaitAnswers lets the workers run until a random number of calls were answered, or until loadMS has passed. The
// first kill also waits for a confirmed message, which can take longer on a busy machine.
func (r *run) awaitAnswers() {
	goal := r.rng.IntN(800)
	if r.rng.IntN(10) == 0 {
		goal *= 5
	}
	from := r.answers()
	end := time.Now().Add(time.Duration(r.o.loadMS) * time.Millisecond)
	for r.answers() < from+goal && time.Now().Before(end) && r.history.Broken() == 0 {
		time.Sleep(time.Duration(r.rng.IntN(2000)) * time.Microsecond)
	}
	for end := time.Now().Add(workMax); !r.confirmedAny() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}

func (r *run) confirmedAny() bool {
	c := r.history.Counted()
	return c.Written+c.Flushed > 0
}

func (r *run) answers() int {
	c := r.history.Counted()
	return c.Written + c.Flushed + c.Refused + c.Delivered + c.Settled
}

// start starts the node. With earlyKills it sometimes kills it during startup first.
func (r *run) start(earlyKills bool) error {
	for earlyKills && r.kills > 0 && r.kills < r.o.kills && r.rng.IntN(8) == 0 {
		if err := r.node.Launch(); err != nil {
			return err
		}
		time.Sleep(time.Duration(r.rng.IntN(80_000)) * time.Microsecond)
		if err := r.kill(); err != nil {
			return err
		}
	}
	if r.o.tamper != nil && r.kills > 0 {
		if err := r.o.tamper(r.node.Dir, r.kills); err != nil {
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
func (r *run) kill() error {
	r.kills++
	err := r.node.Kill()
	r.history.Fault(checker.Kill, "", r.node.Name)()
	r.load.Down()
	if err == nil && r.kills > 1 && r.rng.IntN(12) == 0 {
		_, err = r.verifyFiles()
	}
	return err
}

// report prints the progress line.
func (r *run) report() {
	if r.o.live == nil {
		return
	}
	c := r.history.Counted()
	fmt.Fprintf(r.o.live, "\rkill %d of %d · seed %d · %.2f s per kill · %d messages, %d deliveries, %d settled, "+
		"%d purges, %d deletions \x1b[K", r.kills, r.o.kills, r.o.seed, time.Since(r.began).Seconds()/float64(r.kills),
		c.Published-c.Resent, c.Delivered, c.Accepted+c.Rejected, c.Purges, c.Deleted)
}
