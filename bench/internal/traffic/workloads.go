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
	return s.repeat(len(channels), func(i int) error { return publish(channels[i], queue, z, 1) })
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
	err = s.parallel(len(channels), func(i int) error { return s.consume(channels[i], queue, left.count) })
	err = errors.Join(err, s.await(left))
	s.rate(messages, began)
	return err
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
	err = s.consume(channels[0], queue, func(d amqp091.Delivery) error {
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
	s.figures = append(s.figures, Figure{s.name + "-p50", took[n/2], "ms"}, Figure{s.name + "-p99", took[n*99/100], "ms"})
	return nil
}

// calls has a client that sends a request to a server, and waits for the reply in a temporary queue.
func (s *session) calls(queuePerCall bool) error {
	queue, err := s.queue()
	if err != nil {
		return err
	}
	channels, err := s.channels(2, nil)
	if err != nil {
		return err
	}
	server, caller := channels[0], channels[1]
	err = s.consume(server, queue, func(d amqp091.Delivery) error {
		return server.Publish("", d.ReplyTo, false, false, amqp091.Publishing{Body: d.Body})
	})
	if err != nil {
		return err
	}
	var replyTo string
	var replies <-chan amqp091.Delivery
	return s.repeat(1, func(int) (err error) {
		if replies == nil || queuePerCall {
			if replyTo, err = declareTemporary(caller); err != nil {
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
		if queuePerCall {
			return caller.Cancel(replyTo, false)
		}
		return nil
	})
}
