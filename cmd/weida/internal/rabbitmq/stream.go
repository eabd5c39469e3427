package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

// A position is a message's offset plus 1, followed by checksumBits of a checksum of the message. AMQP does not show
// whether a stream was created again or has lost its end, so a source that resumes reads the last stored message again
// and compares it.
const (
	checksumBits = 16
	offsetMax    = 1<<(62-checksumBits) - 2
)

// offsetName is the consumer's argument for the start, and the delivery's header for its offset.
const offsetName = "x-stream-offset"

// storedMax limits the wait for a message that the stream should already have.
const storedMax = 10 * time.Second

func position(offset uint64, d *amqp.Delivery) uint64 {
	sum := crc32.Update(crc32.ChecksumIEEE(d.Body), crc32.IEEETable, []byte(d.MessageId))
	return (offset+1)<<checksumBits | uint64(sum%(1<<checksumBits))
}

func offsetOf(position uint64) uint64 { return position>>checksumBits - 1 }

// streamSource reads a stream. RabbitMQ keeps no offset for it: weida's queue knows the last stored position.
type streamSource struct {
	*consumer
	remote  *remote
	options driver.Options
	cursor  cursor
	// side is opened at the first gap. The consumer's own connection may be paused.
	side *connection
}

// cursor checks that the deliveries continue where the stored messages end.
type cursor struct {
	stored uint64 // the position that the first delivery should repeat; 0 once it has come, or if there is none
	next   uint64 // the offset that the next new message should have
	known  bool   // false until the first delivery of a source that starts at the oldest message
}

func (r *remote) openStream(ctx context.Context, c *consumer, o driver.Options) (driver.Source, error) {
	partition := r.vhost + "/" + r.queue
	stored, err := o.Stored(ctx, partition)
	if err != nil {
		return nil, err
	}
	s := &streamSource{consumer: c, remote: r, options: o}
	args := amqp.Table{offsetName: "first"}
	switch {
	case r.hasStartAt && (stored == 0 || r.startAt > offsetOf(stored)+1):
		s.cursor, args[offsetName] = cursor{next: r.startAt, known: true}, int64(r.startAt)
	case stored != 0:
		s.cursor, args[offsetName] = cursor{stored, offsetOf(stored) + 1, true}, int64(offsetOf(stored))
	}
	err = c.consume(ctx, args, func(d *amqp.Delivery) driver.Received { return receivedFromStream(d, partition) })
	if err != nil {
		return nil, err
	}
	return s, nil
}

func receivedFromStream(d *amqp.Delivery, partition string) driver.Received {
	offset, ok := d.Headers[offsetName].(int64)
	delete(d.Headers, offsetName)
	m := received(d)
	if ok && offset >= 0 && offset <= offsetMax {
		m.Partition, m.Position = partition, position(uint64(offset), d)
	}
	return m
}

func (s *streamSource) Receive(ctx context.Context) ([]driver.Received, error) {
	for {
		messages, err := s.nextOrMissing(ctx)
		if err != nil {
			return nil, err
		}
		repeated := s.cursor.stored != 0 && messages[0].Position == s.cursor.stored
		for _, m := range messages {
			if err := s.cursor.advance(m.Position, func() (uint64, error) { return s.oldest(ctx) }); err != nil {
				s.conn.fail(err)
				return nil, err
			}
		}
		if repeated {
			if err := s.Acknowledge(ctx, messages[:1]); err != nil {
				return nil, err
			}
			messages = messages[1:]
		}
		if len(messages) > 0 {
			return messages, nil
		}
	}
}

// nextOrMissing is next, but fails if the last stored message does not come: RabbitMQ lets a consumer wait silently for
// an offset after the stream's end.
func (s *streamSource) nextOrMissing(ctx context.Context) ([]driver.Received, error) {
	if s.cursor.stored == 0 {
		return s.next(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, storedMax)
	defer cancel()
	messages, err := s.next(limited)
	if err != nil && ctx.Err() == nil && s.conn.alive.Err() == nil {
		err = replaced("the stream does not deliver offset %d, which the connector has stored", offsetOf(s.cursor.stored))
	}
	return messages, err
}

// advance checks the next delivery. After a gap it asks for the stream's oldest offset: either retention has removed
// unread messages, or the gap holds only the entries in which RabbitMQ tracks other consumers.
func (c *cursor) advance(position uint64, oldest func() (uint64, error)) error {
	if position == 0 {
		return &driver.Error{
			Reason: driver.Refused, Err: errors.New("the stream delivered a message without a usable offset"),
			Advice: "check that spec.address names a RabbitMQ server",
		}
	}
	offset, stored := offsetOf(position), c.stored
	c.stored = 0
	switch {
	case position == stored:
		return nil
	case !c.known || offset == c.next:
	case offset < c.next:
		return replaced("the stream's message at offset %d is not the one that the connector has stored", offset)
	default:
		first, err := oldest()
		if err != nil {
			return err
		}
		if first > c.next {
			return &driver.Error{
				Reason: driver.PositionLost,
				Err:    fmt.Errorf("the stream's retention has removed unread messages from offset %d on", c.next),
				Advice: fmt.Sprintf(`to go on without them, set policy.startAt to "%d"`, first),
			}
		}
		if stored != 0 {
			return replaced("the stream has no message at offset %d, which the connector has stored", offsetOf(stored))
		}
	}
	c.next, c.known = offset+1, true
	return nil
}

func replaced(format string, offset uint64) error {
	return &driver.Error{
		Reason: driver.PositionLost, Err: fmt.Errorf(format, offset),
		Advice: "if the stream was created again or has lost its end, delete the connector and create it again",
	}
}

// oldest returns the offset of the stream's first message.
func (s *streamSource) oldest(ctx context.Context) (offset uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, storedMax)
	defer cancel()
	if s.side == nil {
		side, err := s.remote.dial(ctx, s.options)
		if err != nil {
			return 0, err
		}
		s.side = side
		context.AfterFunc(s.conn.alive, func() { side.close() })
	}
	err = s.side.withChannel(ctx, func(ch *amqp.Channel) error {
		if err := ch.Qos(1, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(s.queue, "weida", false, false, false, false, amqp.Table{offsetName: "first"})
		if err != nil {
			return err
		}
		first, ok := (<-deliveries).Headers[offsetName].(int64)
		if !ok {
			return amqp.ErrClosed
		}
		offset = uint64(first)
		return nil
	})
	return offset, err
}
