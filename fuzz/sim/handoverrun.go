package main

import (
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// hashExchange is the exchange of a hand-over run.
const hashExchange = "spread"

// handOverOptions turns the options of a seed into those of a hand-over run. That is a work run in which an ownerless
// queue gets hashed messages all the time, and passes them to its successor.
//
// Each message must arrive there once, although the successor may be full and leaders die.
func handOverOptions(o *options) {
	workOptions(o)
	o.handOver = true
	o.raiseAt = 0
}

// addHandOverQueues creates an auto-delete queue and its successor, which may be small.
func (c *cluster) addHandOverQueues() {
	size := pick(c.loop, []int{1, 3, 3, len(c.nodes)})
	c.registry.commit(control.Command{Mutation: &control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: hashExchange, At: c.unixMilli(),
		Exchange: &control.ExchangeSpec{Type: control.ExchangeType(routing.ConsistentHash)},
	}})
	add := func(spec control.QueueSpec) *group {
		g := c.addQueue(pinned(spec, c.shuffled()[:size]...))
		binding := control.Binding{Queue: c.registry.queue(g).Metadata.Name, Key: "1"}
		c.registry.commit(control.Command{Bind: &control.Bind{Exchange: hashExchange, Bindings: []control.Binding{binding}}})
		return g
	}
	add(control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}}).handsOver = true
	add(control.QueueSpec{Limits: control.QueueLimits{Messages: pick(c.loop, []uint64{0, 3, 6})}})
}

// startHandOver lets a consumer come and go, and then starts the producer.
func (c *cluster) startHandOver() {
	source, successor := c.groups[0], c.groups[1]
	c.onLeader(source, func(t *task) {
		use := queue.Command{Kind: queue.Attach, Subscription: "s", Session: t.term.NewSession()}
		_, _ = t.Ask(t.ctx, use) // the wait below fails the run
		use.Kind = queue.Detach
		_, _ = t.Ask(t.ctx, use)
	})
	c.await("the last consumer", func() string {
		if !c.check.ledger(source.id).state.Ownerless() {
			return "the queue has an owner"
		}
		return ""
	})
	c.startProducer(source, "p")
	c.holdMoves(source)
	c.askForHandOver(source)
	c.after(c.between(0, faultTime), func() { c.startConsumer(successor, "") })
}

// askForHandOver keeps asking the mover of a queue's leader for a hand-over.
func (c *cluster) askForHandOver(g *group) {
	if c.check.ledger(g.id).deleted {
		return
	}
	c.after(c.between(50*millisecond, 500*millisecond), func() { c.askForHandOver(g) })
	if r := c.leader(g); r != nil {
		if r.startMover(); r.mover != nil {
			r.mover.handsOver = true
			r.n.wake()
		}
	}
}

// routeByHash gives a message the headers of a copy from hashExchange.
func (m *message) routeByHash() {
	m.headers = m.headers.With(wire.HeaderRoutingKey, m.String()).With(wire.HeaderExchange, hashExchange)
}
