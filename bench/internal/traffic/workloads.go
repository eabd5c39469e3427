package traffic

import (
	"errors"
	"slices"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// publishers has n clients that each wait for the confirm of one message before they send the next.
func (s *session) publishers(n int, z sizes) error {
	queue, err := s.queue()
	if err != nil {
		return err
	}
	channels, err := s.channels(s.scaled(n), withConfirms)
	if err != nil {
		return err
	}
	return s.repeat(len(channels), func(i int) error { return publish(channels[i], "", queue, z, 1) })
}

// drain has workers that take a backlog, and acknowledge each message.
func (s *session) drain(messages, workers, prefetch int, z sizes) error {
	messages = s.scaled(messages)
	queue, err := s.filledQueue(messages, z)
	if err != nil {
		return err
	}
	channels, err := s.channels(s.scaled(workers), withPrefetch(prefetch))
	if err != nil {
		return err
	}
	left, began := newCountdown(messages), time.Now()
	err = s.parallel(len(channels), func(i int) error { return s.consume(channels[i], queue, true, left.count) })
	err = errors.Join(err, s.await(left))
	s.rate("", messages, began)
	return err
}

// get polls for one message at a time, and acknowledges it.
func (s *session) get() error {
	queue, err := s.filledQueue(s.scaled(20_000), small)
	if err != nil {
		return err
	}
	ch, err := s.channel(nil)
	if err != nil {
		return err
	}
	return s.repeat(1, func(int) error {
		d, found, err := ch.Get(queue, false)
		if err != nil || !found {
			return errors.Join(err, errors.New("basic.get has returned no message"))
		}
		return d.Ack(false)
	})
}

// steady sends 1,000 messages a second. A latency counts from the time at which its message was due to be sent.
func (s *session) steady() error {
	const interval = time.Millisecond
	queue, err := s.queue()
	if err != nil {
		return err
	}
	channels, err := s.channels(2, withPrefetch(100))
	if err != nil {
		return err
	}
	var took []float64
	n := s.scaled(int(loopTime / interval))
	left, began := newCountdown(n), time.Now().Add(100*interval)
	err = s.consume(channels[0], queue, true, func(d amqp091.Delivery) error {
		due, _ := d.Headers["due"].(int64)
		took = append(took, (time.Since(began)-time.Duration(due)).Seconds()*1000)
		return left.count(d)
	})
	for i := 0; err == nil && i < n; i++ {
		due, m := time.Duration(i)*interval, small.message()
		time.Sleep(due - time.Since(began))
		m.Headers = amqp091.Table{"due": int64(due)}
		err = channels[1].Publish("", queue, false, false, m)
	}
	if err != nil {
		return err
	}
	if err := s.await(left); err != nil {
		return err
	}
	slices.Sort(took)
	s.figures = append(s.figures, Figure{s.name + "-p50", took[n/2], true}, Figure{s.name + "-p99", took[n*99/100], true})
	return nil
}

// calls has a client that sends a request to a server, and waits for the reply in a temporary queue.
func (s *session) calls(queuePerCall bool) error { return s.callsWith(declareTemporary, queuePerCall) }

// directCalls is calls with a new consumer of direct reply-to for each request.
func (s *session) directCalls() error {
	return s.callsWith(func(*amqp091.Channel) (string, error) { return "amq.rabbitmq.reply-to", nil }, true)
}

func (s *session) callsWith(replyQueue func(*amqp091.Channel) (string, error), consumerPerCall bool) error {
	queue, err := s.queue()
	if err != nil {
		return err
	}
	channels, err := s.channels(2, nil)
	if err != nil {
		return err
	}
	server, caller := channels[0], channels[1]
	err = s.consume(server, queue, true, func(d amqp091.Delivery) error {
		return server.Publish("", d.ReplyTo, false, false, amqp091.Publishing{Body: d.Body})
	})
	if err != nil {
		return err
	}
	var replyTo string
	var replies <-chan amqp091.Delivery
	return s.repeat(1, func(int) (err error) {
		if replies == nil || consumerPerCall {
			if replyTo, err = replyQueue(caller); err != nil {
				return err
			}
			if replies, err = caller.Consume(replyTo, replyTo, true, false, false, false, nil); err != nil {
				return err
			}
		}
		m := small.message()
		m.ReplyTo = replyTo
		if err := caller.Publish("", queue, false, false, m); err != nil {
			return err
		}
		if _, ok := <-replies; !ok {
			return errors.New("the consumer of replies has ended")
		}
		if consumerPerCall {
			return caller.Cancel(replyTo, false)
		}
		return nil
	})
}

// connectAndPublish has eight clients that connect and declare the queue for each message, as PHP pages do.
func (s *session) connectAndPublish() error {
	queue, err := s.queue()
	if err != nil {
		return err
	}
	return s.repeat(8, func(int) error {
		c, err := s.dial()
		if err != nil {
			return err
		}
		ch, err := c.Channel()
		if err == nil {
			err = errors.Join(declareQuorum(ch, queue), withConfirms(ch), publish(ch, "", queue, small, 1))
		}
		return errors.Join(err, c.Close())
	})
}

// declareAtOnce has 100 clients that each declare a new durable queue at the same time.
func (s *session) declareAtOnce() error {
	channels, err := s.channels(s.scaled(100), nil)
	if err != nil {
		return err
	}
	for range channels {
		s.queues = append(s.queues, s.newName())
	}
	defer s.rate("", len(channels), time.Now())
	return s.parallel(len(channels), func(i int) error { return declareQuorum(channels[i], s.queues[i]) })
}

// fanOut records the rate at which subscribers bind new queues, one after the other, and that of the delivered copies.
func (s *session) fanOut(subscribers int, temporary bool) error {
	const batch = 20
	batches := s.scaled(100_000 / subscribers / batch)
	subscribers = s.scaled(subscribers)
	copies, exchange := batches*batch*subscribers, s.newName()
	out, err := s.channel(func(ch *amqp091.Channel) error {
		return errors.Join(withConfirms(ch), ch.ExchangeDeclare(exchange, "fanout", true, true, false, false, nil))
	})
	left, began := newCountdown(copies), time.Now()
	for i := 0; err == nil && i < subscribers; i++ {
		_, err = s.channel(func(ch *amqp091.Channel) error { return s.subscribe(ch, exchange, temporary, left) })
	}
	if err != nil {
		return err
	}
	s.rate("-subscribe", subscribers, began)
	time.Sleep(time.Duration(s.scale * float64(time.Second)))
	began = time.Now()
	for range batches {
		if err := publish(out, exchange, "", small, batch); err != nil {
			return err
		}
	}
	err = s.await(left)
	s.rate("", copies, began)
	return err
}

func (s *session) subscribe(ch *amqp091.Channel, exchange string, temporary bool, left *countdown) (err error) {
	var queue string
	if temporary {
		queue, err = declareTemporary(ch)
	} else {
		queue, err = s.queue()
	}
	if err != nil {
		return err
	}
	if err := ch.QueueBind(queue, "", exchange, false, nil); err != nil {
		return err
	}
	return s.consume(ch, queue, false, left.count)
}
