package main

import (
	"errors"
	"fmt"

	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// consumer is a consuming client. It keeps one stream open and settles what it gets.
type consumer struct {
	*cluster
	g            *group
	subscription string // "" for an ephemeral one
	credit       uint64
	target       raftstore.NodeID
	steady       bool               // it leaves a connection only when that breaks
	handle       func(queue.Effect) // replaces work, unless it is nil

	stream  *consumerStream // nil between streams
	limit   uint64          // the credit granted on the stream; 0 until it is attached
	settles int             // without an answer
}

func (c *cluster) startConsumer(g *group, subscription string) *consumer {
	s := &consumer{cluster: c, g: g, subscription: subscription, credit: uint64(1 + c.rng.IntN(10)), target: c.anyNode()}
	if c.o.work {
		s.handle = s.workOn
	}
	c.after(c.between(0, 100*millisecond), s.run)
	return s
}

func (c *consumer) String() string { return fmt.Sprintf("g%d consumer %q", c.g.id, c.subscription) }

func (c *consumer) run() {
	c.after(c.between(50*millisecond, 300*millisecond), c.run)
	if s := c.stream; s != nil && (s.broken() || !c.steady && s.givenUp(c.limit == 0 || c.settles > 0)) {
		c.disconnect()
	}
	if c.stream == nil {
		c.stream = &consumerStream{conn: dial(c.node(c.target)), client: c, settling: map[delivery]queue.Verb{}}
		c.target = c.anyNode()
		c.stream.toNode(c.stream.open)
	}
}

func (c *consumer) disconnect() {
	c.stream.closed = true
	c.stream.toNode(c.stream.end)
	c.stream, c.limit, c.settles = nil, 0, 0
}

func (c *consumer) send(commands ...queue.Command) {
	s := c.stream
	s.toNode(func() { s.inbox = append(s.inbox, commands...) })
}

func (c *consumer) grant(limit uint64) queue.Command {
	c.limit = limit
	return queue.Command{Kind: queue.Grant, Limit: limit}
}

// work settles a delivery after a while.
func (c *consumer) work(e queue.Effect) {
	if c.handle != nil {
		c.handle(e)
		return
	}
	s := c.stream
	c.after(c.between(millisecond, 40*millisecond), func() {
		if c.stream != s {
			return
		}
		verb := queue.Accept
		switch k := c.rng.IntN(100); {
		case c.calm:
		case k < 10:
			verb = queue.Release
		case k < 15:
			verb = queue.Reject
		case k < 17:
			c.note("%v crashes", c)
			c.disconnect()
			return
		}
		c.settles++
		c.send(queue.Command{Kind: queue.Settle, Offset: e.Offset, Attempt: e.Attempt, Term: e.Ref.Term, Verb: verb},
			c.grant(c.limit+1))
	})
}

// delivery names one delivery of a message.
type delivery struct{ offset, attempt uint64 }

// consumerStream is the node's side of a consumer's stream. It feeds an engine.Consumer, shows every delivery and
// every answer to the checker, and sends them to the client.
type consumerStream struct {
	*conn
	client *consumer
	r      *replica
	term   *engine.LeaderTerm
	engine *engine.Consumer

	attached bool // the group has taken the attach command
	inbox    []queue.Command
	settling map[delivery]queue.Verb // proposed and unanswered
	nextNew  uint64                  // above the offsets of the stream's first deliveries
	failed   bool
	ending   lag
	ended    bool
}

func (s *consumerStream) open() {
	if s.r, s.term = s.serving(s.client.g); s.term != nil {
		s.engine, _ = s.r.queue.NewConsumer(s.term, s.client.subscription, s) // the ids are valid
	}
	if s.engine == nil || !s.r.queue.Enter() {
		s.ended = true
		s.sendEnd()
		return
	}
	s.r.streams = append(s.r.streams, s)
}

func (s *consumerStream) poll() bool {
	switch {
	case s.ended:
	case s.failed || isClosed(s.r.queue.Gone()) || isClosed(s.term.Done()):
		if s.ending.passed(s.n) {
			s.end()
		}
	case !s.attached:
		s.attached = s.taken(s.engine.Attach(0))
	case len(s.inbox) > 0 && s.taken(s.engine.Propose(s.inbox...)):
		for _, c := range s.inbox {
			if c.Kind == queue.Settle && c.Verb != queue.Extend {
				s.settling[delivery{c.Offset, c.Attempt}] = c.Verb
			}
		}
		s.inbox = nil
	}
	return s.ended
}

// taken reports whether a proposal succeeded. Any error but a full inbox fails the stream.
func (s *consumerStream) taken(err error) bool {
	if !errors.Is(err, raftstore.ErrFull) {
		s.failed = err != nil
		s.n.wake()
	}
	return err == nil
}

func (s *consumerStream) abort() { s.ended = true }

func (s *consumerStream) end() {
	if s.ended {
		return
	}
	s.ended = true
	s.engine.Close()
	s.r.queue.Leave()
	s.n.wake()
	s.sendEnd()
}

func (s *consumerStream) sendEnd() {
	target := s.redirect(s.r)
	s.toClient(func() {
		s.client.disconnect()
		s.client.target = target
	})
}

// Event implements engine.ConsumerStream.
func (s *consumerStream) Event(e queue.Effect) (backlog int) {
	switch e.Kind {
	case queue.Attached:
		s.toClient(func() { s.client.send(s.client.grant(max(e.Limit, e.Delivered+s.client.credit))) })
	case queue.Assigned:
		if s.r.deliver(s.term, e, &s.nextNew) {
			s.toClient(func() { s.client.work(e) })
		}
	case queue.TimedOut: // the client settles it all the same
	default: // the stream has lost its subscription
		s.failed = true
	}
	return 0
}

// Settled implements engine.ConsumerStream.
func (s *consumerStream) Settled(f wire.Settled) {
	d := delivery{f.Offset, f.Attempt}
	verb, ok := s.settling[d]
	switch delete(s.settling, d); {
	case s.n.fs.Dead(), !ok && isClosed(s.term.Done()): // another leader may use the session's number again
		return
	case !ok:
		s.n.fail("Q12 %v: the settle of %+v by %v is answered twice, or was never sent", s.r, d, s.client)
	case f.Code == wire.OK && verb != queue.Release:
		s.n.check.settled(s.r, d)
	}
	s.toClient(func() { s.client.settles-- })
}

// Dropped implements engine.ConsumerStream.
func (s *consumerStream) Dropped(error) { s.failed = true }

// Overdue implements engine.ConsumerStream.
func (s *consumerStream) Overdue(*wire.Error) { s.failed = true }

// PendingSettles implements engine.ConsumerStream.
func (s *consumerStream) PendingSettles() int { return len(s.settling) }
