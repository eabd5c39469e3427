package main

import (
	"slices"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
)

// closingOptions turns the options of a seed into those of a closing run. It lasts long enough for a replica to close
// before a deadline. One run in three has written queues.
//
// Clients visit the queues for 150 s, and leave messages with delays and times to live of up to 100 s. Faults come less
// often, and a node may be down for 40 s. Wall clocks are right, and no node announces that it opens a replica. After
// the faults, all replicas must close with the whole log.
func closingOptions(o *options) {
	workOptions(o)
	o.closing = true
	o.written = o.seed%3 == 1
	o.faultTime = 15 * faultTime
	o.raiseAt = 0
	o.lagging = o.seed%10 == 9
}

func laggingOptions(o *options) {
	closingOptions(o)
	o.lagging = true
}

func (c *cluster) playClosing() {
	c.addClosingQueues()
	c.start()
	c.closesIdle = true
	c.check.watchClosed()
	for _, g := range c.groups {
		c.setClosingPolicy(g)
		c.visit(g, 0)
	}
	if c.o.written {
		c.after(acknowledgeEvery, c.acknowledgeLosses)
	}
	c.injectRareFaults()
	c.runUntil(c.o.faultTime, nil)
	c.after(0, c.heal)
	if dead := c.groups[0].deadLetters; c.registry.queue(dead).Spec.Limits.Messages != 0 {
		c.registry.change(dead, func(s *control.QueueSpec) { s.Limits.Messages = 0 })
	}
	c.await("the end of the faults", c.unclosed)
	c.closesIdle = false
	for _, g := range c.groups {
		c.startConsumer(g, "")
	}
	c.conclude()
}

// addClosingQueues creates a queue, its dead-letter queue, which may be full, and a third queue.
func (c *cluster) addClosingQueues() {
	add := func(size int, limit uint64) *group {
		spec := pinned(control.QueueSpec{Limits: control.QueueLimits{Messages: limit}}, c.shuffled()[:size]...)
		if c.o.written {
			spec.Durability = control.Written
		}
		return c.addQueue(spec)
	}
	source := add(3, 0)
	source.deadLetters = add(3, pick(c.loop, []uint64{0, 1}))
	add(pick(c.loop, []int{1, len(c.nodes)}), 0)
}

func (c *cluster) setClosingPolicy(g *group) {
	p := control.DeliveryPolicy{MaxAttempts: 2, AckTimeout: c.drawDuration(4, 800*millisecond)}
	if g.deadLetters != nil {
		p.DeadLetterQueue = c.registry.queue(g.deadLetters).Metadata.Name
	}
	c.registry.change(g, func(s *control.QueueSpec) { s.Delivery = p })
}

// visit lets clients or an operator use a queue now and then, while the faults last. Some pauses end at about the
// time at which its replicas close, and some outlast a deadline. The first pause is longer by least.
func (c *cluster) visit(g *group, least micros) {
	pause := c.between(2*second, pick(c.loop, []micros{5, 5, 5, 20, 20, 100})*second)
	c.after(least+pause, func() {
		if c.calm {
			return
		}
		var quiet micros
		switch k := c.rng.IntN(10); {
		case k < 4 && len(c.sourcesOf(g)) == 0:
			c.startProducer(g, "").leavesAt = c.now + c.between(500*millisecond, 2*second)
			quiet = pick(c.loop, []micros{0, minute})
			if c.o.lagging {
				c.pause()
			}
		case k < 8:
			s := c.startConsumer(g, pick(c.loop, []string{"s", ""}))
			s.leavesAt = c.now + pick(c.loop, []micros{second / 2, second, second, 6 * second})
			s.steady = c.chance(2)
		case k == 8 && c.o.moves:
			c.registry.move(g, c.shuffled()[:c.registry.queue(g).Spec.Replicas]...)
		default:
			c.setClosingPolicy(g)
		}
		c.visit(g, quiet)
	})
}

// drawDeadline gives some messages a delay or a time to live. A long one lets the replicas close before it ends, and
// ends before the faults do.
func (c *cluster) drawDeadline(m *message) {
	d := c.between(1, 3000) * millisecond
	if long := 2*microsOf(dormant.OpensAhead) + c.between(5, 40)*second; c.now+long < c.o.faultTime {
		d = long
	}
	switch c.rng.IntN(8) {
	case 0:
		m.delay = d
	case 1:
		m.ttl = d
	}
}

// injectRareFaults leaves time between the faults, in which replicas close.
func (c *cluster) injectRareFaults() {
	c.after(c.between(second, 8*second), func() {
		if !c.calm {
			pick(c.loop, slices.Concat(faults, slices.Repeat([]func(*cluster){(*cluster).killForLong}, 2)))(c)
			c.injectRareFaults()
		}
	})
}

// killForLong keeps a node down for so long that the others close their replicas without it.
func (c *cluster) killForLong() {
	if n := c.someUp(); n != nil {
		n.killed()
		n.after(n.between(10*second, 40*second), n.bootAgain())
	}
}
