package amqpload

import (
	"errors"
	"fmt"
	"sync"

	"github.com/rabbitmq/amqp091-go"
)

// Producer publishes persistent messages to one queue, on its own channel with publisher confirms.
type Producer struct {
	Channel *amqp091.Channel
	queue   string

	mu      sync.Mutex
	pending map[uint64]func(error) // the callbacks of unconfirmed messages, by delivery tag
}

// OpenProducer opens a channel for a queue.
func OpenProducer(conn Opener, queue string) (*Producer, error) {
	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	if err := channel.Confirm(false); err != nil {
		return nil, errors.Join(err, channel.Close())
	}
	p := &Producer{Channel: channel, queue: queue, pending: make(map[uint64]func(error))}
	go p.answer(channel.NotifyPublish(make(chan amqp091.Confirmation, 256)),
		channel.NotifyClose(make(chan *amqp091.Error, 1)))
	return p, nil
}

// Send publishes through the default exchange. Unless it fails, done is called once. Calls must not overlap.
func (p *Producer) Send(body []byte, done func(error)) error {
	tag := p.Channel.GetNextPublishSeqNo()
	p.mu.Lock()
	p.pending[tag] = done
	p.mu.Unlock()
	err := p.Channel.Publish("", p.queue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body})
	if err != nil && p.take(tag) == nil {
		return nil // answer has given the error to done
	}
	return err
}

// take removes the callback of a message and returns it, or nil if the message has been answered.
func (p *Producer) take(tag uint64) func(error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	done := p.pending[tag]
	delete(p.pending, tag)
	return done
}

// answer calls the callbacks until the channel closes, and then fails the remaining messages.
func (p *Producer) answer(confirms <-chan amqp091.Confirmation, closed <-chan *amqp091.Error) {
	for c := range confirms {
		var err error
		if !c.Ack {
			err = errors.New("the broker answered with basic.nack")
		}
		if done := p.take(c.DeliveryTag); done != nil {
			done(err)
		}
	}
	err := errors.New("the channel closed before the confirm")
	if cause := <-closed; cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, done := range p.pending {
		done(err)
	}
	clear(p.pending)
}
