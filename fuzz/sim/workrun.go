package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/wire"
)

// resendingID is the producer id whose program sends its messages again after it has lost the id.
const resendingID = "resending"

// workOptions turns the options of a seed into those of a work run.
//
// That adds these to the plain run:
//
//   - Messages have headers, priorities, delays and times to live. Consumers release with a delay, extend, reject and
//     hang. Pollers lease messages, and settle them with later leaders.
//   - The real mover.Mover takes dead messages to a queue that may be full or without a leader.
//   - An admin changes policies, redrives, purges, and ends subscriptions and producer ids.
//   - In half of the runs, every wall clock is wrong, and steps in both directions by up to a day. In the others, one
//     node's clock steps by 15 minutes to a day, which may end nothing early. Monotonic clocks have different origins
//     and the same rate.
func workOptions(o *options) {
	o.work, o.heldEvery, o.fat, o.pace = true, 0, false, 100*millisecond
	o.interruptMoves = []int{0, 5, 15}[o.seed%3]
	if o.raiseAt != 0 {
		o.raiseAt = 2 * second
	}
}

// busyWorkOptions moves more messages. A weak request shows only in a move whose target answers before its flush.
func busyWorkOptions(o *options) {
	workOptions(o)
	o.pace, o.raiseAt = 25*millisecond, 0
}

// addWorkQueues creates a queue and its dead-letter queue, and mostly a third queue: a second source, the dead-letter
// queue of the dead-letter queue, or a queue without one.
func (c *cluster) addWorkQueues() {
	size := pick(c.loop, []int{1, 3, 3, 3, len(c.nodes)})
	add := func(size int, limit uint64) *group {
		spec := pinned(control.QueueSpec{}, c.shuffled()[:size]...)
		if spec.Limits.Messages = limit; c.o.written {
			spec.Durability = control.Written
		}
		return c.addQueue(spec)
	}
	deadSize := max(size, pick(c.loop, []int{1, 3}))
	source, dead := add(size, pick(c.loop, []uint64{0, 0, 30})), add(deadSize, pick(c.loop, []uint64{0, 3, 6}))
	source.deadLetters = dead
	switch c.rng.IntN(4) {
	case 0:
		add(pick(c.loop, []int{1, size}), 0).deadLetters = dead
	case 1:
		dead.deadLetters = add(deadSize, 0)
	case 2:
		add(pick(c.loop, []int{1, 3}), 0)
	}
	c.skewWalls()
}

// sourcesOf returns the uids of the queues whose dead-letter queue is g.
func (c *cluster) sourcesOf(g *group) (uids []uint64) {
	for _, x := range c.groups {
		if x.deadLetters == g || slices.Contains(x.bound, g) {
			uids = append(uids, uint64(x.id))
		}
	}
	return uids
}

// startWork starts the clients and the admin of every queue. A dead-letter queue has no producer, and gets its consumer
// late, so that it fills up and has messages to redrive.
func (c *cluster) startWork() {
	c.after(0, c.stepWalls)
	for _, g := range c.groups {
		if g.temporary {
			c.useTemporary(g)
			continue
		} else if c.o.cycles || g.bound != nil {
			c.holdMoves(g)
		}
		if c.chance(4) && !c.o.due { // messages from before the policy
			c.after(c.between(0, 2*second), func() { c.changePolicy(g) })
		} else {
			c.changePolicy(g)
		}
		c.after(c.between(0, second), func() { c.administer(g) })
		if c.o.levers {
			c.after(0, func() { c.useLevers(g) })
		}
		if len(c.sourcesOf(g)) > 0 && !g.startsCycle {
			late := c.between(3*second, faultTime+3*second)
			if c.limitsDeadLetters() { // a full queue would hold up the moves that leave out a message
				late /= 4
				c.after(second/2, func() { c.limitMessageBytes(g, smallMessageBytes) })
			}
			c.after(late, func() { c.startConsumer(g, "") })
			continue
		}
		c.startProducer(g, resendingID)
		if c.chance(2) {
			c.startProducer(g, pick(c.loop, []string{"p", ""}))
		}
		for i := range 1 + c.rng.IntN(2) {
			c.startConsumer(g, pick(c.loop, []string{fmt.Sprint("s", i), ""}))
		}
		if !c.chance(3) {
			c.after(0, c.newPoller(g, pick(c.loop, []micros{0, 150 * millisecond, 700 * millisecond, 2 * second})).run)
		}
	}
}

// drawDuration returns a duration up to most, or sometimes 0. It is not a whole number of milliseconds.
func (l *loop) drawDuration(zeroOneIn int, most micros) control.Duration {
	if l.chance(zeroOneIn) {
		return 0
	}
	return control.Duration(l.between(most/10, most).duration())
}

// changePolicy gives a queue a new policy.
func (c *cluster) changePolicy(g *group) {
	if c.o.due && g.bound != nil {
		c.bindForDue(g)
		return
	}
	p := control.DeliveryPolicy{
		MaxAttempts: pick(c.loop, []uint64{0, 1, 2, 3, 3, 5}), AckTimeout: c.drawDuration(4, 800*millisecond),
		TTL: c.drawDuration(2, 5*second), SingleActiveConsumer: c.chance(4),
	}
	p.Backoff.Initial = c.drawDuration(4, 300*millisecond)
	p.Backoff.Max = p.Backoff.Initial * pick(c.loop, []control.Duration{1, 3, 8})
	if p.Backoff.Initial != 0 && c.o.seed%3 == 1 {
		p.FailedRetryDelay = p.Backoff.Initial
		p.MaxRetryDelay = p.Backoff.Max
		p.Backoff = control.Backoff{}
	}
	if g.deadLetters != nil && (c.calm || !c.chance(12)) {
		p.DeadLetterQueue = c.registry.queue(g.deadLetters).Metadata.Name
	}
	if c.o.cycles {
		c.closeCycle(g, &p)
	} else if g.bound != nil {
		c.fanOut(g, &p)
	} else if c.hasGroups() {
		if !p.SingleActiveConsumer && len(c.sourcesOf(g)) == 0 {
			p.GroupConcurrency = pick(c.loop, []uint64{1, 1, 2})
			if c.o.bug == "wideGroup" { // it changes only this concurrency
				p.GroupConcurrency = 2
			}
		}
	} else if p.MaxAttempts == 2 || p.MaxAttempts == 3 && c.o.seed%4 == 0 {
		p.MaxLength = 3
		if c.o.seed%8 == 2 { // odd seeds have groups
			p.MaxLength, p.MaxLengthZero = 0, true
		}
	} else if p.MaxAttempts == 1 && len(c.sourcesOf(g)) == 0 {
		p.MaxLength, p.RejectPublish = 1, true
	} else if p.MaxAttempts == 5 && len(c.sourcesOf(g)) == 0 {
		p.TTL, p.TTLZero = 0, true
	}
	c.registry.change(g, func(s *control.QueueSpec) { s.Delivery = p })
}

// smallMessageBytes is a limit that about half of the messages exceed.
const smallMessageBytes = 330

// limitsDeadLetters reports whether the dead-letter queues of this run refuse large messages at times.
func (c *cluster) limitsDeadLetters() bool { return c.o.seed%3 == 0 || c.o.seed%8 == 0 }

func (c *cluster) limitMessageBytes(g *group, most uint64) {
	c.registry.change(g, func(s *control.QueueSpec) { s.Limits.MessageBytes = most })
}

// restoreDeadLetterQueue names a queue's dead-letter queue again, and lets it take any size, because dead messages may
// be waiting for that.
func (c *cluster) restoreDeadLetterQueue(g *group) {
	if len(c.sourcesOf(g)) > 0 && c.registry.queue(g).Spec.Limits.MessageBytes != 0 {
		c.limitMessageBytes(g, 0)
	}
	if g.deadLetters != nil && c.registry.queue(g).Spec.Delivery.DeadLetterQueue == "" {
		c.changePolicy(g)
	}
}

// administer acts as an admin who keeps changing a queue while the faults last.
func (c *cluster) administer(g *group) {
	if c.calm {
		return
	}
	c.after(c.between(200*millisecond, 1500*millisecond), func() { c.administer(g) })
	switch k := c.rng.IntN(20); {
	case k < 3:
		c.changePolicy(g)
	case k < 5 && c.o.moves:
		c.registry.move(g, c.shuffled()[:c.registry.queue(g).Spec.Replicas]...)
	case k < 6:
		c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, queue.Command{Kind: queue.Purge, Session: t.term.NewSession()}) })
	case k < 9:
		c.onLeader(g, func(t *task) { c.endOne(t, t.r.queue.Subscriptions(), t.term.EndSubscription) })
	case k < 13 && c.limitsDeadLetters() && len(c.sourcesOf(g)) > 0 && !g.startsCycle:
		c.limitMessageBytes(g, pick(c.loop, []uint64{0, smallMessageBytes}))
	case len(c.sourcesOf(g)) > 0:
		c.redrive(g, mover.RedriveRequest{Allowed: c.sourcesOf(g), Count: uint64(c.rng.IntN(4))})
	case k < 11:
		c.onLeader(g, func(t *task) { c.endOne(t, t.r.queue.Producers(t.term), t.retire) })
	case k < 15:
		c.onLeader(g, func(t *task) { c.endOne(t, t.r.queue.Producers(t.term), t.term.EndProducer) })
	}
}

// onLeader runs work on the leader of a queue, if there is one.
func (c *cluster) onLeader(g *group, work func(*task)) {
	if r := c.leader(g); r != nil {
		r.startTask(work)
	}
}

// endFunc is engine.LeaderTerm.EndSubscription or EndProducer.
type endFunc func(context.Context, engine.Use, engine.Ending, engine.AskFunc) (bool, *wire.Error)

// retire is an endFunc with which a producer id's owner retires it.
func (t *task) retire(ctx context.Context, u engine.Use, _ engine.Ending, ask engine.AskFunc) (bool, *wire.Error) {
	if err := engine.CheckEndProducer(u.ID); err != nil {
		return false, err
	}
	e, err := ask(ctx, t.r.queue.Retire(t.term, u.ID, u.Identity))
	return e.Slot != 0, err
}

// endOne ends a subscription or a producer id of the list. The model and Q6 check the result.
func (c *cluster) endOne(t *task, list []engine.Use, end endFunc) {
	if len(list) == 0 {
		return
	}
	u, how := pick(c.loop, list), engine.Ending{IfIdle: c.chance(4), Idle: (200 * millisecond).duration()}
	if !t.until(func() bool { return !t.r.registering[u.ID] }) { // EndProducer and Register would block each other
		return
	}
	t.r.registering[u.ID] = true
	defer delete(t.r.registering, u.ID)
	ended, err := end(t.ctx, u, how, t.Ask)
	c.note("%v: an admin ends %q, %+v: %v, %v", t.r, u.ID, how, ended, err)
}

// redrive asks the mover of a queue's leader for a redrive.
func (c *cluster) redrive(g *group, request mover.RedriveRequest) {
	if r := c.leader(g); r != nil {
		if r.startMover(); r.mover != nil {
			r.mover.redrives = append(r.mover.redrives, request)
			r.n.wake()
		}
	}
}

// drawOptions gives some messages headers, a group, a priority, a delay, a time to live or a compressible body.
func (l *loop) drawOptions(m *message) {
	m.makeCompressible()
	if l.chance(2) {
		m.headers = wire.Headers{{Key: "name", Value: m.String()}, {Key: "empty"}}
		m.headers = m.headers.With(wire.HeaderGroup, [...]string{"a", "a", "b"}[m.seq%3])
	}
	if l.chance(30) { // these can make a medium body of an inline payload
		m.headers = append(m.headers, wire.Header{Key: "long", Value: strings.Repeat("\x00\xff", 3000)})
		m.body = append(m.body, make([]byte, max(wire.InlineMax-l.rng.IntN(9000)-len(m.body), 0))...)
	}
	m.prioritize()
	if l.chance(4) {
		m.delay = l.between(1, 3000) * millisecond
		m.schedule()
	}
	if l.chance(6) {
		m.ttl = l.between(1, 2000) * millisecond
	}
}

// resend continues a producer that has lost its id, as its program does after a restart: it takes the id again, and
// repeats its last confirmed message and those without an answer.
func (p *producer) resend() {
	p.disconnect(false)
	p.instances++
	p.instance, p.claimed, p.resent = p.instances, false, true
	if m := p.last; m != nil && !slices.Contains(p.open, m) {
		p.open = append(p.open, m)
		slices.SortFunc(p.open, func(a, b *message) int { return cmp.Compare(a.seq, b.seq) })
	}
}
