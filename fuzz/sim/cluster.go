package main

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/raftstore"
)

// options describe one run.
type options struct {
	seed          uint64
	nodes         int
	snapshotBytes int64
	transferBytes int64  // of snapshots and fetched bodies that a node sends per tick
	inboxMessages int    // of a group; 0 for the default
	faultTime     micros // how long faults are injected
	pace          micros // between the steps of a producer
	largePerMille int    // share of messages with a large body
	fat           bool   // most messages are long, so that segments roll
	heldEvery     int    // the oracle checks one in so many of a leader's marks; 0 for none
	moves         bool   // an operator moves queues and their leaders
	raiseAt       micros // when the cluster version rises from the lowest that serves; 0 if it starts at the newest
	quiet         bool   // no node or link fails
	latePerMille  int    // share of the packets that are delayed, until a fault changes it
	bug           bugName

	work           bool // the queues have delivery policies, and the clients use them (workrun.go)
	interruptMoves int  // a leader dies after one in so many confirmations of a moved message; 0 for never

	maintenance bool // the only events are planned ones and the deaths of leaders (maintenancerun.go)
	repairs     bool // a maintenance run with a repair, a drain and a rebalance (repairrun.go)
	growsTo     int  // the cluster begins with one node, and grows to so many (growthrun.go); 0 if it does not

	cycles bool // a work run with a cycle of dead-letter queues, and a queue with a lifetime (cyclerun.go)
	fanOut bool // a work run whose dead letters go to several queues (fanoutrun.go)
	due    bool // a fan-out run with a delayed exchange (duerun.go)

	levers bool // a work run whose operator pauses, closes, removes and moves (leverrun.go)

	handOver bool // a work run with an ownerless queue on a hashing exchange (handoverrun.go)

	closing bool // a work run whose queues are used now and then, and close in between (closingrun.go)
	lagging bool // a closing run in which a node pauses whenever a producer comes

	pools bool // the queues are in a pool (poolrun.go)

	rollbacks bool // disks are put back to earlier states (rollbackrun.go)

	keys bool // messages have idempotency keys (keysrun.go)

	history bool // the queues keep history, and have readers (historyrun.go)

	exchanges bool // the clients publish to exchanges (exchangerun.go)

	ringSizes []int64 // each start of a node draws one for its redo file (redorun.go); 0 is none

	written    bool // the queues are replicated, and acknowledge before they flush (writtenrun.go)
	cuts       powerCuts
	flushTicks int // of the background flush; 0 for the default
	proveEvery int // the oracle checks one in so many confirmations; 0 for all
}

// group is one queue.
type group struct {
	id          raftstore.GroupID
	deadLetters *group   // in a work run: the queue that its policies name, or nil
	bound       []*group // in a fan-out run: the other queues that get its dead letters
	// Of a cycle run.
	startsCycle bool // it has the producers, and no ttl
	byExchange  bool // its dead letters go through retryExchange
	temporary   bool // it has a lifetime, and no messages
	// handsOver says that it is the ownerless queue of a hand-over run.
	handsOver bool
	// deduplication is what a keys run asks for. The queue has the defaults, which are higher, until that takes effect.
	deduplication control.Deduplication
}

// cluster is the whole world of one run.
type cluster struct {
	*loop
	o         options
	nodes     []*node
	groups    []*group
	net       *network
	registry  *registry
	check     *checker
	oracle    *oracle
	stats     stats
	producers []*producer
	readers   []*reader
	instances uint64 // of producers, consumers, pollers, and moved and routed messages, so far

	rollbacks  *rollbackRun // nil in other runs
	subscriber *subscriber  // nil unless a fan-out run has an exclusive queue
	wrongClock *node        // the only node whose wall clock is ever wrong; nil if any may be

	// Of a pool run.
	pool   *group
	remade []*group // the queues that are deleted under faults

	// Of an exchange run.
	callers   []*caller
	routes    *routeHistory
	afterCopy func(leader *node) // a fault that waits for the next confirmation of a copy; may be nil

	calm        bool // the faults have ended: producers finish, and consumers accept everything
	closesIdle  bool // nodes close the replicas of unused queues
	keepLeaders bool // reconcilers do not move leadership, so that a scenario can rely on its leader

	afterAnswer         func() // a fault that waits for the next written evidence; may be nil
	idleUntil           micros // producers create no messages before it
	interruptRecoveries int    // a node goes down in one in so many recoveries; 0 for never
}

func newCluster(o options) *cluster {
	c := &cluster{loop: &loop{seed: o.seed, rng: mathrand.New(mathrand.NewPCG(o.seed, 99))}, o: o, stats: newStats()}
	c.net, c.oracle = newNetwork(c), &oracle{cluster: c}
	c.net.late = o.latePerMille
	c.check = &checker{
		cluster: c, ledgers: map[raftstore.GroupID]*ledger{}, copies: map[copyID]*message{},
		bodies: map[queue.Ref]storedBody{},
	}
	for i := range o.nodes {
		c.nodes = append(c.nodes, newNode(c, raftstore.NodeID(i+1)))
	}
	c.registry = newRegistry(c)
	c.registry.raiseVersion()
	return c
}

// seeded runs fn with a seeded crypto/rand.Reader, from which Raft draws its election timeouts.
func seeded(seed uint64, fn func()) {
	was := rand.Reader
	var key [32]byte
	for i := range 8 {
		key[i] = byte(seed >> (8 * i))
	}
	rand.Reader = mathrand.NewChaCha8(key)
	defer func() { rand.Reader = was }()
	fn()
}

// node returns the node with an id. That of a node which has joined is an index of the control log.
func (c *cluster) node(id raftstore.NodeID) *node {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.id == id })]
}

func (c *cluster) anyNode() raftstore.NodeID { return c.nodes[c.rng.IntN(len(c.nodes))].id }

// addQueue creates a queue in the registry.
func (c *cluster) addQueue(spec control.QueueSpec) *group {
	return c.addNamedQueue(fmt.Sprint("q", len(c.groups)), spec)
}

func (c *cluster) addNamedQueue(name string, spec control.QueueSpec) *group {
	if c.o.pools {
		spec = c.pooled(spec)
	}
	g := c.createQueue(name, spec)
	c.groups = append(c.groups, g)
	return g
}

// createQueue creates a record, which is not among the groups of the run.
func (c *cluster) createQueue(name string, spec control.QueueSpec) *group {
	q := c.registry.mutate(control.Mutation{Verb: control.Create, Name: name, Queue: &spec})
	g := &group{id: raftstore.GroupID(q.Metadata.UID)}
	c.check.ledger(g.id).replicas = spec.Replicas
	return g
}

// deleteQueue deletes a queue in the registry.
func (c *cluster) deleteQueue(g *group) {
	c.check.ledger(g.id).deleted = true
	c.check.drainBegins(g)
	if c.registry.queue(g).Spec.Delays { // it ends with its exchange
		c.mutateDelayed(control.Delete, nil)
		return
	}
	c.registry.mutate(control.Mutation{Verb: control.Delete, Name: c.registry.queue(g).Metadata.Name})
}

// start boots the nodes and runs until the reconcilers have made every queue ready.
func (c *cluster) start() {
	if c.o.raiseAt != 0 {
		c.after(c.o.raiseAt, c.registry.raiseVersion)
	}
	for _, n := range c.nodes {
		c.after(0, n.boot)
	}
	c.registry.run()
	c.await("the start", c.unconverged)
}

// stop ends the coroutines of the streams.
func (c *cluster) stop() {
	for _, n := range c.nodes {
		n.abortStreams()
	}
}

// leader returns the replica that serves a queue in the highest term, or nil.
func (c *cluster) leader(g *group) (best *replica) {
	for _, n := range c.nodes {
		if r := n.replicas[g.id]; r != nil && r.leads() && (best == nil || r.ledTerm > best.ledTerm) {
			best = r
		}
	}
	return best
}

// heal ends all faults. From here on the cluster must recover without help.
func (c *cluster) heal() {
	c.note("the faults end")
	c.calm, c.keepLeaders = true, false
	for _, g := range c.groups {
		c.restoreDeadLetterQueue(g)
	}
	c.net.heal()
	c.net.loss, c.net.double, c.net.late, c.net.transferCuts, c.net.corrupt, c.net.stalls = 0, 0, 0, 0, 0, 0
	for _, n := range c.nodes {
		n.disk.SetCapacity(n.diskBytes)
		n.speed, n.flushTakes = 1, quickFlush
		if n.up {
			n.fs.DieBefore(0) // a process that is dead already is noticed at its next step
			n.wake()
		} else {
			n.boot()
		}
	}
}

// openMember opens a queue of the pool on all its nodes, so that it can be compared.
func (c *cluster) openMember(g *group) {
	for _, n := range c.nodes {
		if p := n.poolOf(); p != nil && g != c.pool {
			p.Use(uint64(g.id))
		}
	}
}

// unconverged returns why the cluster is not at rest, or "". At rest every message is answered, and every queue is
// empty, placed as its spec says and equal on all replicas.
func (c *cluster) unconverged() string {
	if i := slices.IndexFunc(c.producers, func(p *producer) bool { return !p.finished() }); i >= 0 {
		return fmt.Sprintf("%v waits for answers to %v", c.producers[i], c.producers[i].open)
	}
	if i := slices.IndexFunc(c.callers, func(p *caller) bool { return !p.finished() }); i >= 0 {
		return fmt.Sprintf("the retries of %v have not completed them", c.callers[i].open)
	}
	groups := c.groups
	if c.pool != nil {
		groups = append([]*group{c.pool}, groups...)
	}
	for _, g := range groups {
		c.openMember(g)
		leader, q := c.leader(g), c.registry.queue(g)
		if leader == nil {
			return fmt.Sprintf("g%d has no leader; its status is %+v", g.id, q.Status)
		}
		if !c.registry.converged(g) {
			return fmt.Sprintf("%v leads with %+v, and the status is %+v", leader, leader.queue.Group().Status().Replication,
				q.Status)
		}
		if n := leader.queue.Counts(); n.Present() > 0 {
			return fmt.Sprintf("%v holds messages: %+v %s", leader, n, leader.queue.MoveTrouble())
		}
		for _, row := range q.Status.Placement {
			r := c.node(raftstore.NodeID(row.Number)).replicas[g.id]
			if r != nil && r.isMember() {
				continue // its pool has caught up
			}
			if r == nil || !r.queue.Ready() || r.marks.Applied != leader.marks.Written {
				return fmt.Sprintf("n%d has not caught up with %v at %+v", row.Number, leader, leader.marks)
			}
		}
	}
	if i := slices.IndexFunc(c.readers, (*reader).behind); i >= 0 {
		return fmt.Sprintf("%v is not at the end", c.readers[i])
	}
	return ""
}
