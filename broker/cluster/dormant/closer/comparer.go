package closer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file makes the calls that comparesummaries.go serves.

const (
	// compareEvery is the time between two looks for summaries to compare.
	compareEvery = 500 * time.Millisecond
	// compareTimeout limits one call, which may close compareMax replicas.
	compareTimeout = 30 * time.Second
	compareMax     = 5000
	// closeTries is how often a leader asks a follower to close, before it opens again itself.
	closeTries = 10
	// A node notes every awakeEvery that it runs. A gap of pauseMin is a pause of its process.
	awakeEvery = 250 * time.Millisecond
	pauseMin   = time.Second
)

// contact is a time in which a node has missed no announcement of another: their link was up, and it has not paused.
type contact struct {
	epoch  uint64 // of the link
	pauses uint64 // of this node, before that time
}

// comparedNodes records with which nodes all summaries have been compared.
type comparedNodes struct {
	mu      sync.Mutex
	during  map[uint64]contact  // guarded by mu; when that was for each such node; nil before CompareSummaries
	opened  map[uint64][]uint64 // guarded by mu; for each node with a comparer, the uids that it has yet to take
	reached map[uint64][]uint64 // guarded by mu; for each such node, what learnLinks has found
	awake   time.Time           // guarded by mu; when this node was last known to run
	pauses  uint64              // guarded by mu
}

// countPauses notes that the node runs, and returns how often it has paused. The first caller after a pause finds it,
// so a request that has waited for the node need not come after a timer.
func (c *comparedNodes) countPauses() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.awake) >= pauseMin {
		c.pauses++
	}
	c.awake = now
	return c.pauses
}

// stayAwake keeps an idle node from counting as paused, until ctx ends.
func (c *comparedNodes) stayAwake(ctx context.Context) {
	for wait.Tick(ctx, awakeEvery) {
		c.countPauses()
	}
}

// contactNow returns the present contact over a link with an epoch.
func (c *comparedNodes) contactNow(epoch uint64) contact { return contact{epoch, c.countPauses()} }

// record notes the end of a comparison that has begun during a contact.
func (c *comparedNodes) record(node uint64, during contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.during[node] = during
}

// holds reports whether the last comparison with a node is from the present contact.
func (c *comparedNodes) holds(node, epoch uint64) bool {
	now := c.contactNow(epoch)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.during[node] == now
}

// ReplicaOpened implements cluster.Config.Opened.
func (c *Closer) ReplicaOpened(uid uint64) {
	c.compared.mu.Lock()
	defer c.compared.mu.Unlock()
	for node, uids := range c.compared.opened {
		c.compared.opened[node] = append(uids, uid)
	}
}

// takeOpened returns the uids of the replicas that have opened since the last call for a node.
func (c *comparedNodes) takeOpened(node uint64) []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	uids := c.opened[node]
	c.opened[node] = nil
	return uids
}

func (c *comparedNodes) forget(node uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.during, node)
	delete(c.opened, node)
	delete(c.reached, node)
}

func (c *comparedNodes) begun() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.during != nil
}

// vouches reports whether this node reaches another, and has compared its summaries with it since their link came up.
// A pause of this node also requires a new comparison, because the others may have gone on meanwhile.
func (c *Closer) vouches(node uint64) bool {
	epoch, up := c.o.Host.Epoch(raftstore.NodeID(node))
	return up && c.compared.holds(node, epoch)
}

// CompareSummaries runs until ctx ends. Call it after the queues are opened.
func (c *Closer) CompareSummaries(ctx context.Context) {
	members := c.members.Others()
	c.compared.mu.Lock()
	c.compared.during = make(map[uint64]contact)
	c.compared.opened = make(map[uint64][]uint64)
	c.compared.reached = make(map[uint64][]uint64)
	for _, node := range members {
		c.compared.opened[node.Number()] = nil
	}
	c.compared.mu.Unlock()
	var comparers sync.WaitGroup
	defer comparers.Wait()
	if c.cluster.Peers != nil {
		comparers.Go(func() { c.compared.stayAwake(ctx) })
	}
	started := make(map[uint64]bool)
	for running := c.cluster.Peers != nil; running; running = wait.Tick(ctx, 10*compareEvery) {
		for _, n := range c.members.Others() {
			if !started[n.Number()] {
				started[n.Number()] = true
				comparers.Go(func() { (&comparer{closer: c, node: n.Number()}).run(ctx) })
			}
		}
	}
}

// comparer compares this node's summaries with one other node.
type comparer struct {
	closer  *Closer
	node    uint64
	contact contact
	cursor  dormant.Cursor           // in this node's dormant replicas
	pending map[*dormant.Summary]int // how often each was compared without a result
	opened  []uint64                 // the uids of the replicas that have yet to be announced
}

// run ends when the node is no longer a member.
func (c *comparer) run(ctx context.Context) {
	defer c.closer.compared.forget(c.node)
	for member := true; member; {
		c.opened = append(c.opened, c.closer.compared.takeOpened(c.node)...)
		if epoch, up := c.closer.o.Host.Epoch(raftstore.NodeID(c.node)); up {
			c.collect(c.closer.compared.contactNow(epoch))
			c.announce(ctx)
			c.compare(ctx)
			c.learnLinks(ctx)
		} else {
			c.opened = nil // the node compares all when the link is back
			c.closer.registry.Read(func(s *control.State) { _, member = s.NodeOf(c.node) })
		}
		member = member && wait.Tick(ctx, compareEvery)
	}
}

// learnLinks asks the node which others it reaches, while this one lacks a link.
func (c *comparer) learnLinks(ctx context.Context) {
	var reached []uint64
	if c.closer.cluster.DormantSet.Len() > 0 && len(c.closer.members.Reached()) < len(c.closer.members.All()) {
		if reply := c.ask(ctx, dormantEnds{Node: c.closer.members.Number()}); reply != nil {
			reached = reply.Reached
		}
	}
	c.closer.compared.mu.Lock()
	defer c.closer.compared.mu.Unlock()
	c.closer.compared.reached[c.node] = reached
}

// collect adds the replicas that have become dormant, or all if the contact is a new one.
func (c *comparer) collect(now contact) {
	if now != c.contact {
		c.contact = now
		c.cursor = 0
		c.pending = nil
	}
	changes := c.closer.cluster.DormantSet.Since(c.cursor)
	c.cursor = changes.Next
	if len(c.pending) == 0 || changes.Reset {
		c.pending = make(map[*dormant.Summary]int) // an empty map keeps its memory
	}
	for _, change := range changes.List {
		if change.Dormant && change.Summary.HasMember(c.node) {
			c.pending[change.Summary] = 0
		} else {
			delete(c.pending, change.Summary)
		}
	}
}

// announce tells the node of the replicas that have opened, as soon as they know another leader.
func (c *comparer) announce(ctx context.Context) {
	request, count := dormantEnds{Node: c.closer.members.Number()}, min(len(c.opened), 2*compareMax)
	var leaderless []uint64
	for _, uid := range c.opened[:count] {
		q := c.closer.cluster.Queue(uid)
		if q == nil || !q.Replicated() {
			continue
		}
		switch uint64(q.Leadership().Leader.Node) {
		case 0:
			leaderless = append(leaderless, uid)
		case c.node, c.closer.members.Number(): // Raft has reached the node, or will
		default:
			request.Open = append(request.Open, openEnd(new(q.Group().Status())))
		}
	}
	if len(request.Open) == 0 || c.ask(ctx, request) != nil {
		c.opened = slices.Concat(c.opened[count:], leaderless)
	}
}

// ask returns nil unless the node has compared the request.
func (c *comparer) ask(ctx context.Context, request dormantEnds) *comparison {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	if reply, err := compareEnds.On(ctx, c.closer.members, c.node, request); err == nil && !reply.Starting {
		return &reply
	}
	return nil
}

// compare leaves the summaries pending for which the node has given no final answer.
func (c *comparer) compare(ctx context.Context) {
	for batch := range slices.Chunk(slices.Collect(maps.Keys(c.pending)), compareMax) {
		request := dormantEnds{Node: c.closer.members.Number()}
		for _, s := range batch {
			request.Ends = append(request.Ends, endOf(s))
		}
		reply := c.ask(ctx, request)
		if reply == nil {
			return
		}
		c.settle(batch, reply)
	}
	c.closer.compared.record(c.node, c.contact)
}

func (c *comparer) settle(batch []*dormant.Summary, reply *comparison) {
	slices.Sort(reply.Outdated)
	slices.Sort(reply.Unclosed)
	for _, s := range batch {
		_, outdated := slices.BinarySearch(reply.Outdated, s.Group.ID)
		_, unclosed := slices.BinarySearch(reply.Unclosed, s.Group.ID)
		switch {
		case outdated:
			c.closer.cluster.Closed.Withdraw(s)
		case unclosed && c.pending[s] < closeTries:
			c.pending[s]++
			continue
		case unclosed:
			c.closer.backoffs.failed(s.Group.ID)
			c.closer.cluster.Closed.OpenLater(s)
		case s.Misses(c.node):
			c.closer.cluster.Closed.OpenLater(s)
		}
		delete(c.pending, s)
	}
}
