package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

// consumeMax limits the wait for a consumer. RabbitMQ does not answer while a queue has no leader.
const consumeMax = 15 * time.Second

// consumer is what the sources of queues and of streams have in common.
type consumer struct {
	remote    *remote
	conn      *connection
	ch        *amqp.Channel
	guarantee driver.Guarantee
	inbox     *inbox

	mu      sync.Mutex
	settled uint64          // every delivery tag up to this one is acknowledged or rejected
	ahead   map[uint64]bool // the settled tags after it
}

// queueSource reads a classic or quorum queue.
type queueSource struct {
	*consumer
	started bool
}

// OpenSource connects and finds out the queue's type.
func (r *remote) OpenSource(ctx context.Context, o driver.Options) (_ driver.Source, err error) {
	if r.undecodable.Load() {
		final := *errUndecodable
		final.Final = true
		return nil, &final
	}
	conn, err := r.dial(ctx, o)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			conn.close()
		}
	}()
	if err := r.checkExists(ctx, conn); err != nil {
		return nil, err
	}
	kind, err := askType(ctx, conn, r.queue)
	if err != nil {
		return nil, err
	}
	c := &consumer{
		remote: r, conn: conn, guarantee: sourceGuarantee(kind), inbox: newInbox(conn.socket),
		ahead: make(map[uint64]bool),
	}
	err = conn.call(ctx, func() (err error) {
		if c.ch, err = conn.Channel(); err != nil {
			return err
		}
		return c.ch.Qos(min(max(o.Window, 1), math.MaxUint16), 0, false)
	})
	switch {
	case err != nil:
		return nil, err
	case kind == typeStream:
		return r.openStream(ctx, c, o)
	case r.hasStartAt:
		return nil, &driver.Error{
			Reason: driver.Refused, Err: fmt.Errorf("queue %q is not a stream and has no offsets", r.queue),
			Advice: "remove policy.startAt",
		}
	}
	return &queueSource{consumer: c}, nil
}

// Receive starts the consumer at its first call. A quorum queue drops a message after too many deliveries, so a source
// that is only opened and closed must cause none.
func (s *queueSource) Receive(ctx context.Context) ([]driver.Received, error) {
	if !s.started {
		s.started = true
		// The default priority changes nothing in a queue, but a stream refuses it. One that askType has missed, or that
		// has replaced the queue since, would otherwise deliver only its new messages.
		if err := s.consume(ctx, amqp.Table{"x-priority": int32(0)}, receivedFromQueue); err != nil {
			return nil, err
		}
	}
	return s.next(ctx)
}

// Reject sends the message to the queue's dead-letter exchange. RabbitMQ drops it if there is none.
func (s *queueSource) Reject(ctx context.Context, m driver.Received, _ error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markSettled(m.Tag)
	return s.conn.call(ctx, func() error { return s.ch.Reject(m.Tag, false) })
}

func (c *consumer) consume(ctx context.Context, args amqp.Table, convert func(*amqp.Delivery) driver.Received) error {
	late := time.AfterFunc(consumeMax, func() {
		c.conn.fail(&driver.Error{
			Reason: driver.Unreachable, Err: fmt.Errorf("RabbitMQ did not start the consumer within %v", consumeMax),
			Advice: "check that the queue has a leader, and that a majority of its members is running",
		})
	})
	defer late.Stop()
	err := c.conn.call(ctx, func() error {
		closed := c.ch.NotifyClose(make(chan *amqp.Error, 1))
		deliveries, err := c.ch.Consume(c.remote.queue, "weida", false, false, false, false, args)
		if err != nil {
			return err
		}
		go func() {
			c.inbox.fill(deliveries, convert)
			select {
			case err := <-closed:
				c.conn.fail(closeCause(err))
			default:
				c.conn.fail(&driver.Error{
					Reason: driver.NotFound, Err: errors.New("RabbitMQ cancelled the consumer"),
					Advice: "check that the queue exists and that its node is running",
				})
			}
		}()
		return nil
	})
	if err != nil {
		c.conn.fail(err)
	}
	return err
}

// next waits for deliveries. It returns none after a failure, because they could not be acknowledged.
func (c *consumer) next(ctx context.Context) ([]driver.Received, error) {
	for c.conn.alive.Err() == nil {
		if messages := c.inbox.take(); len(messages) > 0 {
			return messages, nil
		}
		select {
		case <-c.inbox.ready:
		case <-c.conn.alive.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, context.Cause(c.conn.alive)
}

func (c *consumer) Guarantee() driver.Guarantee { return c.guarantee }

// Probe reports a failure while the connector does not call Receive. A queue's type cannot change under its consumer.
func (c *consumer) Probe(context.Context) (driver.Guarantee, error) {
	return c.guarantee, context.Cause(c.conn.alive)
}

// Acknowledge sends one frame for messages that directly follow the settled ones. Such a frame covers all lower tags,
// so every other message gets its own.
func (c *consumer) Acknowledge(ctx context.Context, messages []driver.Received) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn.call(ctx, func() error {
		var upTo uint64
		for _, m := range messages {
			if c.markSettled(m.Tag); m.Tag <= c.settled {
				upTo = m.Tag
			} else if err := c.ch.Ack(m.Tag, false); err != nil {
				return err
			}
		}
		if upTo == 0 {
			return nil
		}
		return c.ch.Ack(upTo, true)
	})
}

func (c *consumer) markSettled(tag uint64) {
	for c.ahead[tag] = true; c.ahead[c.settled+1]; c.settled++ {
		delete(c.ahead, c.settled+1)
	}
}

func (c *consumer) Close() error {
	c.inbox.take() // resumes reading, for RabbitMQ's answer
	c.conn.close(c.ch)
	if errors.Is(context.Cause(c.conn.alive), errUndecodable) {
		c.remote.undecodable.Store(true)
	}
	return nil
}
