//go:build full

package sessiontest

import (
	"slices"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
)

const (
	deadLetterQueue = "dead"
	fanout          = "all" // the exchange to which all but the temporary queues are bound
	unlimited       = 1 << 20
)

// policy is what a queue is declared with.
type policy struct {
	maxLength    int
	ttl          int  // in milliseconds
	refuses      bool // x-overflow is reject-publish
	retries      bool // it delays the messages that return
	singleActive bool
	deadLetters  bool
}

var plain = policy{maxLength: unlimited, ttl: unlimited}

var queueKinds = []policy{
	plain,
	plain,
	{maxLength: unlimited, ttl: unlimited, retries: true},
	{maxLength: unlimited, ttl: 0},
	{maxLength: unlimited, ttl: 0},
	{maxLength: unlimited, ttl: 200},
	{maxLength: 0, ttl: unlimited},
	{maxLength: 1, ttl: unlimited},
	{maxLength: 4, ttl: unlimited},
	{maxLength: 2, ttl: unlimited, refuses: true},
}

// bounded reports whether the queue gives up messages for which no consumer has room.
func (p policy) bounded() bool { return p.maxLength != unlimited || p.ttl != unlimited }

func (p policy) arguments() (t frame.Table) {
	if p.maxLength != unlimited {
		t = t.With("x-max-length", frame.Int(int64(p.maxLength)))
	}
	if p.ttl != unlimited {
		t = t.With("x-message-ttl", frame.Int(int64(p.ttl)))
	}
	if p.refuses {
		t = t.With("x-overflow", frame.String("reject-publish"))
	}
	if p.retries {
		t = t.With("x-queue-type", frame.String("quorum"))
		t = t.With("x-delivery-limit", frame.Int(-1))
		t = t.With("x-delayed-retry-type", frame.String("all"))
		t = t.With("x-delayed-retry-min", frame.Int(40))
	}
	if p.singleActive {
		t = t.With("x-single-active-consumer", frame.Bool(true))
	}
	if p.deadLetters {
		t = t.With("x-dead-letter-exchange", frame.String(""))
		t = t.With("x-dead-letter-routing-key", frame.String(deadLetterQueue))
	}
	return t
}

type queue struct {
	policy
	name  string
	owner *connection // of an exclusive queue
	user  *consumer   // the only consumer of an auto-delete queue, or of direct replies
	// address is set if the queue stands for a requester's direct replies. The observer cannot see those.
	address string

	entries   []*entry // the ledger: the messages that it may have, in the order of their publishes
	paused    bool
	term      uint64 // of its leader, when the observer last looked
	reordered bool   // a fault may have changed the order in which its consumers become active
	round     queueRound
}

type queueRound struct {
	paused    bool // at any time
	pausing   bool // the pause has begun in this round
	purged    bool
	newLeader bool
	replaced  bool       // a single active consumer may have lost its place and its messages, without notice
	requeued  bool       // a client has returned a message
	gets      []*channel // one for each basic.get
	blindGets []*channel // one for each basic.get with no-ack
	delivered int
	overtaken []*entry // a consumer got these after later messages of their publishers
}

func (s *session) declareQueues() {
	ch := s.openPlainChannel(s.connect(0))
	s.call(ch, &frame.ExchangeDeclare{Exchange: fanout, Type: "fanout", Durable: true})
	s.call(ch, &frame.QueueDeclare{Queue: deadLetterQueue, Durable: true})
	if s.hasReplies() {
		s.MakeQueue(requestQueue, control.QueueSpec{Replicas: 1})
	}
	declare := func(name string, arguments frame.Table) {
		s.call(ch, &frame.QueueDeclare{Queue: name, Durable: true, Arguments: arguments})
		s.call(ch, &frame.QueueBind{Queue: name, Exchange: fanout})
	}
	for range oneOf(s, 1, 2, 3) {
		q := &queue{name: s.newName("q"), policy: oneOf(s, queueKinds...)}
		q.singleActive = s.oneIn(5)
		q.deadLetters = s.oneIn(2)
		declare(q.name, q.arguments())
		s.queues = append(s.queues, q)
	}
	s.declareFurtherExchanges(ch)
	if s.oneIn(3) {
		s.stream = newStream()
		declare(streamName, frame.Table{}.With("x-queue-type", frame.String("stream")))
	}
	s.endRound()
}

// declareTemporary declares an exclusive queue, or an auto-delete queue with its consumer.
func (s *session) declareTemporary() {
	ch := pick(s, s.channels, (*channel).mayConsume)
	if ch != nil && s.round.fault == none && !slices.ContainsFunc(s.queues, (*queue).temporary) {
		s.declareOn(ch, oneOf(s, queueKinds...), s.oneIn(2))
	}
}

func (s *session) declareOn(ch *channel, p policy, exclusive bool) *queue {
	p.retries = false // a quorum queue cannot be temporary
	q := &queue{name: s.newName("temporary"), policy: p}
	s.call(ch, &frame.QueueDeclare{
		Queue: q.name, Exclusive: exclusive, AutoDelete: !exclusive, Durable: !exclusive, Arguments: q.arguments(),
	})
	if exclusive {
		q.owner = ch.conn
	} else {
		q.user = s.consumeFrom(ch, q)
	}
	s.queues = append(s.queues, q)
	return q
}

func (q *queue) temporary() bool { return q.owner != nil || q.user != nil }

// abandoned reports whether a temporary queue has lost its connection or its consumer.
func (q *queue) abandoned() bool {
	return (q.owner != nil && q.owner.ended) || (q.user != nil && !q.user.running())
}

// serves reports whether a channel may take messages from the queue.
func (q *queue) serves(ch *channel) bool {
	return !q.temporary() || (q.owner == ch.conn && !q.direct())
}

func (s *session) queueNamed(name string) *queue {
	return s.queues[slices.IndexFunc(s.queues, func(q *queue) bool { return q.name == name })]
}

func (s *session) lastingQueues() []*queue {
	return filter(s.queues, func(q *queue) bool { return !q.temporary() })
}

func (s *session) anyQueue() *queue {
	if s.oneIn(5) {
		return oneOf(s, s.queues...)
	}
	return s.round.focus
}
