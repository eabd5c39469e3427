package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

const (
	// topicExchange receives the messages. It and fanoutExchange are bound to each other.
	topicExchange  = "topics"
	fanoutExchange = "fanout"

	// smallSlot stands for the slot of the small queue in topics. That queue gets only copies, and is often full.
	smallSlot = -1
	// smallLimit is how many messages the small queue holds.
	smallLimit = 8

	// doubtMax is how long a request without an answer may still take effect. No fault delays it that long.
	doubtMax = 30 * time.Second
)

// topic is a routing key with the slots that it reaches, by their numbers. A slot whose queue is recreated has no
// bindings.
type topic struct {
	name      string
	fixed     []int // always bound to topicExchange
	fannedOut []int // always bound to fanoutExchange; only one topic may have them
	changing  []int // bound and unbound again and again
}

var topics = []topic{
	{name: "order", fixed: []int{0, smallSlot}, changing: []int{4, 9}},
	{name: "invoice", fixed: []int{0}, fannedOut: []int{0, 4}, changing: []int{1, 3}},
	{name: "event", fixed: []int{7, smallSlot}, changing: []int{5, 8}},
	{name: "rare", changing: []int{3, smallSlot}},
}

func (t *topic) key() string     { return t.name + ".new" }
func (t *topic) pattern() string { return t.name + ".*" }
func (t *topic) numbers() []int  { return slices.Concat(t.fixed, t.fannedOut, t.changing) }

// isBound reports whether a topic may reach the slot with a number.
func isBound(number int) bool {
	return slices.ContainsFunc(topics, func(t topic) bool { return slices.Contains(t.numbers(), number) })
}

// exchanges is the part of a run that publishes through exchanges and changes their bindings.
//
// Two producers publish to a topic exchange, one with an id and one with idempotency keys. Their messages have mixed
// priorities, and reach up to eight of the first ten queues, directly or through a fanout exchange with a cycle. Eight
// bindings are removed and added every few seconds. The small queue often has no consumer, so many publishes end as
// partial. The producers retry each message until it is stored, and repeat some that are.
//
//   - Q16: An answer names each queue that was bound throughout the publish, once. No queue has a copy unless it was
//     bound. The outcome and the evidence follow from those of the copies.
//   - Q17: After the faults, a retry completes every partial or indeterminate message.
//   - The other rules apply to each copy: it is stored once, with its priority, on as many disks as its evidence says.
//     The order of a producer's copies (Q5) is not checked.
//
// A change of a binding counts from when every node has applied it, because a node that is cut off routes by its older
// bindings. A kill or a power cut makes the latest changes uncertain again, because a node restarts from its stored
// commit index.
type exchanges struct {
	r         *run
	small     *slot
	target    load.Exchange
	changing  []*binding
	producers []*load.ExchangeProducer
}

// binding says whether a topic reaches a slot's queue.
type binding struct {
	topic *topic
	slot  *slot
	bound bool
}

// slots returns those of the numbered slots that the run has.
func (x *exchanges) slots(numbers []int) (list []*slot) {
	for _, n := range numbers {
		if n == smallSlot {
			list = append(list, x.small)
		} else if n < x.r.o.queues {
			list = append(list, x.r.slots[n])
		}
	}
	return list
}

// createExchanges creates the small queue, the exchanges and their bindings. The other queues must exist.
func (g *operator) createExchanges(ctx context.Context) (*exchanges, error) {
	r := g.r
	x := &exchanges{r: r, small: &slot{name: "small", most: min(3, r.o.nodes), bound: true, limit: smallLimit}}
	x.target = load.Exchange{Name: topicExchange, Pace: 40 * time.Second / time.Duration(r.o.rate)}
	r.slots = append(r.slots, x.small)
	err := g.create(ctx, x.small)
	if err == nil {
		_, err = g.createExchange(ctx, fanoutExchange, control.ExchangeFanout)
	}
	if err == nil {
		x.target.UID, err = g.createExchange(ctx, topicExchange, control.ExchangeTopic)
	}
	if err == nil {
		err = x.bindAll(ctx, g)
	}
	if err != nil {
		return nil, fmt.Errorf("create the exchanges: %w", err)
	}
	for _, t := range topics {
		x.target.Topics = append(x.target.Topics, load.Topic{Key: t.key(), Wants: commonWants(x.slots(t.numbers()))})
	}
	return x, nil
}

func (g *operator) createExchange(ctx context.Context, name string, typ control.ExchangeType) (uid uint64, err error) {
	err = g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) error {
		made, err := api.ApplyExchange(ctx, name, typ)
		if err == nil {
			uid = made.Metadata.UID
		}
		return err
	})
	return uid, err
}

// commonWants lists the evidence that all of the slots' queues can give at all times.
func commonWants(slots []*slot) []wire.Want {
	wants := []wire.Want{
		{},
		wire.Stored(wire.Written),
		wire.Stored(wire.Flushed),
		wire.Replicated(2, wire.Written),
		wire.Replicated(2, wire.Flushed),
		wire.Replicated(3, wire.Flushed),
	}
	for _, s := range slots {
		wants = slices.DeleteFunc(wants, func(w wire.Want) bool {
			return !slices.ContainsFunc(s.wants(), func(offer wire.Want) bool { return offer.Covers(w) })
		})
	}
	return wants
}

// bindAll makes all bindings. The changing ones come last, because a crash can make a node forget the latest change.
func (x *exchanges) bindAll(ctx context.Context, g *operator) error {
	var fixed []*binding
	var ofTopic, changing []control.Binding
	ofFanout := []control.Binding{{Exchange: topicExchange}}
	for i := range topics {
		t := &topics[i]
		for _, s := range x.slots(t.fixed) {
			b := &binding{t, s, true}
			fixed, ofTopic = append(fixed, b), append(ofTopic, b.spec())
		}
		if len(t.fannedOut) > 0 {
			ofTopic = append(ofTopic, control.Binding{Exchange: fanoutExchange, Key: t.pattern()})
		}
		for _, s := range x.slots(t.fannedOut) {
			fixed, ofFanout = append(fixed, &binding{t, s, true}), append(ofFanout, control.Binding{Queue: s.name})
		}
		for _, s := range x.slots(t.changing) {
			b := &binding{t, s, true}
			x.changing, changing = append(x.changing, b), append(changing, b.spec())
		}
	}
	_, err := g.bind(ctx, fanoutExchange, ofFanout, true)
	if err == nil {
		_, err = x.change(ctx, g, ofTopic, fixed...)
	}
	if err == nil {
		_, err = x.change(ctx, g, changing, x.changing...)
	}
	return err
}

func (b *binding) spec() control.Binding {
	return control.Binding{Queue: b.slot.name, Key: b.topic.pattern()}
}

// change adds or removes bindings of topicExchange, and records the effects, which must all be of one kind.
func (x *exchanges) change(ctx context.Context, g *operator, list []control.Binding, effects ...*binding) (
	doubt bool, err error,
) {
	h := x.r.history
	var refs []uint64
	for _, b := range effects {
		e := &checker.Bind{Ref: h.Ref(), Queue: b.slot.Current().Queue, RoutingKey: b.topic.key(), Remove: !b.bound}
		h.Note(e)
		refs = append(refs, e.Ref)
	}
	if doubt, err = g.bind(ctx, topicExchange, list, effects[0].bound); err != nil {
		return doubt, err
	}
	for _, ref := range refs {
		h.Note(&checker.Bound{Ref: ref})
	}
	return doubt, nil
}

// bind adds or removes bindings, and waits until every node has applied that. doubt means that one of its requests has
// failed, and may still take effect.
func (g *operator) bind(ctx context.Context, exchange string, list []control.Binding, add bool) (
	doubt bool, err error,
) {
	var done status.BindResponse
	err = g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) (err error) {
		if add {
			done, err = api.Bind(ctx, exchange, list, adminclient.BindOptions{})
		} else {
			done, err = api.Unbind(adminclient.WithConsent(ctx), exchange, list, false)
		}
		doubt = doubt || err != nil
		return err
	})
	if err != nil {
		return doubt, err
	}
	return doubt, wait.Poll(ctx, 300*time.Millisecond, func() error {
		for _, s := range g.r.nodes {
			if !s.usable() {
				return fmt.Errorf("%s is down", s.Name)
			}
			shown, err := s.API.Exchange(ctx, exchange)
			if err != nil {
				return err
			}
			if v := shown.Metadata.ResourceVersion; v < done.ResourceVersion {
				return fmt.Errorf("%s has version %d of exchange %s, not %d", s.Name, v, exchange, done.ResourceVersion)
			}
		}
		return nil
	})
}

// start starts the producers, and the workers that change the bindings and empty the small queue until ctx ends.
func (x *exchanges) start(ctx context.Context, clients *load.Generator, work *sync.WaitGroup) {
	x.producers = append(x.producers, clients.ProduceToExchange(x.target, "x"), clients.ProduceToExchange(x.target, ""))
	for i, b := range x.changing {
		work.Go(func() { x.toggle(ctx, x.r.newOperator(2000+uint64(i)), b) })
	}
	work.Go(func() { x.emptyAtTimes(ctx, x.r.newOperator(1003)) })
}

// toggle removes and adds a binding until ctx ends.
func (x *exchanges) toggle(ctx context.Context, g *operator, b *binding) {
	for testbed.Sleep(ctx, time.Duration(g.rng.IntN(8000))*time.Millisecond) {
		b.bound = !b.bound
		doubt, err := x.change(ctx, g, []control.Binding{b.spec()}, b)
		if err != nil {
			if ctx.Err() == nil {
				x.r.wrong("change the binding %+v: %v", b.spec(), err)
			}
			return
		}
		if doubt { // the failed request must not undo the next change
			testbed.Sleep(ctx, doubtMax)
		}
	}
}

// emptyAtTimes consumes from the small queue until ctx ends, with pauses in which it fills up.
func (x *exchanges) emptyAtTimes(ctx context.Context, g *operator) {
	e := &drainer{g, x.small, x.small.Current().Queue}
	for testbed.Sleep(ctx, time.Duration(500+g.rng.IntN(2500))*time.Millisecond) {
		taking, cancel := context.WithTimeout(ctx, time.Duration(1000+g.rng.IntN(4000))*time.Millisecond)
		_ = e.take(ctx, taking, g.rng) // a fault may end it, and the history has its deliveries and settles
		cancel()
	}
}

// complete retries the incomplete messages after the load. It lifts the small queue's limit, so that few rounds of
// retries are needed.
func (x *exchanges) complete(ctx context.Context) {
	var work sync.WaitGroup
	work.Go(func() {
		spec := x.small.spec
		spec.Limits.Messages = 0
		if _, err := x.r.newOperator(1004).apply(ctx, x.small, spec); err != nil {
			x.r.late("the limit of queue %s was not lifted: %v", x.small.name, err)
		}
	})
	for i, p := range x.producers {
		work.Go(func() {
			if err := p.Complete(ctx, rand.New(rand.NewPCG(x.r.o.seed, 3000+uint64(i)))); err != nil {
				x.r.late("retries to the exchange have not ended %v after the last fault: %v", x.r.o.heal, err)
			}
		})
	}
	work.Wait()
}
