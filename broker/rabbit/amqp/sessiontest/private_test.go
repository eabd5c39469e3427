//go:build full

package sessiontest

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
)

// Exclusive queues and direct replies are private: they end with one connection. Each confirmed copy must reach them,
// or that connection must end. Only an outage, or a stop of its own node, may end it.

const (
	replyTo      = "amq.rabbitmq.reply-to"
	requestQueue = "requests"
	// noteTime is how long a node may take to close a connection that has missed a copy.
	noteTime = 17 * time.Second
)

func (q *queue) private() bool { return q.owner != nil }

func (q *queue) direct() bool { return q.address != "" }

// key returns the routing key that reaches the queue.
func (q *queue) key() string {
	if q.direct() {
		return q.address
	}
	return q.name
}

// source returns the name that the queue's consumers ask for.
func (q *queue) source() string {
	if q.direct() {
		return replyTo
	}
	return q.name
}

// hasReplies reports whether the session uses direct replies, which cost a queue on each node.
func (s *session) hasReplies() bool { return s.seed%3 == 1 }

// openReplyQueues makes each node create its queue for replies. That queue and its goroutines outlast the requesters.
func (s *session) openReplyQueues() {
	if !s.hasReplies() {
		return
	}
	for node := range nodes {
		c := s.connect(node)
		s.call(s.openPlainChannel(c), &frame.BasicConsume{Queue: replyTo, NoAck: true})
		s.disconnect(c)
	}
	s.runFor(silence)
}

func (s *session) awaitReplies() {
	c := s.anyConnection()
	if c != nil && s.hasReplies() && s.round.fault == none && !slices.ContainsFunc(s.queues, (*queue).direct) {
		s.addRequester(c)
	}
}

// addRequester consumes direct replies on a new channel. The observer takes its request, which has the address.
func (s *session) addRequester(c *connection) *queue {
	ch := s.openPlainChannel(c)
	q := &queue{name: s.newName("replies"), policy: plain, owner: c, address: replyTo}
	q.user = &consumer{ch: ch, queue: q, noAck: true}
	s.startConsumer(q.user)
	ch.writeMessage(&frame.BasicPublish{RoutingKey: requestQueue}, frame.Properties{ReplyTo: replyTo}, []byte("request"))
	s.call(ch, &frame.ChannelFlow{Active: true})
	request, found, err := s.observer.channel.Get(requestQueue, true)
	if !found {
		s.failf("the request of %s is missing: %v", ch.name, err)
	}
	q.address = request.ReplyTo
	s.queues = append(s.queues, q)
	return q
}

// anyPrivateQueue returns one that is in use, or a new one. It returns nil if no channel can have one.
func (s *session) anyPrivateQueue() *queue {
	q := pick(s, s.queues, func(q *queue) bool { return q.private() && !q.abandoned() })
	ch := pick(s, s.channels, (*channel).mayConsume)
	switch {
	case q != nil || ch == nil:
	case s.hasReplies():
		q = s.addRequester(ch.conn)
	default:
		q = s.declareOn(ch, plain, true)
		if s.oneIn(2) {
			s.consumeFrom(ch, q)
		}
	}
	return q
}

// cutSubscriber cuts off the node of a private queue, while a client of another node publishes to that queue.
func (s *session) cutSubscriber() {
	if s.round.fault != none {
		return
	}
	q := s.anyPrivateQueue()
	if q == nil {
		return
	}
	from, length := s.otherNode(q.owner.node), s.anyCutLength()
	ch := s.openPlainChannel(s.connect(from))
	if !s.oneIn(4) {
		s.selectConfirms(ch)
	}
	switch s.random.IntN(5) {
	case 0, 1:
		s.isolateFor(q.owner.node, length)
	case 2, 3:
		s.separateFor(from, q.owner.node, length)
	default:
		length = 6 * time.Second
		s.restartDuringCut(from, q.owner.node, length)
	}
	for range oneOf(s, 1, 3, 8) {
		r := s.routeTo(q)
		r.kept = true
		s.after(time.Duration(s.random.Int64N(int64(length))), func() { s.publishUnlessPreparing(ch, r) })
	}
}

// restartDuringCut cuts one node off. After a while it stops or kills another, and with that one its kept copies.
func (s *session) restartDuringCut(restarted, cut int, after time.Duration) {
	s.beginFault(outage, "n%d is cut off, and n%d restarts after %v", cut+1, restarted+1, after)
	s.isolate(cut)
	killed := s.oneIn(2)
	s.after(after, func() {
		if killed {
			s.killProcess(restarted, s.heal)
		} else {
			s.stopAndStart(restarted, s.heal)
		}
	})
}

// mayHaveRefusedACopy reports whether a fault may have sent a connection's queue more kept copies than it takes. Those
// are confirmed, so the connection has to end.
func (s *session) mayHaveRefusedACopy(c *connection) bool {
	overfull := func(q *queue) bool { return q.owner == c && q.refuses && q.bounded() && len(q.entries) > q.maxLength }
	return s.round.fault >= disruption && slices.ContainsFunc(s.queues, overfull)
}

// awaitNotes lets the closes that an outage causes come in its own round.
func (s *session) awaitNotes() {
	if s.round.fault == outage && slices.ContainsFunc(s.queues, (*queue).private) {
		s.runFor(noteTime)
	}
}

// missingCopy returns an error while another node may still keep a copy for a private queue.
func (s *session) missingCopy(q *queue) error {
	if !q.private() || q.bounded() || s.mayLoseUnseen(q) {
		return nil
	}
	for _, e := range q.entries {
		if e.due() && !e.stored && !e.expires() {
			return fmt.Errorf("%s has not arrived, and %s is still open", e, q.owner.name)
		}
	}
	return nil
}
