//go:build full

package sessiontest

import (
	"fmt"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// observer looks at the queues between two rounds, and changes nothing.
type observer struct {
	client  *client.Client
	conn    *amqp091.Connection
	channel *amqp091.Channel
}

func (s *session) connectObserver() {
	s.observer.close()
	conn, err := amqp091.DialConfig("amqp://"+s.Nodes[0].AMQPAddr().String(), amqp091.Config{Dial: virtual.Dial})
	s.Check(err)
	ch, err := conn.Channel()
	s.Check(err)
	s.observer = &observer{s.Dial(s.OptionsFrom(0)), conn, ch}
}

func (o *observer) close() {
	if o != nil {
		o.client.Close()
		o.conn.Close()
	}
}

// countConsumers returns an error unless a queue counts those consumers that the clients have.
func (s *session) countConsumers(q *queue) error {
	if q.temporary() { // a declare would be refused, or would keep the queue
		return nil
	}
	declared, err := s.observer.channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
	want := len(filter(s.consumersOf(q), (*consumer).running))
	if err == nil && declared.Consumers != want {
		return fmt.Errorf("%s counts %d consumers instead of %d", q.name, declared.Consumers, want)
	}
	return err
}

// observe notes where the messages of a queue are, and checks the order in which they are stored.
func (s *session) observe(q *queue) error {
	if q.direct() {
		for _, e := range q.entries {
			e.place = absent
		}
		return nil
	}
	if err := s.countConsumers(q); err != nil {
		return err
	}
	live := s.Live(q.name)
	if live.Leader == "" || live.Dead > 0 || live.Delayed > 0 {
		return fmt.Errorf("%s lacks a leader, or keeps dead or delayed messages: %+v", q.name, live)
	}
	q.round.newLeader = q.round.newLeader || live.Term != q.term
	q.term = live.Term
	for _, e := range q.entries {
		e.place = absent
	}
	var earlier []*entry
	for d, err := range s.observer.client.Peek(s.Ctx, q.name, client.PeekOptions{Details: true}) {
		if err != nil {
			return err
		}
		e := s.sighted(q, s.Body(d))
		if i := slices.IndexFunc(earlier, func(x *entry) bool { return x == e || e.precedes(x.message) }); i >= 0 {
			s.failf("%s is stored after %s", e, earlier[i])
		}
		earlier = append(earlier, e)
		e.place = ready
		e.attempts = int(d.Attempt)
		if d.Details.Held {
			e.place = held
			e.attempts--
		}
	}
	after := s.Live(q.name)
	if after.In != live.In || after.Ready != live.Ready || after.Unsettled != live.Unsettled {
		return fmt.Errorf("%s keeps changing", q.name)
	}
	return nil
}

func (s *session) observeDeadLetters() error {
	for d, err := range s.observer.client.Peek(s.Ctx, deadLetterQueue, client.PeekOptions{From: s.nextDeadLetter}) {
		if err != nil {
			return err
		}
		e := s.sighted(s.queueNamed(d.Headers.Get(wire.HeaderOriginQueue)), s.Body(d))
		if e.death != "" {
			s.failf("%s has two dead letters", e)
		}
		e.death = d.Headers.Get(wire.HeaderReason)
		s.logf("%s is a dead letter: %s", e, e.death)
		s.nextDeadLetter = d.Offset + 1
	}
	return nil
}
