package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// options configure a run. Their flags are in main.go.
type options struct {
	nodes, queues int
	duration      time.Duration
	kinds         []kind
	fs            string
	seed          uint64
	rate          int // total messages per second
	heal          time.Duration
	dir           string // parent of the run's directory
	bin           string // the binary; built if empty
	keep          bool
	redo          int           // how many nodes have a redo file
	jobs          bool          // the run has a jobLoad, a groupLoad and a leverLoad
	live          io.Writer     // for the progress line; optional
	plan          []fault       // replaces the seed's schedule, for tests
	lieAt         time.Duration // for tests: when the disks start to ignore flushes; 0 is never
	tty           bool
	leftOut       []string // the faults that cannot be injected, with the reasons
	broken        string   // the disabled safety rule, if any
	again         string   // the command that repeats it

	// Only a run that isSingle uses these.
	kills   int           // end the run before its duration; 0 for no limit
	loadMax time.Duration // the longest time under load before a kill
	// tamper modifies the data directory between a kill and the next start, to prove that loss is detected. Optional.
	tamper func(data string, kills int) error
	record func(*checker.Line) // receives every event in order; optional
}

// run is one test of one cluster.
type run struct {
	o       options
	dir     string // everything of this run
	cluster *testbed.Cluster
	nodes   []*node
	net     *network // nil where there are no partitions
	closing bool     // the nodes close the replicas of unused queues
	pools   bool     // some queues are in pools
	pooled  int      // how many, at the start
	fragile int      // the only node whose files are damaged
	history *checker.Recorder
	slots   []*slot
	began   time.Time
	changes atomic.Int64            // made by the operator
	cuts    atomic.Int64            // power cuts that have ended
	looked  map[checker.DumpAt]bool // kinds of dump already taken; used by the process lane
	moves   sync.WaitGroup          // replica moves in progress
	all     context.Context         // ends when the run gives up waiting
	over    context.CancelFunc

	exchanges *exchanges  // nil in a run without them
	amqp      *amqpLoad   // nil in a run without AMQP clients
	jobs      *jobLoad    // nil in a run without --jobs
	groups    *groupLoad  // likewise
	levers    *leverLoad  // likewise
	readers   *readerLoad // nil in a run without history

	applications []*application // of amqp, jobs, groups and levers

	names  []string // of nodes
	client client.Options

	mu       sync.Mutex
	problems []string // guarded by mu; violations outside the history
	lates    []string // guarded by mu; what did not recover in time
	troubles []string // guarded by mu; failures of the rig
	bars     []*bar   // guarded by mu; faults as they happened
	begun    map[kind]int
	rejected int           // guarded by mu; processes that exited because their directory was foreign
	noticed  time.Duration // time of the first violation; used by the sampler
	said     time.Duration // time of the last progress line; used by the sampler
	samples  []sample      // guarded by mu
	dormancy dormancy      // used by watchDormant
	elected  []change      // guarded by mu

	closedMembers dormancy // used by watchClosed
}

// Short-lived queues have few enough operations to be checked for linearizability. A search that takes too long is
// reported as not checked.
const (
	linearMax  = 250
	linearTime = 5 * time.Second
)

// attackAll performs a whole run. An error means that the run could not be completed.
func attackAll(ctx context.Context, o options) (res *result, err error) {
	r := &run{o: o, begun: make(map[kind]int), looked: make(map[checker.DumpAt]bool)}
	r.all, r.over = context.WithCancel(context.Background())
	if r.dir, err = o.directory(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return nil, err
	}
	plan := o.plan
	if plan == nil && !o.isSingle() {
		plan = schedule(o.seed, o.nodes, o.duration, o.kinds)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "# %s\n", o.again)
	for _, f := range plan {
		fmt.Fprintln(&text, f)
	}
	if err := os.WriteFile(filepath.Join(r.dir, "schedule"), []byte(text.String()), 0o600); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.cleanUp(err == nil && !res.failed())) }()
	checks := checker.Options{HealMax: o.heal, LinearMax: linearMax, LinearTime: linearTime, Pictures: r.dir}
	if o.isSingle() {
		checks = singleChecks
	}
	r.history, err = checker.NewRecorder(filepath.Join(r.dir, "history"), "run", checker.New(checks), o.record)
	if err != nil {
		return nil, err
	}
	if err := r.build(); err != nil {
		return nil, err
	}
	if o.isSingle() {
		return r.attackSingle(ctx)
	}
	if err := r.start(); err != nil {
		return nil, err
	}
	if err := r.load(ctx, plan); err != nil {
		return nil, err
	}
	return r.finish()
}

// build creates the network, the disks and the nodes.
func (r *run) build() (err error) {
	o := testbed.Options{Bin: r.o.bin, Dir: r.dir, Nodes: r.o.nodes, Messages: r.o.jobs} // the operator searches
	if err := r.findFeatures(); err != nil {
		return err
	}
	o.Configure = func(x *testbed.Node, file testbed.NodeFile) {
		r.configureRedo(x, file)
		r.configureClosing(file)
	}
	if o.AMQP, err = hasAMQP(r.o.bin); err != nil {
		return err
	}
	if r.o.isSingle() { // it has the node file of a user with one node
		o = testbed.Options{Bin: r.o.bin, Dir: r.dir, Nodes: 1, Standalone: true}
	}
	if r.o.has(bitflip) {
		o.Scrub = scrubEvery
	}
	if r.o.has(partition) {
		if r.net, err = newNetwork(r.o.nodes); err != nil {
			return err
		}
		o.Ports = r.net.ports()
		o.Dial = func(i int) testbed.Dialer { return r.net.spaces[i].dial }
	}
	if err := os.Mkdir(filepath.Join(r.dir, "disks"), 0o700); err != nil {
		return err
	}
	for i := range r.o.nodes {
		d, err := newDisk(filepath.Join(r.dir, "disks", fmt.Sprintf("n%d", i+1)), r.o.fs, r.o.seed+uint64(i), diskBytesOf(i))
		if err != nil {
			return err
		}
		r.nodes = append(r.nodes, &node{index: i, disk: d})
	}
	o.Data = func(i int, _ string) string { return filepath.Join(r.nodes[i].disk.root, "data") }
	if r.cluster, err = testbed.New(o); err != nil {
		return err
	}
	r.client = r.cluster.ClientOptions()
	for i, x := range r.cluster.Nodes {
		r.nodes[i].Node, r.names = x, append(r.names, x.Name)
		if r.net != nil {
			x.Wrapper = r.net.spaces[i].enter()
		}
	}
	if r.fragile = -1; r.o.has(bitflip) || r.o.has(rollback) || r.o.has(emptied) {
		r.fragile = fragileOf(r.o.seed, r.o.nodes)
	}
	return nil
}

// start starts the nodes, and waits until they are ready.
func (r *run) start() error {
	for _, s := range r.nodes {
		if err := r.launch(s); err != nil {
			return err
		}
	}
	for _, s := range r.nodes {
		if err := s.awaitStart(); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	return nil
}

func (o *options) has(k kind) bool { return slices.Contains(o.kinds, k) }

// load runs the clients and injects the faults until the time is up or ctx ends.
func (r *run) load(ctx context.Context, plan []fault) error {
	g := r.newOperator(1001)
	making, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if r.pools {
		if err := g.createPools(making); err != nil {
			return err
		}
	}
	r.slots = append(slots(r.o, r.pools), r.rareSlots()...)
	r.began = time.Now()
	err := concurrently(r.slots, func(s *slot) error {
		return r.newOperator(4000+uint64(slices.Index(r.slots, s))).create(making, s)
	})
	if err != nil {
		return err
	}
	rate := r.o.rate
	if r.nodes[0].AMQP != "" {
		if r.amqp, err = g.createAMQP(making); err != nil {
			return err
		}
		rate -= rate / amqpShare
	}
	if r.o.jobs {
		if r.amqp == nil {
			return errors.New("--jobs needs a binary with an AMQP listener")
		}
		if r.jobs, err = g.createJobs(making); err != nil {
			return fmt.Errorf("create the queues of the jobs: %w", err)
		}
		if r.levers, err = g.createLevers(making); err != nil {
			return fmt.Errorf("create the queues of the operator: %w", err)
		}
		if r.groups, err = g.createGroups(making); err != nil {
			return err
		}
	}
	if r.exchanges, err = g.createExchanges(making); err != nil {
		return err
	}
	if r.readers, err = g.createReaders(making); err != nil {
		return err
	}
	if r.pools {
		if err := r.countPooled(making); err != nil {
			return err
		}
	}
	ctx, cancel = context.WithTimeout(ctx, r.o.duration)
	defer cancel()
	pace := time.Second * time.Duration(3*r.o.queues) / time.Duration(rate)
	clients := load.New(load.Options{History: r.history, Client: r.client, Seed: r.o.seed, Pace: pace})
	for _, s := range r.slots[:r.o.queues] {
		clients.Produce(&s.Slot, "p1")
		if s.keyed {
			clients.ProduceWithKeys(&s.Slot)
		} else {
			clients.Produce(&s.Slot, "p2")
		}
		clients.Produce(&s.Slot, "")
		for _, id := range []string{"s1", "s1", ""}[:2+r.o.queues%2] {
			clients.Consume(&s.Slot, id)
		}
	}
	r.visitRareSlots(ctx, clients)
	var work sync.WaitGroup
	if r.exchanges != nil {
		r.exchanges.start(ctx, clients, &work)
	}
	r.began = time.Now()
	clients.Up()
	if r.amqp != nil {
		r.amqp.start(ctx, &work)
	}
	if r.readers != nil {
		r.readers.start(ctx, &work)
	}
	if r.jobs != nil {
		r.jobs.start(ctx)
		r.groups.start(ctx)
		r.levers.start(ctx)
	}
	work.Go(func() {
		<-ctx.Done()
		clients.Stop()
	})
	work.Go(func() { g.work(ctx) })
	work.Go(func() { r.newOperator(1002).watchLosses(ctx) })
	work.Go(func() { r.watchDormant(ctx) })
	work.Go(func() { r.newOperator(1010).watchClosed(ctx) })
	work.Go(func() { r.sampling(ctx, cancel) })
	err = r.attack(ctx, plan)
	work.Wait()
	return err
}

// now returns the time since the load began.
func (r *run) now() time.Duration { return time.Since(r.began) }

// anyone returns the API of a random node that should be able to answer, or nil.
func (r *run) anyone(rng *rand.Rand) *adminclient.Client {
	for _, i := range rng.Perm(len(r.nodes)) {
		if r.nodes[i].usable() {
			return r.nodes[i].API
		}
	}
	return nil
}

// problemsMax bounds the problems that are kept.
const problemsMax = 50

// wrong records a violation that the history does not show, such as a node that exited.
func (r *run) wrong(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.problems) < problemsMax {
		r.problems = append(r.problems, fmt.Sprintf(format, args...))
	}
	if len(r.problems) == 1 && r.o.live != nil { // show the first one without waiting for the end
		fmt.Fprintf(r.o.live, "\nVIOLATION %s\n", r.problems[0])
	}
}

// trouble records a failure of the rig itself.
func (r *run) trouble(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.troubles = append(r.troubles, fmt.Sprintf(format, args...))
}

// faultBegan records the start of a fault for the report and the picture.
func (r *run) faultBegan(b *bar) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bars = append(r.bars, b)
	r.begun[b.Kind]++
}

// cleanUp ends the processes and removes the mounts and namespaces. After a successful run without --keep it also
// removes all files except the picture, the schedule and the list of faults.
//
// After a failure these files stay:
//
//   - history/ has the events as JSON lines. `go run ./fuzz/history DIR` checks them again.
//   - schedule has the planned faults and the command that repeats them, and faults has those that happened.
//   - n1.out and so on have the output of each node.
//   - data-n1 and so on, or disks/, have the data directories.
//   - weida is the binary that ran.
func (r *run) cleanUp(good bool) (err error) {
	r.stopApplications()
	if r.readers != nil {
		r.readers.client.Close()
	}
	if r.cluster != nil {
		_ = r.cluster.End() // a node may exit by itself meanwhile
	}
	for _, s := range r.nodes {
		if s.Node != nil && r.o.fs != "none" && (r.o.keep || !good) {
			err = errors.Join(err, command("", "cp", "-a", s.Dir, filepath.Join(r.dir, "data-"+s.Name)))
		}
		err = errors.Join(err, s.disk.close())
	}
	if r.net != nil {
		err = errors.Join(err, r.net.close())
	}
	if r.history != nil {
		err = errors.Join(err, r.history.Close())
	}
	if !good || r.o.keep || err != nil {
		return err
	}
	list, err := os.ReadDir(r.dir)
	for _, e := range list {
		if !slices.Contains([]string{"run.svg", "schedule", "faults"}, e.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(r.dir, e.Name())))
		}
	}
	return err
}
