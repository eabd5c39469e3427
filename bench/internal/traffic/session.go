package traffic

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"weida/internal/host/wait"
	"weida/workload/load"
)

// session is one run of a workload. When ctx ends, its connections close, which ends every wait.
type session struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	name    string
	urls    []string
	scale   float64
	dialled atomic.Int64
	running sync.WaitGroup // background work, and the closing of each connection

	queues  []string
	figures []Figure
}

func newSession(ctx context.Context, name string, urls []string, scale float64) *session {
	s := &session{name: name, urls: urls, scale: scale}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	return s
}

// finish closes the connections, and returns the first failure.
func (s *session) finish(err error) error {
	if cause := context.Cause(s.ctx); cause != nil {
		err = cause
	}
	s.cancel(nil)
	s.running.Wait()
	return err
}

// background runs f beside the workload. Its error ends the session.
func (s *session) background(f func() error) {
	s.running.Go(func() {
		if err := f(); err != nil {
			s.cancel(err)
		}
	})
}

// parallel calls f for 0 to n-1 at once. An error ends the session.
func (s *session) parallel(n int, f func(i int) error) error {
	var all errgroup.Group
	for i := range n {
		all.Go(func() error {
			err := f(i)
			if err != nil {
				s.cancel(err)
			}
			return err
		})
	}
	return all.Wait()
}

func (s *session) scaled(n int) int { return int(math.Ceil(float64(n) * s.scale)) }

// dial connects to the next node.
func (s *session) dial() (*amqp091.Connection, error) {
	return amqp091.DialConfig(s.urls[int(s.dialled.Add(1))%len(s.urls)], amqp091.Config{Heartbeat: time.Minute})
}

// closeTimeout limits the wait for the answer to connection.close.
const closeTimeout = 20 * time.Second

// channel opens a connection that lasts for the session, and returns its channel. setUp may be nil.
func (s *session) channel(setUp func(*amqp091.Channel) error) (*amqp091.Channel, error) {
	c, err := s.dial()
	if err != nil {
		return nil, err
	}
	s.running.Go(func() {
		<-s.ctx.Done()
		_ = c.CloseDeadline(time.Now().Add(closeTimeout)) // the workload has its result, or an earlier error
	})
	ch, err := c.Channel()
	if err == nil && setUp != nil {
		err = setUp(ch)
	}
	return ch, err
}

// channels calls channel n times.
func (s *session) channels(n int, setUp func(*amqp091.Channel) error) (list []*amqp091.Channel, _ error) {
	for range n {
		ch, err := s.channel(setUp)
		if err != nil {
			return nil, err
		}
		list = append(list, ch)
	}
	return list, nil
}

func withConfirms(ch *amqp091.Channel) error { return ch.Confirm(false) }

func withPrefetch(n int) func(*amqp091.Channel) error {
	return func(ch *amqp091.Channel) error { return ch.Qos(n, 0, false) }
}

func declareQuorum(ch *amqp091.Channel, name string) error {
	_, err := ch.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"})
	return err
}

func declareTemporary(ch *amqp091.Channel) (string, error) {
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	return q.Name, err
}

func (s *session) newName() string { return s.name + "-" + rand.Text()[:8] }

// queue declares a durable queue.
func (s *session) queue() (string, error) {
	name := s.newName()
	s.queues = append(s.queues, name)
	_, err := s.channel(func(ch *amqp091.Channel) error { return declareQuorum(ch, name) })
	return name, err
}

func (s *session) deleteQueues() error {
	c, err := s.dial()
	if err != nil {
		return err
	}
	ch, err := c.Channel()
	for i := 0; err == nil && i < len(s.queues); i++ {
		_, err = ch.QueueDelete(s.queues[i], false, false, false)
	}
	return errors.Join(err, c.Close())
}

// message returns a persistent message whose body must not be changed.
func (z sizes) message() amqp091.Publishing {
	body := new(load.Bodies).Next(z.min + mathrand.IntN(z.max-z.min+1))
	return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body}
}

// publish sends n messages on a channel with confirms, and waits for the confirms.
func publish(ch *amqp091.Channel, queue string, z sizes, n int) error {
	confirms := make([]*amqp091.DeferredConfirmation, n)
	for i := range confirms {
		var err error
		if confirms[i], err = ch.PublishWithDeferredConfirm("", queue, false, false, z.message()); err != nil {
			return err
		}
	}
	for _, c := range confirms {
		if !c.Wait() {
			return errors.New("a message was not confirmed")
		}
	}
	return nil
}

// filledQueue declares a durable queue, and publishes at least n messages to it.
func (s *session) filledQueue(n int, z sizes) (string, error) {
	const publishers, batch = 4, 250
	name, err := s.queue()
	if err != nil {
		return "", err
	}
	return name, s.parallel(publishers, func(int) error {
		ch, err := s.channel(withConfirms)
		for sent := 0; err == nil && sent*publishers < n; sent += batch {
			err = publish(ch, name, z, batch)
		}
		return err
	})
}

// rate records the figure for n events since a time.
func (s *session) rate(n int, since time.Time) {
	s.figures = append(s.figures, Figure{Name: s.name, Value: float64(n) / time.Since(since).Seconds(), Unit: "a second"})
}

// loopTime is how long repeat runs at full size.
const loopTime = 4 * time.Second

// repeat calls step again and again on each of n goroutines, and records the rate of steps.
func (s *session) repeat(n int, step func(i int) error) error {
	var steps atomic.Int64
	began, limit := time.Now(), time.Duration(s.scale*float64(loopTime))
	err := s.parallel(n, func(i int) (err error) {
		for ; err == nil && time.Since(began) < limit; steps.Add(1) {
			err = step(i)
		}
		return err
	})
	s.rate(int(steps.Load()), began)
	return err
}

// countdown is a number of deliveries that a workload waits for.
type countdown struct {
	left atomic.Int64
	done chan struct{}
}

func newCountdown(n int) *countdown {
	c := &countdown{done: make(chan struct{})}
	c.left.Store(int64(n))
	return c
}

func (c *countdown) count(amqp091.Delivery) error {
	if c.left.Add(-1) == 0 {
		close(c.done)
	}
	return nil
}

func (s *session) await(c *countdown) error {
	if !wait.For(s.ctx, c.done) {
		return context.Cause(s.ctx)
	}
	return nil
}

// consume calls handle for each delivery in the background. It then acknowledges the delivery.
func (s *session) consume(ch *amqp091.Channel, queue string, handle func(amqp091.Delivery) error) error {
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	s.background(func() error {
		for d := range deliveries {
			err := handle(d)
			if err == nil {
				err = d.Ack(false)
			}
			if err != nil {
				return err
			}
		}
		return errors.New("the broker has ended a consumer")
	})
	return nil
}
