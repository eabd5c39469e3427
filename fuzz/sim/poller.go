package main

import (
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// poller is a client that leases messages, as one over HTTP does. It has no stream between its requests.
type poller struct {
	*cluster
	g        *group
	identity [32]byte
	target   raftstore.NodeID
}

// leaseLength is the ack timeout that the client with an identity asks for. 0 leaves it to the queue.
func leaseLength(identity [32]byte) micros { return micros(identity[1]) * 10 * millisecond }

func (c *cluster) newPoller(g *group, lease micros) *poller {
	c.instances++
	return &poller{cluster: c, g: g, identity: [32]byte{byte(c.instances), byte(lease / (10 * millisecond))}, target: 1}
}

// run polls while the faults last. Polls may overlap.
func (p *poller) run() {
	if !p.calm {
		p.after(p.between(100*millisecond, 600*millisecond), p.run)
		p.receive(pick(p.loop, []micros{0, 50 * millisecond, 500 * millisecond}), p.workOn)
	}
}

// request runs work on the node that the poller takes for the leader. If that is wrong, it learns of another one.
func (p *poller) request(work func(*task, *conn)) {
	c := dial(p.node(p.target))
	if c.broken() {
		p.target = p.anyNode()
	}
	c.toNode(func() {
		if r, term := c.serving(p.g); term == nil || !r.startTask(func(t *task) { work(t, c) }) {
			p.target = c.redirect(r)
		}
	})
}

// receive waits for deliveries as engine.Queue.Receive does, and passes each to the client.
func (p *poller) receive(wait micros, each func(queue.Effect)) {
	poll := engine.Poll{Identity: p.identity, Max: 1 + p.rng.IntN(3), AckTimeout: leaseLength(p.identity).duration()}
	p.request(func(t *task, c *conn) {
		var receiver *engine.Receiver
		if t.propose(func() (err error) {
			receiver, err = t.r.queue.StartReceive(t.term, poll)
			return err
		}) != nil {
			return
		}
		done := func() bool { return isClosed(receiver.Done()) }
		if !t.within(wait, done) && c.n.up {
			receiver.Cancel()
			c.n.wake()
		}
		if answered := t.until(done); c.broken() {
			return
		} else if !answered || p.o.work && !p.calm && p.chance(10) { // the client has gone
			receiver.Abandon()
			c.n.wake()
			return
		}
		list, _ := receiver.Result() // the next poll is the remedy for every error
		var nextNew uint64
		for _, e := range list {
			if t.r.deliver(t.term, e, &nextNew) {
				c.toClient(func() { each(e) })
			}
		}
	})
}

// workOn does a drawn job with a lease. The settle may reach a later leader.
func (p *poller) workOn(e queue.Effect) {
	j, asked := p.drawJob(e), askedDelay(e.Offset, e.Attempt).duration()
	settle := engine.Settlement{Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term}
	if j.extend {
		extend := settle
		extend.Extend = asked
		p.settle(extend)
	}
	if settle.Verb = j.verb; j.delayed && j.verb == queue.Release {
		settle.Delay = asked
	}
	p.after(j.takes, func() { p.settle(settle) })
	p.after(j.takes+p.between(200*millisecond, 3*second), func() { p.settle(settle) }) // as after a lost answer
}

func (p *poller) settle(s engine.Settlement) {
	p.request(func(t *task, _ *conn) {
		_ = t.propose(func() error { // a lease that is not settled times out
			return t.r.queue.ProposeSettlements(p.identity, []engine.Settlement{s}, func(codes []wire.Code, err *wire.Error) {
				if err == nil && codes[0] == wire.OK && (s.Verb == queue.Accept || s.Verb == queue.Reject) && !t.r.n.fs.Dead() {
					p.check.settled(t.r, delivery{s.Offset, s.Attempt})
				}
			})
		})
	})
}
