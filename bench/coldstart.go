package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
	"weida/internal/testbed"
	"weida/internal/testbed/usage"
)

// coldStartBench is `bench coldstart`.
type coldStartBench struct {
	queues     []int
	outage     bool
	statusWait bool
	bin        string
	cli        string // the program that runs `status --wait`
}

// coldStart is what one cluster needed to create its queues, and to serve them again.
type coldStart struct {
	Queues  int       `json:"queues"`
	Create  float64   `json:"create_seconds"`
	Start   recovery  `json:"start"`            // of all nodes
	Death   *recovery `json:"death,omitempty"`  // of one node
	Rejoins *recovery `json:"return,omitempty"` // of that node
}

// recovery has the seconds from an event until each stage.
type recovery struct {
	Open     float64 `json:"open_seconds"`    // the started nodes have opened all their logs
	Served   float64 `json:"served_seconds"`  // a message for the newest queue is confirmed
	Healthy  float64 `json:"healthy_seconds"` // 0 after a death
	Done     float64 `json:"done_seconds"`    // see coldStartLines
	Work     float64 `json:"cpu_seconds"`     // of all nodes, until Done
	TermRise uint64  `json:"term_rise"`       // the largest of any queue
	PeakRSS  int64   `json:"peak_rss"`        // of the largest node since its start, in bytes
}

// recoveryTimeout ends a run whose cluster does not recover.
const recoveryTimeout = 10 * time.Minute

func (o *coldStartBench) command(r *run) *cobra.Command {
	c := &cobra.Command{
		Use:   "coldstart",
		Short: "Many queues of three replicas: a start of all nodes after kill -9, and the death and return of one",
	}
	f := c.Flags()
	f.IntSliceVar(&o.queues, "queues", []int{1000, 10_000}, "numbers of queues; each gets a cluster of its own")
	f.BoolVar(&o.outage, "outage", true, "after the cold start, also kill one node and start it again")
	f.BoolVar(&o.statusWait, "status-wait", false, "let weida status --wait run from each start, and end the wait")
	f.StringVar(&o.bin, "weida", "", "a weida binary for the nodes and for --status-wait, in place of this build")
	f.IntVar(&r.Samples, "runs", 1, "how often each cluster goes through the events")
	f.BoolVar(&r.gate, "gate", false, gateUsage)
	return c
}

func (o *coldStartBench) prepare(r *run) error {
	if len(o.queues) == 0 || slices.Min(o.queues) < 1 || r.Samples < 1 {
		return errors.New("--queues and --runs must be positive")
	}
	return nil
}

func (o *coldStartBench) measure(ctx context.Context, r *run) (err error) {
	if o.cli = o.bin; o.statusWait && o.cli == "" {
		if o.cli, err = testbed.Build(r.dir); err != nil {
			return err
		}
	}
	for _, queues := range o.queues {
		r.announce(plural(queues, "queue"))
		spec := clusterSpec{queues: 1, replicas: 3, bin: o.bin}
		err := r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
			return o.measureCluster(ctx, r, n, queues)
		})
		if err != nil {
			return err
		}
	}
	r.checkColdStarts()
	return nil
}

func (o *coldStartBench) measureCluster(ctx context.Context, r *run, n *cluster, queues int) error {
	created, _, err := n.timed(func() error { return n.createQueues(ctx, queues) })
	if err != nil {
		return err
	}
	r.announce(fmt.Sprintf("created in %.2f s", created))
	for range r.Samples {
		m := coldStart{Queues: queues, Create: created}
		if err := o.measureEvents(ctx, r, n, &m); err != nil {
			return err
		}
		r.ColdStarts = append(r.ColdStarts, m)
	}
	return nil
}

func (o *coldStartBench) measureEvents(ctx context.Context, r *run, n *cluster, m *coldStart) (err error) {
	if err := errors.Join(n.awaitLeaders(ctx), n.awaitHealthy(ctx)); err != nil {
		return err
	}
	r.announce("cold start")
	newest := queueName(m.Queues - 1)
	if m.Start, err = o.recover(ctx, n, n.Nodes, n.Nodes, newest); err != nil || !o.outage {
		return err
	}
	r.announce(fmt.Sprintf("logs open after %.2f s, healthy after %.2f s", m.Start.Open, m.Start.Done))
	if err := n.awaitLeaders(ctx); err != nil {
		return err
	}
	leader, err := n.leader(ctx, newest)
	if err != nil {
		return err
	}
	victim := []*testbed.Node{n.Nodes[leader.node]}
	m.Death, m.Rejoins = new(recovery), new(recovery)
	if *m.Death, err = o.recover(ctx, n, victim, nil, newest); err != nil {
		return err
	}
	r.announce(fmt.Sprintf("after the death of a node, all have leaders after %.2f s", m.Death.Done))
	*m.Rejoins, err = o.recover(ctx, n, nil, victim, newest)
	return err
}

// watchHealth is called before nodes start. It returns the function that waits until the cluster is healthy.
func (o *coldStartBench) watchHealth(ctx context.Context, n *cluster) (await func() error) {
	if !o.statusWait {
		return func() error { return n.awaitHealthy(ctx) }
	}
	cmd := n.Command(ctx, "status", "--wait", "healthy", "--timeout", recoveryTimeout.String())
	cmd.Path = o.cli
	cmd.Stderr = os.Stderr // the progress
	ended := make(chan error, 1)
	go func() {
		out, err := cmd.Output()
		if err != nil {
			err = fmt.Errorf("weida status --wait: %w: %.1000s", err, out)
		}
		ended <- err
	}()
	return func() error { return <-ended }
}

// recover kills some nodes and starts some, publishes to one queue, and waits for the end of the event.
func (o *coldStartBench) recover(ctx context.Context, n *cluster, kill, start []*testbed.Node, queue string) (
	m recovery, err error,
) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	before, err := n.terms(ctx)
	if err != nil {
		return m, err
	}
	for _, x := range kill {
		if err := x.Kill(); err != nil {
			return m, err
		}
	}
	for _, api := range n.admins {
		api.Close()
	}
	cpuBefore, _, err := n.runningUsage()
	if err != nil {
		return m, err
	}
	began, served := time.Now(), make(chan error, 1)
	var servedAfter time.Duration
	go func() {
		err := n.publishOne(ctx, queue)
		servedAfter = time.Since(began)
		served <- err
	}()
	await := func() error { return n.awaitLed(ctx) }
	if len(start) > 0 {
		await = o.watchHealth(ctx, n)
	}
	if err := n.Start(start...); err != nil {
		return m, err
	}
	m.Open = time.Since(began).Seconds()
	if err := errors.Join(<-served, await()); err != nil {
		return m, err
	}
	if len(start) > 0 {
		m.Healthy = time.Since(began).Seconds()
	}
	if len(kill) == 0 {
		if err := n.awaitLeaders(ctx); err != nil {
			return m, err
		}
	}
	m.Served, m.Done = servedAfter.Seconds(), time.Since(began).Seconds()
	cpu, peak, err := n.runningUsage()
	if err != nil {
		return m, err
	}
	m.Work, m.PeakRSS = (cpu - cpuBefore).Seconds(), peak
	after, err := n.terms(ctx)
	for name, term := range after {
		m.TermRise = max(m.TermRise, term-before[name])
	}
	return m, err
}

// runningUsage returns the CPU time of the running nodes, and the largest peak RSS among them.
func (n *cluster) runningUsage() (cpu time.Duration, peak int64, _ error) {
	for _, x := range n.Running() {
		p, err := usage.Of(x.Pid())
		if err != nil {
			return 0, 0, err
		}
		cpu, peak = cpu+p.CPU, max(peak, p.PeakRSS)
	}
	return cpu, peak, nil
}

// publishOne publishes a message through a new client, and tries again until it is confirmed.
func (n *cluster) publishOne(ctx context.Context, queue string) error {
	return load.Await(ctx, func() error {
		c, err := n.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		return testbed.PublishAll(ctx, c, queue, wantOf(n.spec.replicas), smallMessages(1))
	})
}

// terms returns the highest term of each queue on the running nodes.
func (n *cluster) terms(ctx context.Context) (map[string]uint64, error) {
	terms := make(map[string]uint64)
	for i, x := range n.Nodes {
		if !x.Alive() {
			continue
		}
		facts, err := n.admins[i].LocalGroups(ctx)
		if err != nil {
			return nil, err
		}
		for _, g := range facts.Groups {
			terms[g.Queue] = max(terms[g.Queue], g.Term)
		}
	}
	return terms, nil
}

// awaitHealthy waits until `weida status` would call the cluster healthy.
func (n *cluster) awaitHealthy(ctx context.Context) error {
	return n.awaitCluster(ctx, func(s *adminclient.Cluster) bool { return s.Healthy })
}

// awaitLed waits until every group has a leader that answers.
func (n *cluster) awaitLed(ctx context.Context) error {
	return n.awaitCluster(ctx, func(s *adminclient.Cluster) bool {
		return !slices.ContainsFunc(s.Groups, func(g status.GroupState) bool { return g.InStep <= g.Factor/2 })
	})
}

// awaitCluster asks a running node for the cluster's state until ok accepts it. With many queues the answer is costly,
// so it pauses for three times as long as the last one took.
func (n *cluster) awaitCluster(ctx context.Context, ok func(*adminclient.Cluster) bool) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	api := n.admins[slices.IndexFunc(n.Nodes, (*testbed.Node).Alive)]
	for {
		began := time.Now()
		s, err := api.Cluster(ctx)
		if err == nil && ok(s) {
			return nil
		} else if err == nil {
			err = fmt.Errorf("the groups are %v", s.Counts)
		}
		if load.Pause(ctx, max(3*time.Since(began), 50*time.Millisecond)) != nil {
			return err
		}
	}
}

func (r *report) coldStartLines(w io.Writer) {
	for _, m := range r.ColdStarts {
		fmt.Fprintf(w, "\n%s of 3 replicas, created in %.2f s\n", plural(m.Queues, "queue"), m.Create)
		m.Start.write(w, "cold start", "healthy")
		if m.Death != nil {
			m.Death.write(w, "kill -9 of a node", "all have leaders")
			m.Rejoins.write(w, "its return", fmt.Sprintf("healthy after %.2f s, on the planned leaders", m.Rejoins.Healthy))
		}
	}
}

func (m *recovery) write(w io.Writer, event, done string) {
	fmt.Fprintf(w, "  %s: ", event)
	fmt.Fprintf(w, "a requested queue serves after %.2f s, ", m.Served)
	if m.Open >= 0.001 {
		fmt.Fprintf(w, "all logs are open after %.2f s, ", m.Open)
	}
	fmt.Fprintf(w, "%s after %.2f s; %.2f s of CPU; peak RSS %s; terms rose by at most %d\n",
		done, m.Done, m.Work, mib(m.PeakRSS), m.TermRise)
}

func (r *report) checkColdStarts() {
	for _, m := range r.ColdStarts {
		of := plural(m.Queues, "queue") + ": "
		r.atMost(of+"largest rise of a term", float64(m.Start.TermRise), 3)
		r.atMost(of+"seconds until a requested queue serves", m.Start.Served, 5)
		r.below(of+"peak RSS of a node, in MiB", float64(m.Start.PeakRSS)/(1<<20), 400)
		if m.Queues == 10*scaleQueues {
			r.atMost(of+"cold start against creation", m.Start.Done/m.Create, 1)
		}
	}
	r.checkGrowth("cold start", func(m coldStart) *recovery { return &m.Start })
	r.checkGrowth("return of a node", func(m coldStart) *recovery { return m.Rejoins })
}

// checkGrowth compares the median times until 10,000 and 1,000 queues are healthy after an event.
func (r *report) checkGrowth(name string, event func(coldStart) *recovery) {
	runs := make(map[int][]*recovery)
	for _, m := range r.ColdStarts {
		if e := event(m); e != nil {
			runs[m.Queues] = append(runs[m.Queues], e)
		}
	}
	healthy := func(e *recovery) float64 { return e.Healthy }
	if few, many := runs[scaleQueues], runs[10*scaleQueues]; few != nil && many != nil {
		r.atMost(plural(10*scaleQueues, "queue")+": "+name+" against that of a tenth",
			summarizeBy(many, healthy).Median/summarizeBy(few, healthy).Median, 12)
	}
}
