package main

import (
	"fmt"
	"slices"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/raftstore"
)

// consumer is a program that consumes, with the logic of client.Consumer. It keeps one stream open, and runs a handler
// for each delivery. After a crash or a stop it is started again.
//
// A third of the consumers and pollers have no token, like the client of an earlier release. The others resume,
// withdraw what no handler has seen, repeat unanswered settles, and stop in order. Their streams also end under the
// same leader, and a stream that they have given up may overtake the next.
type consumer struct {
	*cluster
	g            *group
	subscription string // "" for an ephemeral one
	identity     [32]byte
	released     bool // it has the client of a release, which neither resumes nor withdraws
	credit       int  // the most deliveries that it has at once
	handlers     int  // the most handlers that run at once
	target       raftstore.NodeID
	steady       bool              // it leaves a connection only when that breaks
	handle       func(*assignment) // starts a handler

	awayUntil  micros // it reaches no node before that
	leavesAt   micros // the program ends then; 0 for never
	token      uint64
	stopping   bool            // it takes no more deliveries, and ends when its handlers have finished
	stream     *consumerStream // nil between streams
	opened     bool            // the node has answered the first frame of stream
	subscribed bool            // the node of the last opened stream takes tokens and withdrawals
	withdrawn  bool            // the node has taken back the credit of stream
	limit      uint64          // the credit granted on stream
	received   uint64          // the deliveries to the subscription so far
	ready      []*assignment   // received on stream, and not seen by a handler
	mayRevert  bool            // a power cut could bring back an earlier subscription with the same token

	// These lack the deliveries that the consumer has lost.
	running []*assignment // that a handler has
	held    []*assignment // that a handler has, and that have not timed out
	pending []request     // unanswered settles and extensions, in order
}

// request is a frame of a consumer after the first.
type request struct {
	queue.Command
	of       *assignment // nil unless it settles or extends
	answered func()      // may be nil
}

func (c *cluster) startConsumer(g *group, subscription string) *consumer {
	c.instances++
	s := &consumer{
		cluster: c, g: g, subscription: subscription, identity: [32]byte{byte(c.instances)}, target: c.anyNode(),
		released: !c.o.maintenance && c.chance(3), steady: c.o.maintenance, credit: 1 + c.rng.IntN(10),
	}
	s.handlers, s.handle, s.token = 1+c.rng.IntN(s.credit), s.workOn, c.drawToken()
	c.after(c.between(0, 100*millisecond), s.run)
	return s
}

func (l *loop) drawToken() uint64 { return 1 + l.rng.Uint64N(wire.InstanceMax) }

func (c *consumer) String() string {
	return fmt.Sprintf("g%d consumer %q#%d", c.g.id, c.subscription, c.identity[0])
}

// run takes the consumer's next step and schedules the one after it.
func (c *consumer) run() {
	if c.leavesAt != 0 && c.now >= c.leavesAt {
		c.restart(pick(c.loop, []hangUp{streamClosed, streamReset}))
		return
	}
	switch s := c.stream; {
	case s == nil:
	case s.broken() || !c.steady && s.givenUp(!c.opened || c.stopping || len(c.pending) > 0):
		c.leave(streamReset)
	case c.calm || c.steady && !c.o.maintenance:
	case c.chance(40):
		c.interrupt()
	case c.chance(25):
		c.stop()
	}
	if c.stream == nil && !c.steady && !c.calm && c.chance(60) {
		c.awayUntil = c.now + c.between(second, 12*second)
	}
	if c.stream == nil && c.now >= c.awayUntil {
		c.connect()
	}
	if c.opened {
		c.after(c.between(50*millisecond, 300*millisecond), c.run)
	} else {
		c.after(c.between(20*millisecond, 100*millisecond), c.run)
	}
}

// connect opens a stream. Sometimes the consumer first gives up a slow one, which the node may still serve later.
func (c *consumer) connect() {
	if !c.released && !c.calm && (!c.steady || c.o.maintenance) && c.chance(6) {
		slow := newConsumerStream(c, c.between(0, 3*millisecond))
		slow.closed = true
		slow.toNode(func() { slow.hangUp = streamReset })
	}
	c.stream, c.target = newConsumerStream(c, c.between(0, millisecond)), c.anyNode()
}

// interrupt ends the stream under the same leader. In a maintenance run only the cluster does that.
func (c *consumer) interrupt() {
	if c.o.maintenance || c.chance(2) {
		c.leave(forwarderLeft)
	} else {
		c.leave(streamReset)
	}
}

// leave gives up the stream. The consumer will try to resume on the next one.
func (c *consumer) leave(how hangUp) {
	s, wasOpened := c.stream, c.opened
	if s.closed = true; how == forwarderLeft && !c.steady && c.chance(2) { // it has died, and the leader learns that late
		s.sent = max(s.sent, c.now+c.between(0, second))
	}
	s.toNode(func() { s.hangUp = how })
	c.stream, c.opened, c.ready = nil, false, nil
	c.pending = slices.DeleteFunc(c.pending, func(r request) bool { return r.Verb == queue.Withdraw })
	if wasOpened && !c.subscribed {
		c.keepOnly(nil)
		c.token = c.drawToken()
	}
}

// ended takes the node's end of the stream.
func (c *consumer) ended(why wire.Code, target raftstore.NodeID) {
	if c.target = target; interrupts(why) || !c.opened {
		c.leave(streamReset)
		return
	}
	if c.note("%v ends: %v", c, why); c.o.maintenance {
		c.fail("M2 %v ends: %v", c, why)
	}
	c.restart(streamReset)
}

// interrupts reports whether a consumer tries to resume after its stream has ended with a code.
func interrupts(why wire.Code) bool { return retry.Has(why, retry.LeaderMoved|retry.NodeStops) }

// restart ends the program and starts it again.
func (c *consumer) restart(how hangUp) {
	if c.stream != nil {
		c.leave(how)
	}
	c.keepOnly(nil)
	c.token, c.stopping, c.subscribed = c.drawToken(), false, false
}

// keepOnly gives up the deliveries that the handlers have taken, except for the open ones. It also compares the term,
// because a power cut can give an offset to another message.
func (c *consumer) keepOnly(open []*assignment) {
	lost := func(a *assignment) bool {
		return !slices.ContainsFunc(open, func(b *assignment) bool { return a.same(b) && a.Term == b.Term })
	}
	c.held = slices.DeleteFunc(c.held, lost)
	c.running = slices.Clone(c.held)
	c.pending = slices.DeleteFunc(c.pending, func(r request) bool { return lost(r.of) })
	if len(c.held)+len(c.pending) > 0 {
		c.stats.rule(keptAfterCut)
	}
}

// attach takes the answer to the first frame. open lists the deliveries of a subscription that is resumed.
func (c *consumer) attach(e queue.Effect, subscribed bool, offer wire.Evidence, open []*assignment) {
	kept := e.Kind == queue.Resumed && e.Delivered >= c.received // a power cut can take back the deliveries of an owner
	if !kept {
		c.keepOnly(open)
	}
	if !kept || e.Delivered == 0 {
		c.mayRevert = c.subscribed && offer.Replicas <= 1
	}
	c.opened, c.subscribed, c.withdrawn = true, subscribed, false
	c.received, c.limit = e.Delivered, max(e.Limit, e.Delivered)
	c.send(c.pending...)
	c.reconcile(open)
	if c.stopping {
		c.withdrawCredit()
	}
	c.advance()
}

// reconcile withdraws the open deliveries that no handler has seen. Those that are held and not open have timed out.
func (c *consumer) reconcile(open []*assignment) {
	for _, a := range open {
		switch {
		case slices.ContainsFunc(c.held, a.same):
			c.stats.rule(resumeKeeps)
		case !slices.ContainsFunc(c.pending, func(r request) bool { return r.Verb != queue.Extend && a.same(r.of) }):
			c.stats.rule(resumeWithdraws)
			c.settle(a, queue.Withdraw, 0, nil)
		}
	}
	for _, r := range c.pending {
		r.of.doubtful = r.of.doubtful || c.mayRevert && !slices.ContainsFunc(open, r.of.same)
	}
	c.held = slices.DeleteFunc(c.held, func(a *assignment) bool {
		gone := !slices.ContainsFunc(open, a.same)
		if gone {
			a.doubtful = a.doubtful || c.mayRevert
			c.check.notResumed(c, a)
		}
		return gone
	})
}

func (c *consumer) send(requests ...request) {
	if s := c.stream; c.opened && len(requests) > 0 {
		requests = slices.Clone(requests)
		s.toNode(func() { s.inbox = append(s.inbox, requests...) })
	}
}

func (c *consumer) grant(limit uint64) {
	c.limit = limit
	c.send(request{Command: queue.Command{Kind: queue.Grant, Limit: limit}})
}

// settle sends a settle or an extension, now or on the next stream.
func (c *consumer) settle(a *assignment, verb queue.Verb, delay micros, answered func()) {
	r := request{of: a, answered: answered, Command: queue.Command{
		Kind: queue.Settle, Offset: a.Offset, Attempt: a.Attempt, Term: a.Term,
		Verb: verb, Delay: uint64(delay / millisecond),
	}}
	c.pending = append(c.pending, r)
	c.send(r)
}

// answered takes the answer to a request.
func (c *consumer) answered(r request, code wire.Code) {
	if code != wire.StoreFailed && r.Verb != queue.Extend {
		c.mayRevert = false
	}
	i := slices.IndexFunc(c.pending, func(x request) bool { return x.of == r.of && x.Verb == r.Verb })
	if c.pending = slices.Delete(c.pending, i, i+1); r.answered != nil {
		r.answered()
	}
	c.advance()
}

func (c *consumer) deliver(a *assignment) {
	if c.received++; c.stopping && c.subscribed {
		c.settle(a, queue.Withdraw, 0, nil)
		return
	}
	c.ready = append(c.ready, a)
	c.advance()
}

// timedOut takes the notice of a timeout. A handler that has the delivery settles it all the same.
func (c *consumer) timedOut(d delivery) {
	is := func(a *assignment) bool { return a.delivery() == d }
	c.ready, c.held = slices.DeleteFunc(c.ready, is), slices.DeleteFunc(c.held, is)
	c.advance()
}

// advance starts handlers and renews the credit, or ends a consumer that has stopped.
func (c *consumer) advance() {
	if c.stopping {
		if c.opened && len(c.running) == 0 && len(c.pending) == 0 && (c.withdrawn || !c.subscribed) {
			c.note("%v has stopped", c)
			c.stats.rule(consumerStopped)
			c.restart(streamClosed)
		}
		return
	}
	for len(c.ready) > 0 && len(c.running) < c.handlers {
		a := c.ready[0]
		c.ready, c.held = c.ready[1:], append(c.held, a)
		c.running = append(c.running, a)
		c.check.handled(c, a)
		c.handle(a)
	}
	if limit := c.received + uint64(max(c.credit-len(c.running)-len(c.ready), 0)); c.opened && limit > c.limit {
		c.grant(limit)
	}
}

// stop begins an orderly stop.
func (c *consumer) stop() {
	if !c.stopping {
		c.stopping = true
		c.withdrawCredit()
		c.advance()
	}
}

// withdrawCredit takes back the credit of the stream, and what was fetched ahead.
func (c *consumer) withdrawCredit() {
	if !c.opened || !c.subscribed {
		return
	}
	c.send(request{Command: queue.Command{Kind: queue.WithdrawCredit}})
	for _, a := range c.ready {
		c.stats.rule(stopWithdraws)
		c.settle(a, queue.Withdraw, 0, nil)
	}
	c.ready = nil
}

func (c *consumer) creditWithdrawn() {
	c.withdrawn = true
	c.advance()
}
