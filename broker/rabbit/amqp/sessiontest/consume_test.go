//go:build full

package sessiontest

import (
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
)

// consumer is a consumer of a queue. The session keeps it until the end of the round in which it stops.
type consumer struct {
	tag      string
	ch       *channel
	queue    *queue
	noAck    bool
	limit    int           // its own prefetch count
	workTime time.Duration // after which it acks each delivery; with 0, it leaves them to the steps

	shares     bool // it has shared its channel's global prefetch count with another consumer
	started    bool // it has basic.consume-ok
	cancelling bool
	cancelled  bool
	latest     map[*channel]*message // the last new message that it has got from each publisher
	round      consumerRound
}

type consumerRound struct {
	held     int  // its unsettled deliveries when the round began
	room     int  // for further ones, at that time
	limit    span // of its own prefetch count
	lowered  bool // a basic.qos may have taken back credit
	forced   bool // an operator has closed it
	received []*entry
	fresh    []*entry // those of them that no client has had before in this round
	settled  int
}

func (k *consumer) beginRound() {
	k.round = consumerRound{held: k.held(), room: k.room(), limit: span{k.limit, k.limit}}
}

func (k *consumer) running() bool { return !k.cancelling && !k.ch.closing }

func (k *consumer) held() int {
	return len(filter(k.ch.unsettled, func(d *delivery) bool { return d.consumer == k }))
}

// room returns how many more deliveries the prefetch counts allow.
func (k *consumer) room() int {
	if k.noAck {
		return unlimited
	}
	return max(0, min(k.limit-k.held(), k.ch.prefetch.global-k.ch.held()))
}

// consumersOf returns those that a queue has had in this round, the oldest first.
func (s *session) consumersOf(q *queue) []*consumer {
	return filter(s.consumers, func(k *consumer) bool { return k.queue == q })
}

// limitedOn returns the consumers of this round to which a channel's prefetch counts apply.
func (s *session) limitedOn(ch *channel) []*consumer {
	return filter(s.consumers, func(k *consumer) bool { return k.ch == ch && !k.noAck })
}

func (s *session) consumerTagged(tag string) *consumer {
	i := slices.IndexFunc(s.consumers, func(k *consumer) bool { return k.tag == tag && !k.cancelled })
	if i < 0 {
		s.failf("the node uses the consumer %s after its end", tag)
	}
	return s.consumers[i]
}

func (s *session) consume() {
	ch, q := pick(s, s.channels, (*channel).mayConsume), s.anyQueue()
	if ch != nil && q.serves(ch) && len(s.consumersOf(q)) < oneOf(s, 1, 3, 4) {
		s.consumeFrom(ch, q)
	}
}

func (s *session) consumeFrom(ch *channel, q *queue) *consumer {
	if ch.prefetch.undoable || (ch.prefetch.global == unlimited && !s.oneIn(4)) {
		s.setPrefetch(ch, s.anyCount())
	}
	k := &consumer{ch: ch, queue: q, noAck: s.oneIn(7)}
	if ch.tx == nil {
		k.workTime = oneOf[time.Duration](s, 0, 0, 0, 1, 10) * time.Millisecond
	}
	s.startConsumer(k)
	return k
}

func (s *session) startConsumer(k *consumer) {
	k.tag = s.newName("k")
	k.limit = k.ch.prefetch.take()
	k.latest = make(map[*channel]*message)
	k.round.limit = span{k.limit, k.limit}
	s.consumers = append(s.consumers, k)
	limited := s.limitedOn(k.ch)
	for _, other := range limited {
		other.shares = other.shares || len(limited) > 1
	}
	k.started = s.call(k.ch, &frame.BasicConsume{Queue: k.queue.source(), ConsumerTag: k.tag, NoAck: k.noAck})
}

func (s *session) cancel() {
	k := pick(s, s.consumersOf(s.anyQueue()), (*consumer).running)
	if k == nil {
		return
	}
	k.cancelling = true
	s.call(k.ch, &frame.BasicCancel{ConsumerTag: k.tag})
	k.cancelled = true
}

func (s *session) handleCancel(tag string) {
	k := s.consumerTagged(tag)
	if !k.round.forced && !(k.queue.temporary() && k.ch.conn.mayEnd) {
		s.failf("%s is cancelled without a cause", tag)
	}
	k.cancelling = true
	k.cancelled = true
}

func (s *session) handleDeliver(ch *channel, m *frame.BasicDeliver, in *incoming) {
	d := s.newDelivery(ch, m.DeliveryTag, m.Redelivered)
	if m.ConsumerTag[0] == 'r' {
		s.handleRead(d, m.ConsumerTag, in)
		return
	}
	k := s.consumerTagged(m.ConsumerTag)
	d.consumer = k
	s.recordDelivery(k.queue, d, in.body)
	s.checkDelay(d.entry, in.headers)
	k.round.received = append(k.round.received, d.entry)
	s.checkActive(k)
	if !k.noAck {
		ch.round.received++
		s.checkPrefetch(k)
	}
	d.endIfDone(k.noAck)
	if k.workTime > 0 {
		s.after(k.workTime, func() { s.ackIfOpen(d) })
	}
}

func (s *session) ackIfOpen(d *delivery) {
	if d.state == open {
		s.settle(d, acked, false)
	}
}

// checkActive checks that only the oldest consumer gets messages, if the queue has a single active consumer.
func (s *session) checkActive(k *consumer) {
	if !k.queue.singleActive || k.queue.reordered {
		return
	}
	all := s.consumersOf(k.queue)
	for _, older := range all[:slices.Index(all, k)] {
		if older.running() && !older.ch.round.uncertain {
			s.failf("%s gets a message while %s is the single active consumer", k.tag, older.tag)
		}
	}
}

func (s *session) get() {
	ch, q := s.anyChannel(), s.anyQueue()
	if ch == nil || !q.serves(ch) || q.singleActive {
		return
	}
	request := &frame.BasicGet{Queue: q.name, NoAck: s.oneIn(4)}
	q.round.gets = append(q.round.gets, ch)
	if request.NoAck {
		q.round.blindGets = append(q.round.blindGets, ch)
	}
	mustFind := !s.round.busy && !q.paused && q.ready() > 0
	s.call(ch, request)
	if mustFind && q.round.delivered == 0 {
		s.failf("basic.get finds none of the %d ready messages of %s", q.ready(), q.name)
	}
}

func (s *session) handleGetOk(ch *channel, m *frame.BasicGetOk, in *incoming) {
	request, ok := ch.request.(*frame.BasicGet)
	if !ok {
		s.failf("%s gets basic.get-ok without a request", ch.name)
	}
	ch.request = nil
	d := s.newDelivery(ch, m.DeliveryTag, m.Redelivered)
	s.recordDelivery(s.queueNamed(request.Queue), d, in.body)
	d.endIfDone(request.NoAck)
}
