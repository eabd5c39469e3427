package main

import (
	"slices"

	"weida/broker/control"
)

// The exchanges of an exchange run. Callers publish to the first two. The third is sometimes deleted and created again.
const (
	topicExchange  = "topic"
	directExchange = "direct"
	fanoutExchange = "fanout"
)

// binderName is the Client that makes some of the bindings, and sometimes lacks the permission for them.
const binderName = "binder"

var (
	routingKeys = []string{"order.eu.paid", "order.us.paid", "order.eu.new", "order", "audit"}
	patterns    = []string{"order.*.paid", "order.#", "#.new", "*.eu.*", "*", "#.eu.#", "audit"}
)

// exchangeOptions turns the options of a seed into those of an exchange run. The other runs prove most evidence.
//
// Leaders are killed just after they have confirmed a copy. An operator changes bindings, deletes an exchange, and
// revokes the permissions of a binding's creator. Callers retry by sequence or by key, through any node.
func exchangeOptions(o *options) {
	o.exchanges = true
	o.heldEvery, o.proveEvery, o.fat, o.pace = 0, 8, false, 200*millisecond
	o.snapshotBytes /= 4
}

// addExchanges creates the queues and the exchanges of an exchange run. The last queue is never bound.
func (c *cluster) addExchanges() {
	for i, size := range []int{3, 3, c.drawReplicas(), 1} {
		spec := pinned(control.QueueSpec{}, c.shuffled()[:size]...)
		if size == 1 && c.chance(2) {
			spec.Durability = control.Written
		}
		if i == 0 {
			spec.Limits.Messages = 4
		}
		c.addQueue(spec)
	}
	c.routes = &routeHistory{}
	for _, name := range []string{topicExchange, directExchange, fanoutExchange} {
		c.mutateExchange(control.Create, name)
	}
	c.permitBinder(true)
}

// mutateExchange creates or deletes an exchange. Its name is its type.
func (c *cluster) mutateExchange(verb control.Verb, name string) {
	m := control.Mutation{Verb: verb, Kind: control.KindExchange, Name: name, At: c.unixMilli()}
	next := c.routes.latest()
	if verb == control.Delete {
		next.bindings = slices.DeleteFunc(next.bindings, func(b binding) bool {
			return b.source == name || b.exchange == name
		})
	} else {
		m.Exchange = &control.ExchangeSpec{Type: control.ExchangeType(name)}
	}
	c.note("registry: %s the exchange %s", verb, name)
	c.changeRoutes(control.Command{Mutation: &m}, next)
}

// permitBinder gives the Client that makes bindings the permission for them, or takes it away.
func (c *cluster) permitBinder(permitted bool) {
	spec := control.ClientSpec{Fingerprint: binderName, Admin: []string{"*"}}
	if spec.Exchanges.Admin = []string{"*"}; permitted {
		spec.Exchanges.Consume = []string{"*"}
	}
	m := control.Mutation{
		Verb: control.Apply, Kind: control.KindClient, Name: binderName, Client: &spec, At: c.unixMilli(),
	}
	next := c.routes.latest()
	next.binderPermitted = permitted
	c.note("registry: %s may bind: %v", binderName, permitted)
	c.changeRoutes(control.Command{Mutation: &m}, next)
}

// toggle removes a binding if it exists, and otherwise adds it.
func (c *cluster) toggle(b binding) {
	next := c.routes.latest()
	bind := control.Bind{Exchange: b.source, Bindings: []control.Binding{{Exchange: b.exchange, Key: b.key}}}
	if b.queue != 0 {
		bind.Bindings[0].Queue = c.registry.queue(&group{id: b.queue}).Metadata.Name
	}
	i := slices.IndexFunc(next.bindings, b.same)
	if bind.Remove = i >= 0; bind.Remove {
		next.bindings = slices.Delete(next.bindings, i, i+1)
	} else {
		if b.byBinder = c.chance(3); b.byBinder {
			bind.By = binderName
		}
		next.bindings = append(next.bindings, b)
	}
	c.note("registry: %+v", bind)
	c.changeRoutes(control.Command{Bind: &bind}, next)
}

// changeRoutes commits a command, and tells the checker which topology it leads to.
func (c *cluster) changeRoutes(command control.Command, next topology) {
	if err := c.registry.commit(command).Err; err != nil {
		panic("bug: sim: " + err.Error())
	}
	c.routes.add(len(c.registry.log), next)
}

// drawBindings returns the bindings that a run adds and removes. Those between exchanges form cycles.
func (c *cluster) drawBindings() []binding {
	list := []binding{
		{source: topicExchange, exchange: fanoutExchange, key: pick(c.loop, patterns)},
		{source: topicExchange, exchange: directExchange, key: pick(c.loop, patterns)},
		{source: directExchange, exchange: topicExchange, key: pick(c.loop, routingKeys)},
		{source: fanoutExchange, exchange: topicExchange},
	}
	for _, g := range c.groups[:len(c.groups)-1] {
		list = append(list,
			binding{source: topicExchange, queue: g.id, key: pick(c.loop, patterns)},
			binding{source: topicExchange, queue: g.id, key: pick(c.loop, patterns)},
			binding{source: directExchange, queue: g.id, key: pick(c.loop, routingKeys)},
			binding{source: directExchange, queue: g.id, key: pick(c.loop, routingKeys)},
			binding{source: fanoutExchange, queue: g.id})
	}
	return list
}

// startExchanges starts the clients and the operators of an exchange run. It returns the faults that every run has.
func (c *cluster) startExchanges() []func(*cluster) {
	bindings := c.drawBindings()
	for _, b := range bindings {
		if !c.chance(4) {
			c.toggle(b)
		}
	}
	c.after(0, func() { c.rebind(bindings) })
	for _, g := range c.groups[:len(c.groups)-1] {
		c.startConsumer(g, "s")
	}
	if g := pick(c.loop, c.groups[:len(c.groups)-1]); c.o.moves {
		c.after(c.between(0, 2*second), func() { c.operate(g) })
	}
	// Each of these callers has the same sequences or keys as another, and differs in its client or its exchange.
	for _, how := range []retryBy{bySequence, byKey} {
		c.startCaller(topicExchange, 'a', how)
		if c.chance(2) {
			c.startCaller(topicExchange, 'b', how)
		} else {
			c.startCaller(directExchange, 'a', how)
		}
	}
	c.startCaller(topicExchange, 'a', neverRetry)
	return []func(*cluster){(*cluster).killLeader, (*cluster).killLeader}
}

// rebind keeps changing the routes while the faults last.
func (c *cluster) rebind(bindings []binding) {
	if c.calm {
		return
	}
	c.after(c.between(10*millisecond, 500*millisecond), func() { c.rebind(bindings) })
	switch k := c.rng.IntN(20); {
	case k == 0:
		c.mutateExchange(control.Delete, fanoutExchange)
		c.mutateExchange(control.Create, fanoutExchange)
	case k < 4:
		c.permitBinder(!c.routes.latest().binderPermitted)
	default:
		c.toggle(pick(c.loop, bindings))
	}
}

// killLeader kills the leader of a queue or cuts its power, just after it has next answered a copy.
func (c *cluster) killLeader() {
	c.afterCopy = func(leader *node) {
		c.afterCopy = nil
		c.after(c.between(0, millisecond), func() {
			if leader.up && !c.calm {
				c.stats.rule(leaderDiesAfterCopy)
				pick(c.loop, []func(*node){(*node).killed, (*node).losePower})(leader)
				c.after(c.drawDowntime(), leader.bootAgain())
			}
		})
	}
}
