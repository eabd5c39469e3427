package main

import (
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/wire"
)

// leverOptions turns the options of a seed into those of a lever run. That is a work run in which an operator also
// pauses queues, closes consumers, revokes their permissions, and removes and moves messages.
func leverOptions(o *options) {
	workOptions(o)
	o.levers, o.pace = true, 40*millisecond
}

// useLevers acts as that operator while the faults last, and then resumes the queue.
func (c *cluster) useLevers(g *group) {
	if c.calm {
		c.resumeForGood(g)
		return
	}
	c.after(c.between(20*millisecond, 250*millisecond), func() { c.useLevers(g) })
	switch k := c.rng.IntN(11); {
	case k < 2:
		pause := queue.Command{Kind: queue.Pause, Delay: pick(c.loop, []uint64{0, 300, 1000})}
		c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, pause) })
	case k < 4:
		c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, queue.Command{Kind: queue.Resume}) })
	case k < 6:
		c.onLeader(g, c.closeConsumer)
	case k < 7:
		c.onLeader(g, c.removeSome)
	case k < 8:
		c.revokeConsumer(g)
	default:
		if r, to := c.leader(g), pick(c.loop, c.groups); r != nil && to != g {
			c.redrive(g, mover.RedriveRequest{To: uint64(to.id), Selection: c.drawSelection(r)})
		}
	}
}

// resumeForGood resumes a queue whenever it is paused, because a Pause may still be on its way.
func (c *cluster) resumeForGood(g *group) {
	if l := c.check.ledger(g.id); !l.deleted {
		if _, _, paused := l.state.Paused(); paused {
			c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, queue.Command{Kind: queue.Resume}) })
		}
		c.after(300*millisecond, func() { c.resumeForGood(g) })
	}
}

// closeConsumer closes a consumer that holds messages. It spares the leases of a released client, whose late settles
// do not name their poll.
func (c *cluster) closeConsumer(t *task) {
	m := c.check.ledger(t.r.id).model
	list := slices.DeleteFunc(t.r.queue.Subscriptions(), func(u engine.Use) bool {
		return u.Unsettled == 0 || u.Session == 0 && m.withoutTokens[u.Identity]
	})
	if len(list) > 0 {
		u := pick(c.loop, list)
		_, _ = t.Ask(t.ctx, queue.Command{Kind: queue.CloseConsumer, Subscription: u.ID, Session: u.Session})
	}
}

// revokeConsumer takes the permission from a consumer that holds messages.
func (c *cluster) revokeConsumer(g *group) {
	r := c.leader(g)
	if r == nil {
		return
	}
	for _, s := range r.streams {
		if s, ok := s.(*consumerStream); ok && s.attached && s.failure == wire.OK && len(s.engine.OpenDeliveries()) > 0 {
			s.revoke()
			return
		}
	}
}

// drawSelection selects some of a queue's messages, and sometimes an offset that it lacks.
func (c *cluster) drawSelection(r *replica) *queue.Selection {
	x := &queue.Selection{Term: uint64(r.ledTerm), SkipGone: !c.chance(4), SkipHeld: !c.chance(4)}
	present, next, _ := r.queue.Peek(0, 20)
	for _, m := range present {
		if c.chance(3) {
			x.Offsets = append(x.Offsets, m.Offset)
		}
	}
	if c.chance(4) {
		x.Offsets = append(x.Offsets, next+100)
	}
	return x
}

func (c *cluster) removeSome(t *task) {
	x := c.drawSelection(t.r)
	if _, err := t.r.queue.Select(x); err != nil { // the queue makes the decision all the same
		x.Groups = []uint64{0} // Select has not found them all
	}
	_, _ = t.Ask(t.ctx, queue.Command{Kind: queue.Remove, Selection: x})
}
