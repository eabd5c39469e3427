package main

import (
	"cmp"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
)

// The exchange through which the fan-out runs and some cycle runs lead dead letters, and their routing key.
const (
	retryExchange = "retry"
	retryKey      = "again"
)

// cycleOptions turns the options of a seed into those of a cycle run.
//
// That is a work run whose two queues are each other's dead-letter queue. In half of the seeds they use an exchange
// whose binding comes and goes. Both may be full, and a backup holds their moves at times. The deletion that follows
// the end of a lifetime is not simulated.
func cycleOptions(o *options) {
	workOptions(o)
	o.cycles = true
}

// addCycleQueues creates two queues that are each other's dead-letter queue, and a queue with a lifetime.
func (c *cluster) addCycleQueues() {
	size := pick(c.loop, []int{1, 3, 3, len(c.nodes)})
	add := func(limit uint64) *group {
		return c.addQueue(pinned(control.QueueSpec{Limits: control.QueueLimits{Messages: limit}}, c.shuffled()[:size]...))
	}
	limits := pick(c.loop, [][2]uint64{{0, 0}, {0, 6}, {5, 3}})
	work, wait := add(limits[0]), add(limits[1])
	work.deadLetters, wait.deadLetters = wait, work
	work.startsCycle, wait.byExchange = true, c.chance(2)
	add(0).temporary = true
	c.skewWalls()
}

// closeCycle adapts a drawn policy to a cycle run.
func (c *cluster) closeCycle(g *group, p *control.DeliveryPolicy) {
	if g.startsCycle {
		p.TTL, p.MaxAttempts = 0, pick(c.loop, []uint64{1, 1, 2})
		return
	}
	p.TTL = c.drawDuration(10, 800*millisecond)
	if !g.byExchange || p.DeadLetterQueue == "" {
		return
	}
	c.bindForDeadLetters(p.DeadLetterQueue, !c.calm && c.chance(5))
	p.DeadLetterQueue, p.DeadLetterExchange, p.DeadLetterRoutingKey = "", retryExchange, retryKey
}

// bindForDeadLetters binds a queue to retryExchange, or removes that binding.
func (c *cluster) bindForDeadLetters(name string, remove bool) {
	c.registry.commit(control.Command{Mutation: &control.Mutation{
		Verb: control.Apply, Kind: control.KindExchange, Name: retryExchange, Exchange: new(control.ExchangeSpec),
		At: c.unixMilli(),
	}})
	c.bind(name, remove)
}

func (c *cluster) bind(name string, remove bool) {
	c.registry.commit(control.Command{Bind: &control.Bind{
		Exchange: retryExchange, Remove: remove, Bindings: []control.Binding{{Queue: name, Key: retryKey}},
	}})
}

// holdMoves acts as a backup that holds the moves of a queue, and is sometimes killed.
func (c *cluster) holdMoves(g *group) {
	if c.calm {
		return
	}
	c.after(c.between(500*millisecond, 3*second), func() { c.holdMoves(g) })
	hold := queue.Command{Kind: queue.HoldMoves, Token: uint64(1 + c.rng.IntN(2)), Delay: uint64(c.rng.IntN(3) * 400)}
	c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, hold) })
}

// useTemporary uses a queue with a lifetime now and then. It proposes the queue's end at any time, so the log alone
// must decide. A new lifetime opens a queue that has ended.
func (c *cluster) useTemporary(g *group) {
	if c.calm {
		return
	}
	c.after(c.between(50*millisecond, 400*millisecond), func() { c.useTemporary(g) })
	k, ended := c.rng.IntN(12), c.check.ledger(g.id).state.Ended()
	if ended && k < 6 || c.registry.queue(g).Spec.Lifetime.Expires == 0 {
		l := control.Lifetime{Expires: control.Duration(c.between(200*millisecond, second).duration()), AutoDelete: k%2 == 0}
		c.registry.change(g, func(s *control.QueueSpec) { s.Lifetime = l })
		return
	}
	c.onLeader(g, func(t *task) {
		switch k {
		case 6:
			_, _ = t.Ask(t.ctx, queue.Command{Kind: queue.Keep, Declares: true})
		case 7:
			use := queue.Command{Kind: queue.Attach, Subscription: "s", Session: t.term.NewSession()}
			_, _ = t.Ask(t.ctx, use)
			t.within(c.between(0, second), func() bool { return false })
			use.Kind = queue.Detach
			_, _ = t.Ask(t.ctx, use)
		case 9:
			_, _ = t.Ask(t.ctx, queue.Command{Kind: queue.EndUnused, IfEmpty: true, IfUnused: true})
		default:
			_, _ = t.Ask(t.ctx, queue.Command{Kind: queue.EndUnused, AtOnce: k == 8})
		}
	})
}

// usage is what the model knows of a queue's lifetime.
type usage struct {
	last     micros // when the queue was last known to be in use, or got its lifetime
	ended    bool
	consumed bool // a consumer has been attached
	declared bool // a Keep with Declares has followed the last consumer
}

// followUse checks that a queue ends only after it has been unused for its lifetime, and then takes no consumer. The
// model has yet to apply the command. The expiry of these runs always comes before an auto-delete.
func (m *model) followUse(c *appliedCommand, effects []queue.Effect) (refused bool) {
	u, ended := &m.usage, m.l.state.Ended()
	attached := false
	for _, h := range m.holders {
		attached = attached || h.session != 0
	}
	isUse := c.Kind == queue.Keep || c.Kind == queue.Attach || c.Kind == queue.Lease
	refused = isUse && len(effects) > 0 && effects[0].Reason == queue.Closed
	expires := span{u.last, micros(m.l.state.Policy().Expires) * millisecond, lifetimeEnded}
	switch {
	case isUse && refused != u.ended:
		m.k.fail("T1 g%d: a use is refused: %v, and the queue has ended: %v", m.g, refused, u.ended)
	case refused:
		m.count(lateUseRefused)
	case ended && !u.ended && c.IfEmpty && !attached && m.l.state.Counts().Present() == 0:
		m.count(lifetimeEnded)
	case ended && !u.ended && c.AtOnce && !attached && u.consumed && !u.declared:
		m.count(lifetimeEnded)
	case ended && !u.ended && (attached || expires.length == 0 || earlyUnassumed(expires, m.now+millisecond) > 0):
		m.k.fail("T1 g%d ends at %v, with a consumer: %v; its lifetime is %+v", m.g, m.now, attached, expires)
	case ended && !u.ended:
		m.count(lifetimeEnded)
	case c.Kind == queue.EndUnused && attached:
		m.count(consumerKeeps)
	case isUse || c.Kind == queue.SetPolicy || attached && c.Kind != queue.Tick:
		u.last = c.proposed
	}
	u.ended = ended
	u.declared = u.declared && c.Kind != queue.Attach && c.Kind != queue.SetPolicy || c.Declares && !attached && !refused
	u.consumed = u.consumed || c.Kind == queue.Attach && !refused
	return refused
}

// countedHeaders returns the headers of a moved message without those of a dead letter. It takes the count of deaths
// from the mover's headers, after it has checked it.
func (k *checker) countedHeaders(r *replica, t *tracked, stamp queue.MoveStamp, sent wire.Headers) wire.Headers {
	own := slices.DeleteFunc(slices.Clone(t.m.headers), func(h wire.Header) bool { return wire.IsDeadLetterHeader(h.Key) })
	before, after := deaths.Of(t.m.headers), deaths.Of(sent)
	switch {
	case t.dead == 0 && own.Get(deaths.Header) != "":
		exchange, key := before[0].LastRoute()
		return own.With(deaths.Header, "").With(wire.HeaderRoutingKey, key).With(wire.HeaderExchange, exchange)
	case t.dead == 0 || stamp.Time == 0 || before == nil && stamp.Exchange == "":
		return own
	}
	want := map[[2]string]uint64{{r.queue.Name(), t.dead.String()}: 1}
	for _, d := range before {
		want[[2]string{d.Queue, d.Reason}] += d.Count
	}
	for _, d := range after {
		if d.Count != want[[2]string{d.Queue, d.Reason}] || len(after) != len(want) || after[0].Queue != r.queue.Name() {
			k.fail("W1 %v moves %v with the deaths %+v, after %+v", r, t.m, after, before)
		}
		if d.Count > 1 {
			k.stats.rule(diedAgain)
		}
	}
	if own = own.With(deaths.Header, ""); stamp.Exchange != "" {
		k.stats.rule(deadLetterRouted)
		own = own.With(wire.HeaderRoutingKey, retryKey).With(wire.HeaderExchange, retryExchange)
	}
	return own.With(deaths.Header, cmp.Or(sent.Get(deaths.Header), "(missing)"))
}
