package main

import (
	"errors"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// withdrawWait is how long a stream that has ended waits for the queue to take back its credit.
const withdrawWait = second

// hangUp is how the frames of a client end.
type hangUp int

const (
	streamClosed  hangUp = iota + 1 // the client has ended its side in order
	streamReset                     // the client has given up the stream, or has crashed
	forwarderLeft                   // the node between the client and the leader stops or is dead
)

// consumerStream is the node's side of a consumer's stream, with the logic of session.consumer. It feeds an
// engine.Consumer, shows every delivery and every answer to the checker, and sends them to the client.
type consumerStream struct {
	*conn
	client *consumer
	token  uint64 // 0 for a released client
	r      *replica
	term   *engine.LeaderTerm
	engine *engine.Consumer

	attached bool // the group has taken the attach command
	began    bool // the subscription was not resumed
	inbox    []request
	used     bool      // the client has sent a request
	settling []request // proposed and unanswered, in order
	nextNew  uint64    // above the offsets of the stream's first deliveries
	hangUp   hangUp    // follows the inbox; 0 until it arrives
	failure  wire.Code // why the node ends the stream
	ending   lag

	closingUntil micros         // the stream has ended, and waits this long for withdrawn; 0 before that
	withdrawn    bool           // the queue has taken back the credit
	unwritten    []queue.Effect // assigned after the stream has ended
	ended        bool

	handsOver bool // its withdrawal of the credit lets the next single active consumer begin
	revoked   bool // its client has lost the permission

	holding bool                    // see HoldEvents
	held    []heldEvent             // in order
	policy  *control.DeliveryPolicy // that the client was told last; nil until the attach is applied
}

// heldEvent is an event whose frame waits for the end of HoldEvents.
type heldEvent struct {
	queue.Effect
	frame func()
}

// newConsumerStream sends the first frame of a stream, which is late by a delay.
func newConsumerStream(c *consumer, delay micros) *consumerStream {
	s := &consumerStream{conn: dial(c.node(c.target)), client: c}
	if s.sent = c.now + delay; !c.released {
		s.token = c.token
	}
	s.toNode(s.open)
	return s
}

func (s *consumerStream) open() {
	if s.r, s.term = s.serving(s.client.g); s.term != nil {
		s.engine, _ = s.r.queue.NewConsumer(s.term, s.client.subscription, s) // the ids are valid
	}
	if s.engine == nil || !s.r.queue.Enter() {
		s.sendEnd(wire.LedElsewhere)
		return
	}
	s.engine.SetIdentity(s.client.identity)
	s.engine.SetToken(s.token)
	if s.n.seed%8 == 5 {
		s.engine.SetPriority(int32(s.token%3) - 1)
	}
	s.handsOver = s.n.seed%3 == 1
	s.engine.SetHandsOver(s.handsOver)
	if s.n.seed%4 == 3 {
		s.engine.DelayAccepts()
		s.engine.DelayAcceptsLonger(func() bool { return s.n.seed%8 == 7 })
	}
	s.r.streams = append(s.r.streams, s)
}

func (s *consumerStream) poll() bool {
	if s.policy != nil && !s.ended && s.failure == wire.OK && *s.policy != s.r.queue.Delivery() {
		s.n.fail("H4 %v: %v has not been told of the policy %+v", s.r, s.client, s.r.queue.Delivery())
	}
	switch over := wait.Closed(s.r.queue.Gone()) || wait.Closed(s.term.Done()); {
	case s.ended:
	case s.closingUntil != 0:
		if s.withdrawn || over || s.n.now >= s.closingUntil {
			s.close()
		}
	case over || s.failure != wire.OK && !s.client.steady:
		if s.fail(wire.LeaderChanged); s.ending.passed(s.n) {
			s.end()
		}
	case s.failure != wire.OK || s.n.stopping:
		s.fail(wire.Stopping)
		s.end()
	case !s.attached:
		s.attached = s.taken(s.engine.Attach(0))
	case len(s.inbox) > 0:
		s.propose()
	case s.hangUp != 0:
		s.end()
	}
	return s.ended
}

func (s *consumerStream) propose() {
	var commands []queue.Command
	for _, r := range s.inbox {
		r.Cancels = s.handsOver && r.Kind == queue.WithdrawCredit
		commands = append(commands, r.Command)
	}
	if s.used = true; s.taken(s.engine.Propose(commands...)) {
		s.settling = append(s.settling, slices.DeleteFunc(s.inbox, func(r request) bool { return r.of == nil })...)
		s.inbox = nil
	}
}

// taken reports whether a proposal succeeded. Any error but a full inbox fails the stream.
func (s *consumerStream) taken(err error) bool {
	if errors.Is(err, raftstore.ErrFull) {
		return false
	}
	if s.n.wake(); err != nil {
		s.Dropped(err)
	}
	return err == nil
}

// fail makes the node end the stream. Only the first reason is kept.
func (s *consumerStream) fail(why wire.Code) {
	if s.failure == wire.OK {
		s.failure = why
	}
}

func (s *consumerStream) abort() { s.ended = true }

// end ends the stream, and then the session.
func (s *consumerStream) end() {
	s.sendEnd(s.failure)
	for _, e := range s.held {
		if e.Kind == queue.Assigned {
			s.unwritten = append(s.unwritten, e.Effect)
		}
	}
	s.held = nil
	served := s.failure == wire.OK || s.failure == wire.Stopping || s.failure == wire.NotAllowed
	switch {
	case s.token != 0 && s.expectsResume():
		s.engine.Suspend()
		s.leave()
	case served && !s.withdrawn && s.engine.Propose(queue.Command{Kind: queue.WithdrawCredit}) == nil:
		s.closingUntil = s.n.now + withdrawWait
		s.n.schedule(withdrawWait, s.n.wake)
		s.n.wake()
	default:
		s.close()
	}
}

// expectsResume reports whether the stream was ended by the cluster and not by its client.
func (s *consumerStream) expectsResume() bool {
	switch {
	case s.failure != wire.OK:
		return interrupts(s.failure)
	case s.hangUp == streamReset:
		return !s.began && !s.used
	}
	return s.hangUp == forwarderLeft
}

func (s *consumerStream) close() {
	if len(s.unwritten) > 0 {
		s.n.stats.rule(unwrittenWithdrawn)
	}
	if s.revoked && s.withdrawn && len(s.engine.OpenDeliveries()) > 0 {
		s.n.check.revokedWithDeliveries(s)
	}
	s.engine.CloseUnseen(s.unwritten)
	s.r.revoked = ""
	s.leave()
}

func (s *consumerStream) leave() {
	s.ended = true
	s.r.queue.Leave()
	s.n.wake()
}

func (s *consumerStream) sendEnd(why wire.Code) {
	target := s.redirect(s.r)
	s.toClient(func() { s.client.ended(why, target) })
}

// Event implements engine.ConsumerStream.
func (s *consumerStream) Event(e queue.Effect) (backlog int) {
	switch e.Kind {
	case queue.Attached, queue.Resumed:
		var open []*assignment
		if s.began = e.Kind == queue.Attached; !s.began {
			open = s.n.check.resumed(s.r, s.engine.OpenDeliveries())
		}
		offer := s.r.queue.Offer()
		s.policy = new(s.r.queue.Delivery())
		s.write(e, func() { s.client.attach(e, s.token != 0, offer, open) })
	case queue.Assigned:
		if s.closingUntil != 0 {
			s.unwritten = append(s.unwritten, e)
		} else if a := s.r.deliver(s.term, e, &s.nextNew); a != nil {
			s.write(e, func() { s.client.deliver(a) })
		}
	case queue.TimedOut:
		s.write(e, func() { s.client.timedOut(delivery{e.Offset, e.Attempt}) })
	case queue.Withdrawn:
		s.withdrawn = true
		s.write(e, s.client.creditWithdrawn)
	case queue.Superseded:
		s.unwritten, s.held = nil, nil
		s.fail(wire.Superseded)
		s.n.check.superseded(s)
	case queue.ResumedElsewhere:
		s.unwritten, s.held = nil, nil
		if s.fail(wire.LeaderChanged); !s.closed {
			s.n.stats.rule(resumeByOldStream)
		}
	case queue.Ended, queue.SubscriptionsFull:
		s.fail(wire.Unsubscribed)
	default:
	}
	return 0
}

// write sends the frame of an event, unless events are held or the stream has ended.
func (s *consumerStream) write(e queue.Effect, frame func()) {
	switch {
	case s.holding:
		s.held = append(s.held, heldEvent{e, frame})
	case s.closingUntil == 0 && !s.ended:
		s.toClient(frame)
	}
}

// HoldEvents implements engine.ConsumerStream.
func (s *consumerStream) HoldEvents(hold bool) {
	held := s.held
	s.holding, s.held = hold, nil
	for _, e := range held {
		s.n.stats.rule(eventHeld)
		s.write(e.Effect, e.frame)
	}
}

// PolicyChanged implements engine.ConsumerStream. The frame changes nothing at the client, whose handlers extend their
// deliveries by their own times.
func (s *consumerStream) PolicyChanged() {
	if s.policy != nil {
		s.n.stats.rule(policyAnnounced)
		s.policy = new(s.r.queue.Delivery())
		s.write(queue.Effect{}, func() {})
	}
}

// revoke ends the stream because its client has lost the permission. The client has it again when it restarts.
func (s *consumerStream) revoke() {
	s.revoked = true
	s.fail(wire.NotAllowed)
	s.n.wake()
}

// Revoked implements engine.ConsumerStream.
func (s *consumerStream) Revoked() bool { return s.revoked && s.n.o.bug != "revokeFails" }

// From implements engine.ConsumerStream.
func (s *consumerStream) From() string { return s.client.String() }

// Settled implements engine.ConsumerStream.
func (s *consumerStream) Settled(f wire.Settled) { s.answer(f, false) }

// Extended implements engine.ConsumerStream.
func (s *consumerStream) Extended(f wire.Settled) { s.answer(f, true) }

func (s *consumerStream) answer(f wire.Settled, extends bool) {
	i := slices.IndexFunc(s.settling, func(r request) bool {
		return r.Offset == f.Offset && r.Attempt == f.Attempt && (r.Verb == queue.Extend) == extends
	})
	switch {
	case s.n.fs.Dead():
	case i < 0:
		s.n.fail("Q12 %v: the settle %+v of %v is answered twice, or was never sent", s.r, f, s.client)
	default:
		r := s.settling[i]
		s.settling = slices.Delete(s.settling, i, i+1)
		current := s.failure == wire.OK && !wait.Closed(s.term.Done())
		s.n.check.settleAnswered(s.r, r.of, r.Verb, f.Code, current, s.token != 0 && r.Verb != queue.Withdraw)
		s.toClient(func() { s.client.answered(r, f.Code) })
	}
}

// Dropped implements engine.ConsumerStream.
func (s *consumerStream) Dropped(err error) {
	if s.r.queue.LedElsewhere(err) {
		s.fail(wire.LedElsewhere)
	} else {
		s.fail(engine.Refusal(err).Code)
	}
}

// Overdue implements engine.ConsumerStream.
func (s *consumerStream) Overdue(why *wire.Error) { s.fail(why.Code) }

// PendingSettles implements engine.ConsumerStream.
func (s *consumerStream) PendingSettles() int { return len(s.settling) }
