package main

import (
	"cmp"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/raftstore"
)

// fanOutOptions turns the options of a seed into those of a fan-out run.
//
// That is a work run whose dead letters go through an exchange to three queues, which may be full or written. In a
// third of the seeds, the cluster version rises during the run. In most, an exclusive queue is bound too. It must get
// every dead letter, or end.
func fanOutOptions(o *options) {
	workOptions(o)
	o.fanOut = true
	if o.seed%3 == 1 {
		o.raiseAt = 4 * second
	}
}

// quietFanOutOptions lets an exclusive queue last, which otherwise soon ends with its node.
func quietFanOutOptions(o *options) {
	fanOutOptions(o)
	o.quiet = true
}

// addFanOutQueues creates a queue and the targets of its dead letters. One has as many replicas, and another may have
// fewer. Both are always bound. The binding of the third comes and goes.
func (c *cluster) addFanOutQueues() {
	size := pick(c.loop, []int{1, 3, 3, len(c.nodes)})
	add := func(size int, limit uint64) *group {
		spec := pinned(control.QueueSpec{Limits: control.QueueLimits{Messages: limit}}, c.shuffled()[:size]...)
		if size == 1 && len(c.groups) > 0 && c.chance(2) {
			spec.Durability = control.Written
		}
		return c.addQueue(spec)
	}
	var source *group
	if c.o.due {
		source = c.addDelayQueue()
	} else {
		source = add(size, pick(c.loop, []uint64{0, 30}))
	}
	for _, i := range c.rng.Perm(2) {
		source.bound = append(source.bound, add([]int{size, pick(c.loop, []int{1, 3})}[i], pick(c.loop, []uint64{0, 0, 6})))
	}
	source.deadLetters = add(pick(c.loop, []int{1, 3}), pick(c.loop, []uint64{0, 3}))
}

// fanOut adapts a drawn policy to the source of a fan-out run.
func (c *cluster) fanOut(g *group, p *control.DeliveryPolicy) {
	if p.DeadLetterQueue == "" {
		return
	}
	for _, target := range g.bound {
		c.bindForDeadLetters(c.registry.queue(target).Metadata.Name, false)
	}
	c.bindForDeadLetters(p.DeadLetterQueue, c.chance(2))
	p.DeadLetterQueue, p.DeadLetterExchange, p.DeadLetterRoutingKey = "", retryExchange, retryKey
	// Only the first policy has no route, because a message that has some of its copies would then need no others.
	first := c.registry.queue(g).Metadata.Generation == 1
	if first && !c.calm && c.o.seed%3 == 2 {
		p.MaxLength, p.DeadLetterRoutingKey = 1, unboundKey
	}
}

// unboundKey is a routing key that no binding matches.
const unboundKey = "unbound"

// droppedAsUnroutable checks a dead letter that leaves its queue without a move.
func (m *model) droppedAsUnroutable(t *tracked) {
	if t.dead != queue.DeadMaxLength || t.move != nil || !m.hadUnboundKey {
		m.k.fail("W12 g%d: %v is dropped as unroutable, and is dead as %v", m.g, t.m, t.dead)
	}
	m.counts.Dropped++
	m.count(droppedUnroutable)
}

// boundTo returns the queues that must each get every dead letter of a queue. It is empty outside a fan-out run.
func (c *cluster) boundTo(source raftstore.GroupID) []*group {
	if i := slices.IndexFunc(c.groups, func(g *group) bool { return g.id == source }); i >= 0 {
		return c.groups[i].bound
	}
	return nil
}

// moveKept follows an EndMove whose messages stay. Their target must have stored them.
func (m *model) moveKept(c *appliedCommand, e queue.Effect) {
	if !m.stamps[c.Seq].Keep {
		return
	}
	moving := slices.DeleteFunc(m.all(), func(t *tracked) bool { return t.move == nil })
	slices.SortFunc(moving, func(a, b *tracked) int { return cmp.Compare(a.move.seq, b.move.seq) })
	for _, t := range moving[:e.Count] {
		if !m.k.hasCopy(t.move.target, t) && !m.k.mayMiss(t.move.target) {
			m.k.fail("W5 g%d records a copy of %v, which g%d has not stored", m.g, t.m, t.move.target)
		}
		t.move = nil
		m.count(copyRecorded)
	}
}

// hasCopy reports whether a queue has stored a copy of another queue's message.
func (k *checker) hasCopy(g raftstore.GroupID, t *tracked) bool {
	return k.ledger(g).model.copies[t.stored] || k.ledger(g).lostCopies[t.stored]
}

// reachedAll checks a dead letter that leaves its queue. W6 has checked that no target has it twice.
func (m *model) reachedAll(t *tracked) {
	m.reachedSubscriber(t)
	for _, target := range m.k.boundTo(m.g) {
		if !m.k.hasCopy(target.id, t) {
			m.k.fail("W10 g%d: %v leaves, and g%d has no copy", m.g, t.m, target.id)
		}
		m.count(severalTargets)
	}
}
