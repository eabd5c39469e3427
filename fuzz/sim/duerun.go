package main

import (
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire/routing"
)

// dueOptions turns the options of a seed into those of a fan-out run whose source is the queue of a delayed exchange.
func dueOptions(o *options) {
	workOptions(o)
	o.fanOut = true
	o.due = true
	o.raiseAt = 0
}

// addDelayQueue creates a delayed exchange with its queue.
func (c *cluster) addDelayQueue() *group {
	spec := control.QueueSpec{Delays: true, Delivery: control.DeliveryPolicy{DeadLetterExchange: retryExchange}}
	g := c.addNamedQueue(routing.DelayQueue(retryExchange), pinned(spec, c.shuffled()[:3]...))
	c.mutateDelayed(control.Create, &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true})
	return g
}

func (c *cluster) mutateDelayed(verb control.Verb, spec *control.ExchangeSpec) {
	c.registry.commit(control.Command{Mutation: &control.Mutation{
		Verb: verb, Kind: control.KindExchange, Name: retryExchange, Exchange: spec, At: c.unixMilli(),
	}})
}

// bindForDue takes the place of a change of policy. The binding of one target comes and goes.
func (c *cluster) bindForDue(g *group) {
	for _, target := range g.bound {
		c.bind(c.registry.queue(target).Metadata.Name, false)
	}
	c.bind(c.registry.queue(g.deadLetters).Metadata.Name, !c.calm && c.chance(2))
}

// routesDue reports whether the queue is that of a delayed exchange.
func (m *model) routesDue() bool { return m.l.state.Policy().Delays }

// becameDue checks a message that its exchange may route.
func (m *model) becameDue(t *tracked) queue.DeadReason {
	delay := t.afterSchedule(span{from: t.published})
	delay.what = routedWhenDue
	m.onTime(t, delay, "is due")
	return queue.DeadExpired
}
