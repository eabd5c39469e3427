package main

import (
	"slices"

	"weida/broker/queue"
)

// askedDelayMin is the shortest result of askedDelay.
const askedDelayMin = 20 * millisecond

// askedDelay is the duration that a consumer names when it releases a delivery with a delay, or extends it. It depends
// only on the delivery, so the checker knows it without reading it from the log.
func askedDelay(offset, attempt uint64) micros {
	return askedDelayMin + micros((offset*7919+attempt*104_729)%1500)*millisecond
}

// job is what a handler does with one delivery.
type job struct {
	extension micros // it first extends the delivery by this much, unless that is 0
	keepsOpen bool   // it extends the delivery after each third of the ack timeout, as client.WorkWith does
	takes     micros // until the settle
	crashes   bool   // instead of the settle
	verb      queue.Verb
	delay     micros // of a release; 0 for the backoff
}

// drawJob draws a job. In a work run some messages fail at every attempt, and some handlers hang for longer than any
// ack timeout. In a maintenance run every job succeeds.
func (c *cluster) drawJob(a *assignment) job {
	j := job{takes: c.between(millisecond, 40*millisecond), verb: queue.Accept, keepsOpen: c.o.maintenance}
	switch k := c.rng.IntN(100); {
	case c.calm:
		return j
	case c.o.maintenance:
		if k < 25 {
			j.takes = c.between(millisecond, pick(c.loop, []micros{second, second, second, 4 * second, 15 * second}))
		}
		return j
	case k < 10 || c.o.work && (k < 15 || a.Offset%8 == 3):
		j.verb = queue.Release
	case k < 15 || c.o.work && k < 25:
		j.verb = queue.Reject
	case k >= 98:
		j.crashes = true
	}
	if !c.o.work {
		return j
	}
	if c.chance(8) {
		j.extension = askedDelay(a.Offset, a.Attempt)
	}
	if j.verb == queue.Release && c.chance(3) {
		j.delay = askedDelay(a.Offset, a.Attempt)
	}
	if c.chance(12) || j.extension != 0 && c.chance(2) {
		j.takes = c.between(200*millisecond, 2*second)
	}
	return j
}

// ackTimeout returns the ack timeout in the spec of a queue.
func (c *cluster) ackTimeout(g *group) micros {
	return microsOf(c.registry.queue(g).Spec.Delivery.AckTimeout)
}

// runJob makes the extensions of a job, and calls finish at its end. timeout is the ack timeout of its delivery, or 0.
func (c *cluster) runJob(j job, timeout micros, extend func(by micros, answered func()), finish func()) {
	end := c.now + j.takes
	var keepOpen func()
	keepOpen = func() {
		if c.now+timeout/3 < end {
			c.after(timeout/3, func() { extend(timeout, keepOpen) })
		}
	}
	if j.extension != 0 {
		extend(j.extension, nil)
	} else if j.keepsOpen && timeout != 0 {
		keepOpen()
	}
	c.after(j.takes, finish)
}

// workOn does a drawn job with a delivery.
func (c *consumer) workOn(a *assignment) {
	j := c.drawJob(a)
	lost := func() bool { return !slices.Contains(c.running, a) }
	c.runJob(j, c.ackTimeout(c.g), func(by micros, answered func()) {
		if !lost() {
			c.settle(a, queue.Extend, by, answered)
		}
	}, func() {
		switch {
		case lost():
		case j.crashes:
			c.note("%v crashes", c)
			c.restart(streamReset)
		default:
			c.running = slices.DeleteFunc(c.running, func(b *assignment) bool { return a == b })
			c.held = slices.DeleteFunc(c.held, a.same)
			c.settle(a, j.verb, j.delay, nil)
			if c.advance(); c.opened && !c.released && !c.calm && c.chance(20) { // the answer is lost
				c.interrupt()
			}
		}
	})
}
