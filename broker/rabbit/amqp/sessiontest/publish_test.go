//go:build full

package sessiontest

import (
	"bytes"
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
)

// outcome is what a publisher was told.
type outcome int

const (
	unanswered outcome = iota
	confirmed
	nacked
)

type message struct {
	route
	name    string
	from    *channel
	number  uint64 // among the publishes of its channel
	repeats int    // how often the body has the name
	sent    time.Time
	outcome outcome
}

// route says where a message goes, and of what kind it is.
type route struct {
	exchange, key string
	queues        []*queue
	delay         time.Duration
	streamed      bool // it also reaches the stream
	large         bool // its body has about 100 KB
	kept          bool // its publisher's node must confirm it, although its private queue is cut off
	immediate     bool // its expiration is 0
}

func (m *message) body() []byte { return bytes.Repeat([]byte(m.name+" "), m.repeats) }

// precedes reports whether m must be in a queue before another message. A due message comes from its exchange, and not
// from its channel.
func (m *message) precedes(other *message) bool {
	sameWay := m.from == other.from && (m.delay == 0) == (other.delay == 0)
	return sameWay && m.number < other.number && m.delay <= other.delay
}

// due reports whether each of the message's queues must have stored it, unless that queue was full.
func (m *message) due() bool {
	return m.outcome == confirmed || (m.outcome == unanswered && !m.from.round.uncertain)
}

// refusable reports whether one of the queues may refuse a message.
func (r route) refusable() bool {
	return slices.ContainsFunc(r.queues, func(q *queue) bool { return q.refuses })
}

func (s *session) anyRoute() route {
	if s.oneIn(3) {
		return route{exchange: fanout, queues: s.lastingQueues(), streamed: s.stream != nil}
	}
	switch q := s.anyQueue(); {
	case s.oneIn(8):
		return oneOf(s, s.hashedRoutes...)
	case s.oneIn(4) && !q.temporary():
		return s.delayedRoute(q)
	default:
		return s.routeTo(q)
	}
}

func (s *session) routeTo(q *queue) route {
	return route{key: q.key(), queues: []*queue{q}, immediate: !q.bounded() && !q.direct() && s.oneIn(6)}
}

func (s *session) publishBurst() {
	ch, r := s.anyChannel(), s.anyRoute()
	if ch == nil {
		return
	}
	for range oneOf(s, 1, 1, 2, 3, 6, 20) {
		s.publish(ch, r)
	}
}

// publishSteadily publishes while the next steps are taken.
func (s *session) publishSteadily() {
	ch, r := pick(s, s.channels, func(ch *channel) bool { return ch.tx == nil }), s.anyRoute()
	if ch == nil {
		return
	}
	pause := oneOf[time.Duration](s, 1, 2, 4) * (time.Millisecond + s.delay/4)
	for i := range oneOf[time.Duration](s, 16, 30) {
		s.after(i*pause, func() { s.publishUnlessPreparing(ch, r) })
	}
}

// publishUnlessPreparing is publish for a caller that may interrupt another step.
func (s *session) publishUnlessPreparing(ch *channel, r route) {
	if !slices.ContainsFunc(ch.conn.channels, (*channel).preparesConsumer) {
		s.publish(ch, r)
	}
}

func (s *session) publish(ch *channel, r route) {
	if ch.closing {
		return
	}
	ch.published++
	m := &message{route: r, name: s.newName("m"), from: ch, number: ch.published, repeats: 1, sent: time.Now()}
	if r.large {
		m.repeats = 20_000
	}
	var properties frame.Properties
	if r.immediate {
		properties.Expiration = "0"
	}
	if r.delay != 0 {
		properties.Headers = properties.Headers.With("x-delay", frame.Int(r.delay.Milliseconds()))
	}
	body := m.body()
	s.logf("%s > publish %d to %s: %s, %d bytes, expiration %q, delay %v",
		ch.name, m.number, r.exchange+r.key, m.name, len(body), properties.Expiration, r.delay)
	ch.writeMessage(&frame.BasicPublish{Exchange: r.exchange, RoutingKey: r.key}, properties, body)
	if ch.tx != nil {
		ch.tx.messages = append(ch.tx.messages, m)
		return
	}
	if ch.confirms {
		ch.unconfirmed[m.number] = m
	}
	s.enter(m)
}

func (ch *channel) writeMessage(m *frame.BasicPublish, properties frame.Properties, body []byte) {
	frames := frame.AppendMethod(nil, ch.number, m)
	frames = frame.AppendHeader(frames, ch.number, uint64(len(body)), properties.Append(nil))
	ch.conn.write(frame.AppendBody(frames, ch.number, body, frame.MaxSize))
}

func (s *session) handleConfirm(ch *channel, tag uint64, multiple bool, o outcome) {
	if ch.unconfirmed[tag] == nil {
		s.failf("%s gets a confirm for publish %d, which waits for none", ch.name, tag)
	}
	for number, m := range ch.unconfirmed {
		if number == tag || (multiple && number < tag) {
			m.outcome = o
			delete(ch.unconfirmed, number)
		}
	}
}

// transaction is what waits for a channel's next tx.commit.
type transaction struct {
	messages []*message
	settles  []*delivery
}

func (s *session) endTransaction() {
	ch := pick(s, s.channels, func(ch *channel) bool {
		return ch.tx != nil && len(ch.tx.messages)+len(ch.tx.settles) > 0
	})
	switch {
	case ch == nil:
	case s.oneIn(5):
		s.rollBack(ch)
	default:
		s.commit(ch)
	}
}

func (s *session) rollBack(ch *channel) {
	for _, d := range ch.tx.settles {
		d.atCommit = open
	}
	ch.tx = &transaction{}
	s.call(ch, &frame.TxRollback{})
}

func (s *session) commit(ch *channel) {
	tx := ch.tx
	ch.tx = &transaction{}
	applySettles := func() {
		for _, d := range tx.settles {
			d.end(d.atCommit)
		}
	}
	// The settles make room for the transaction's own messages, unless one of them requeues.
	requeues := slices.ContainsFunc(tx.settles, func(d *delivery) bool { return d.atCommit == requeued })
	if !requeues {
		applySettles()
	}
	for _, m := range tx.messages {
		s.enter(m)
		if m.refusable() {
			ch.round.mayFail = true
			ch.round.blamed = true
			ch.round.uncertain = true
		}
	}
	if requeues {
		applySettles()
	}
	// Only the control leader can say that a temporary queue is gone.
	asks := slices.ContainsFunc(tx.messages, func(m *message) bool { return m.queues[0].temporary() })
	if s.round.fault >= interruption || (asks && s.round.fault > transfer) {
		ch.round.mayTimeOut = true
		ch.round.uncertain = true
	}
	committed := s.call(ch, &frame.TxCommit{})
	if committed {
		for _, m := range tx.messages {
			m.outcome = confirmed
		}
	}
}

// uncommittedBytes returns how much memory a node may hold for open transactions.
func (s *session) uncommittedBytes(node int) (sum int64) {
	const overhead = 1024 + 32 // with the routing key and the properties
	for _, ch := range s.channels {
		if ch.tx != nil && ch.conn.node == node {
			for _, m := range ch.tx.messages {
				sum += int64(len(m.body())) + overhead
				if m.delay != 0 {
					sum += 2 * delayHeaderBytes // properties count twice
				}
			}
		}
	}
	return sum
}
