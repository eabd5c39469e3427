package main

import (
	"weida/broker/queue"
	"weida/broker/wire"
)

// askedDelayMin is the shortest result of askedDelay.
const askedDelayMin = 20 * millisecond

// askedDelay is the duration that a consumer names when it releases a delivery with a delay, or extends it. It depends
// only on the delivery, so the checker knows it without reading it from the log.
func askedDelay(offset, attempt uint64) micros {
	return askedDelayMin + micros((offset*7919+attempt*104_729)%1500)*millisecond
}

// job is what a consumer of a work run does with one delivery.
type job struct {
	extend  bool   // first
	takes   micros // until the settle
	verb    queue.Verb
	delayed bool // a release names its own delay
}

// drawJob lets some messages fail at every attempt, and some consumers hang for longer than any ack timeout.
func (c *cluster) drawJob(e queue.Effect) job {
	j := job{takes: c.between(millisecond, 40*millisecond), verb: queue.Accept}
	if c.calm {
		return j
	}
	j.extend, j.delayed = c.chance(8), c.chance(3)
	if c.chance(12) || j.extend && c.chance(2) {
		j.takes = c.between(200*millisecond, 2*second)
	}
	switch k := c.rng.IntN(100); {
	case k < 15 || e.Offset%8 == 3:
		j.verb = queue.Release
	case k < 25:
		j.verb = queue.Reject
	}
	return j
}

// workOn does a drawn job with a delivery.
func (c *consumer) workOn(e queue.Effect) {
	s, j := c.stream, c.drawJob(e)
	settle := queue.Command{Kind: queue.Settle, Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term, Verb: j.verb}
	asked := uint64(askedDelay(e.Offset, e.Attempt) / millisecond)
	if j.extend {
		extend := settle
		extend.Verb, extend.Delay = queue.Extend, asked
		c.send(extend)
	}
	if j.delayed && j.verb == queue.Release {
		settle.Delay = asked
	}
	c.after(j.takes, func() {
		if c.stream == s {
			c.settles++
			c.send(settle, c.grant(c.limit+1))
		}
	})
}

// Extended implements engine.ExtendingStream. The model checks the new deadline.
func (s *consumerStream) Extended(wire.Settled) {}
