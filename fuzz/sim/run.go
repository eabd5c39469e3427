package main

import (
	"cmp"
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/raftstore"
)

const (
	faultTime     = 10 * second
	convergeLimit = 60 * second
	linesShown    = 60
)

// runKind is one of the runs that each seed has.
type runKind struct {
	name   string // for the flag --runs
	change func(*options)
	cases  []rule // that its runs must have
}

var runKinds = []runKind{
	{"plain", nil, nil},
	{"work", workOptions, workCases},
	{"written", writtenOptions, writtenCases},
	{"maintenance", maintenanceOptions, maintenanceCases},
	{"keys", keysOptions, keysCases},
	{"exchanges", exchangeOptions, exchangeCases},
	{"cycles", cycleOptions, cycleCases},
	{"fanout", fanOutOptions, fanOutCases},
	{"due", dueOptions, dueCases},
	{"rollback", rollbackOptions, rollbackCases},
	{"growth", growthOptions, growthCases},
	{"history", historyOptions, historyCases},
	{"levers", leverOptions, leverCases},
	{"handover", handOverOptions, handOverCases},
	{"redo", redoOptions, redoCases},
	{"closing", closingOptions, closingCases},
	{"pools", poolOptions, poolCases},
}

// runName returns the name of the kind of a run.
func (o *options) runName() string {
	switch {
	case o.ringSizes != nil:
		return "redo"
	case o.closing:
		return "closing"
	case o.pools:
		return "pools"
	case o.rollbacks:
		return "rollback"
	case o.growsTo > 0:
		return "growth"
	case o.exchanges:
		return "exchanges"
	case o.cycles:
		return "cycles"
	case o.due:
		return "due"
	case o.fanOut:
		return "fanout"
	case o.history:
		return "history"
	case o.levers:
		return "levers"
	case o.handOver:
		return "handover"
	case o.keys:
		return "keys"
	case o.maintenance:
		return "maintenance"
	case o.written:
		return "written"
	case o.work:
		return "work"
	}
	return "plain"
}

// outcome is the result of one run.
type outcome struct {
	seed     uint64
	kind     string
	problems []string
	lines    []string
	hash     uint64
	stats    stats
}

// runSeed runs the cluster of one seed. change, if not nil, adjusts its options.
func runSeed(seed uint64, change func(*options)) (out outcome) {
	seeded(seed, func() {
		o := optionsOf(seed)
		if change != nil {
			change(&o)
		}
		c := newCluster(o)
		defer c.stop()
		c.play()
		out = outcome{
			seed: seed, kind: o.runName(), problems: c.problems, lines: c.lines, hash: c.hash.Sum64(), stats: c.stats,
		}
		out.stats.events, out.stats.packets, out.stats.images = c.count, c.net.packets, c.oracle.opened
	})
	return out
}

func optionsOf(seed uint64) options {
	return options{
		seed: seed, nodes: 3 + 2*int(seed%2), snapshotBytes: 40_000 << (seed % 3),
		transferBytes: []int64{8 << 20, 20 << 10}[seed/2%2], inboxMessages: []int{0, 0, 2}[seed/3%3],
		faultTime: faultTime,
		pace:      60 * millisecond, largePerMille: int(seed%4) * 8, fat: seed%5 == 4, heldEvery: 60, moves: seed%3 != 0,
		raiseAt: []micros{0, 0, 0, 0, 0, 6 * second, 11 * second}[seed%7],
	}
}

// addQueues creates queues with three replicas, and sometimes one with an owner and one with five replicas.
func (c *cluster) addQueues() {
	sizes := []int{3, 3, 3}[c.rng.IntN(3):]
	if c.chance(2) {
		sizes = append(sizes, 1)
	}
	if len(c.nodes) == 5 && c.chance(2) {
		sizes = append(sizes, 5)
	}
	for _, size := range sizes {
		spec := pinned(control.QueueSpec{}, c.shuffled()[:size]...)
		if size == 1 && c.chance(3) {
			spec.Durability = control.Written
		}
		if c.chance(4) {
			spec.Limits = control.QueueLimits{Messages: 8, MessageBytes: 150_000}
		}
		c.addQueue(spec)
	}
}

func (c *cluster) startClients(g *group) {
	for i := range 1 + c.rng.IntN(2) {
		c.startProducer(g, fmt.Sprint("p", i))
	}
	if c.chance(2) {
		c.startProducer(g, "")
	}
	for i := range 1 + c.rng.IntN(2) {
		c.startConsumer(g, pick(c.loop, []string{fmt.Sprint("s", i), fmt.Sprint("s", i), ""}))
	}
	if c.chance(3) {
		c.after(0, c.newPoller(g, 700*millisecond).run)
	}
	if c.o.moves {
		c.after(c.between(0, 2*second), func() { c.operate(g) })
	}
}

// play runs the clients under faults, lets the cluster recover, and checks the result.
func (c *cluster) play() {
	var kinds []func(*cluster)
	switch {
	case c.o.rollbacks:
		newRollbackRun(c).play()
		return
	case c.o.growsTo > 0:
		c.playGrowth()
		return
	case c.o.closing:
		c.playClosing()
		return
	case c.o.maintenance:
		c.addMaintenanceQueues()
		c.start()
		c.startMaintenance()
		c.runUntil(c.now+c.o.faultTime, nil)
		c.conclude()
		return
	case c.o.exchanges:
		c.addExchanges()
		c.start()
		kinds = c.startExchanges()
	case c.o.written:
		c.addWrittenQueues()
		c.start()
		kinds = c.startWritten()
	case c.o.cycles:
		c.addCycleQueues()
		c.start()
		c.startWork()
	case c.o.fanOut:
		c.addFanOutQueues()
		c.start()
		if !c.o.due && c.o.seed%4 != 0 {
			c.subscribe()
		}
		c.startWork()
	case c.o.handOver:
		c.addHandOverQueues()
		c.start()
		c.startHandOver()
	case c.o.work:
		c.addWorkQueues()
		c.start()
		c.startWork()
	default:
		if c.addQueues(); c.o.ringSizes != nil {
			c.addRedoQueues()
		}
		c.start()
		for _, g := range c.groups {
			c.startClients(g)
		}
	}
	if c.o.pools {
		c.startPool()
	}
	if c.o.keys {
		c.startKeys()
	}
	if c.o.history {
		c.startHistory()
	}
	if c.o.ringSizes != nil {
		kinds = append(kinds, redoFaults...)
	}
	share := 2
	// These queues must serve most of the time, or a power cut finds nothing that is not flushed in place.
	if c.o.written || c.o.ringSizes != nil {
		share = 3
	}
	for _, f := range faults {
		if c.chance(share) {
			kinds = append(kinds, f)
		}
	}
	if !c.o.quiet {
		c.after(c.between(0, second), func() { c.injectFaults(kinds) })
	}
	if c.chance(2) {
		c.net.transferCuts = c.rng.IntN(400)
	}
	c.net.stalls = c.rng.IntN(600)
	if c.runUntil(c.now+c.o.faultTime, nil); c.o.written && !c.o.work {
		c.runUntil(c.now+c.o.faultTime/2, nil) // time for a second blackout after the first
	}
	c.conclude()
}

// conclude ends the faults, waits for the cluster to converge and checks its final state. Then it deletes the queues.
func (c *cluster) conclude() {
	began := c.now
	c.after(0, c.heal)
	c.await("the end of the faults", c.unconverged)
	if c.stats.recovery = c.now - began; len(c.problems) > 0 {
		return
	}
	for _, m := range c.check.routed {
		c.check.checkCopies(m)
	}
	for _, g := range c.groups {
		if c.check.history(g.id); c.o.maintenance {
			c.check.ranOnce(g.id)
		}
		for _, row := range c.registry.placement(g) {
			r := c.node(raftstore.NodeID(row.Number)).replicas[g.id]
			c.check.finalState(r)
			c.readAll(g, r)
		}
		c.deleteQueue(g)
	}
	c.unsubscribe()
	if c.pool != nil {
		c.deletePool()
	}
	c.await("the deletion of the queues", func() string {
		for _, n := range c.nodes {
			if len(n.logs) > 0 {
				return fmt.Sprintf("%v still has the logs %v", n, sortedKeys(n.logs))
			}
		}
		if queues := c.registry.state.Queues(); len(queues) > 0 {
			return fmt.Sprintf("the registry still has g%d with %+v", queues[0].Metadata.UID, queues[0].Status)
		}
		return ""
	})
}

// await runs until obstacle returns "", and fails the run if that takes longer than convergeLimit.
func (c *cluster) await(since string, obstacle func() string) {
	for deadline := c.now + convergeLimit; len(c.problems) == 0; {
		c.runUntil(c.now+100*millisecond, nil)
		why := obstacle()
		if why == "" {
			return
		}
		if c.now >= deadline {
			c.fail("Q10 %v s after %s, %s", convergeLimit, since, why)
		}
	}
}

// report returns the transcript of a run, or only its end, and the rules that the run broke.
func (o *outcome) report(all bool) string {
	var b strings.Builder
	lines := o.lines
	if !all && len(lines) > linesShown {
		fmt.Fprintf(&b, "… %d earlier lines\n", len(lines)-linesShown)
		lines = lines[len(lines)-linesShown:]
	}
	for _, l := range lines {
		fmt.Fprintln(&b, l)
	}
	for _, p := range o.problems {
		fmt.Fprintf(&b, "seed %d: %s\n", o.seed, p)
	}
	fmt.Fprintf(&b, "to replay it: go run ./fuzz/sim --seed %d --runs %s --verbose\n", o.seed, cmp.Or(o.kind, "plain"))
	return b.String()
}
