package main

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// repeatTime is how long the queue recognizes a repeated settle of a lease.
const repeatTime = minute

// poller is a client that leases messages, with the logic of client.Client.Receive and Settle. It has no stream between
// its requests.
type poller struct {
	*cluster
	g        *group
	identity [32]byte
	released bool // it has the client of a release, whose polls have no token
	target   raftstore.NodeID
}

// lease is a delivery to a poll.
type lease struct {
	*assignment
	poll uint64 // its token, or 0
}

// leaseLength is the ack timeout that the client with an identity asks for. 0 leaves it to the queue.
func leaseLength(identity [32]byte) micros { return micros(identity[1]) * 10 * millisecond }

func (c *cluster) newPoller(g *group, length micros) *poller {
	c.instances++
	return &poller{
		cluster: c, g: g, identity: [32]byte{byte(c.instances), byte(length / (10 * millisecond))}, target: 1,
		released: !c.o.maintenance && c.chance(3),
	}
}

func (p *poller) String() string { return fmt.Sprintf("g%d poller #%d", p.g.id, p.identity[0]) }

// run polls while the faults last. Polls may overlap. Some are canceled, and of some the program takes only a part.
func (p *poller) run() {
	if p.calm {
		return
	}
	p.after(p.between(100*millisecond, 600*millisecond), p.run)
	cancel := p.receive(pick(p.loop, []micros{0, 50 * millisecond, 500 * millisecond}), func(l lease) (more bool) {
		if l.poll != 0 && p.chance(10) {
			p.settle(l, queue.Withdraw, 0, nil)
		} else {
			p.check.handled(p, l.assignment)
			p.workOn(l)
		}
		return !p.chance(4)
	})
	if p.chance(6) {
		p.after(p.between(0, pick(p.loop, []micros{millisecond, 10 * millisecond, 300 * millisecond})), cancel)
	}
}

// request runs work on the node at the other end of c, if that is the leader. The client then calls the reply that work
// has returned, or failed if it gets none. Both are left out if the client closes c first.
func (p *poller) request(c *conn, work func(*task) (reply func()), failed func()) {
	finish := func(then func()) {
		c.closed = true
		then()
	}
	// A late failure of another node does not make the client forget the leader.
	leaveFor := func(next raftstore.NodeID) {
		if p.target == c.n.id {
			p.target = next
		}
		finish(failed)
	}
	answer := func(r *replica, reply func()) {
		if reply == nil {
			next := c.redirect(r)
			c.toClient(func() { leaveFor(next) })
			return
		}
		c.toClient(func() {
			p.target = c.n.id
			finish(reply)
		})
	}
	c.toNode(func() {
		if r, term := c.serving(p.g); term == nil || !r.startTask(func(t *task) { answer(r, work(t)) }) {
			answer(r, nil)
		}
	})
	var watch func()
	watch = func() {
		switch {
		case c.closed:
		case c.broken() || !p.calm && !p.o.maintenance && p.now-c.heard > clientTimeout:
			leaveFor(p.anyNode())
		default:
			p.after(100*millisecond, watch)
		}
	}
	p.after(p.between(10*millisecond, 100*millisecond), watch)
}

// retry calls again after a pause, unless the queue is deleted.
func (p *poller) retry(again func()) {
	if !p.check.ledger(p.g.id).deleted {
		p.after(p.between(10*millisecond, 100*millisecond), again)
	}
}

// receive polls, and passes the leases to each until that returns false. It withdraws the others, also after cancel.
func (p *poller) receive(wait micros, each func(lease) (more bool)) (cancel func()) {
	poll := engine.Poll{Identity: p.identity, Max: 1 + p.rng.IntN(3), AckTimeout: leaseLength(p.identity).duration()}
	if !p.released {
		poll.Token = p.drawToken()
	}
	c, left := dial(p.node(p.target)), false
	c.sent = p.now + p.between(0, 2*millisecond) // so that a withdrawal may overtake the poll
	p.request(c, func(t *task) func() {
		list, ok := t.receive(poll, wait, &left)
		if !ok {
			return nil
		}
		return func() {
			var seen queue.Offsets
			for _, a := range list {
				if seen = append(seen, a.Offset); !each(lease{a, poll.Token}) && len(seen) < len(list) {
					slices.Sort(seen)
					p.withdrawPoll(poll.Token, &seen)
					return
				}
			}
		}
	}, func() { p.withdrawPoll(poll.Token, nil) })
	return func() {
		if !c.closed {
			c.closed = true
			c.toNode(func() { left = true })
			p.withdrawPoll(poll.Token, nil)
		}
	}
}

// receive is the counterpart of engine.Queue.Receive. left becomes true when the client has gone.
func (t *task) receive(poll engine.Poll, timeout micros, left *bool) (list []*assignment, ok bool) {
	var receiver *engine.Receiver
	if t.propose(func() (err error) {
		receiver, err = t.r.queue.StartReceive(t.term, poll)
		return err
	}) != nil {
		return nil, false
	}
	n := t.r.n
	defer n.wake()
	done := func() bool {
		return wait.Closed(receiver.Done()) || *left || n.stopping || wait.Closed(t.r.queue.Gone())
	}
	if !t.within(timeout, done) && n.up {
		receiver.Cancel()
		n.wake()
	}
	if t.until(done); !n.up {
		return nil, false
	} else if *left || n.stopping || !wait.Closed(receiver.Done()) {
		receiver.Abandon()
		return nil, false
	}
	if n.replicas[t.r.id] != t.r { // its log is closed; the session then ends the poll with an error
		return nil, false
	}
	effects, err := receiver.Result()
	var nextNew uint64
	for _, e := range effects {
		if a := t.r.deliver(t.term, e, &nextNew); a != nil {
			list = append(list, a)
		}
	}
	return list, err == nil
}

// withdrawPoll withdraws the leases of a poll except for those in seen, which may be nil.
func (p *poller) withdrawPoll(token uint64, seen *queue.Offsets) {
	if token == 0 {
		return
	}
	p.request(dial(p.node(p.target)), func(t *task) func() {
		c := queue.Command{Kind: queue.WithdrawPoll, Identity: p.identity, Token: token, Seen: seen}
		if _, err := t.Ask(t.ctx, c); err != nil {
			return nil
		}
		return func() {}
	}, func() { p.retry(func() { p.withdrawPoll(token, seen) }) })
}

// settle settles or extends a lease, with this leader or a later one. It repeats that until it gets an answer, and then
// calls answered, which may be nil.
func (p *poller) settle(l lease, verb queue.Verb, delay micros, answered func()) {
	s := engine.Settlement{Offset: l.Offset, Attempt: l.Attempt, Term: l.Term, Verb: verb, Poll: l.poll}
	if verb == queue.Extend {
		s.Extend = delay.duration()
	} else {
		s.Delay = delay.duration()
	}
	p.request(dial(p.node(p.target)), func(t *task) (reply func()) {
		known := false
		done := func(codes []wire.Code, err *wire.Error) {
			if known = true; err == nil && !t.r.n.fs.Dead() {
				recent := l.poll != 0 && p.now-l.endedAt < repeatTime
				p.check.settleAnswered(t.r, l.assignment, verb, codes[0], true, recent)
				reply = func() {
					if answered != nil {
						answered()
					}
				}
			}
		}
		list := []engine.Settlement{s}
		if t.propose(func() error { return t.r.queue.ProposeSettlements(p.identity, list, done) }) == nil {
			t.until(func() bool { return known })
		}
		return reply
	}, func() { p.retry(func() { p.settle(l, verb, delay, answered) }) })
}

// workOn does a drawn job with a lease.
func (p *poller) workOn(l lease) {
	j := p.drawJob(l.assignment)
	timeout := cmp.Or(leaseLength(p.identity), p.ackTimeout(p.g), queue.LeaseTimeout*millisecond)
	p.runJob(j, timeout, func(d micros, answered func()) { p.settle(l, queue.Extend, d, answered) }, func() {
		if j.crashes {
			return
		}
		p.settle(l, j.verb, j.delay, nil)
		if p.chance(3) { // as a program does that has lost the answer
			p.after(p.between(0, 3*second), func() { p.settle(l, j.verb, j.delay, nil) })
		}
	})
}
