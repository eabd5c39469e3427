package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/internal/rabbitspec/header"
)

// offsetMax is the highest offset that has a position. A message's position is its offset plus 1.
const offsetMax = 1<<62 - 2

// offsetName is the consumer's argument for the start, and the delivery's header for its offset.
const offsetName = "x-stream-offset"

// missedName is the header in which weida counts the messages that it has skipped before a delivery.
const missedName = "x-weida-missed"

// storedMax limits the wait for a message that the stream should already have.
const storedMax = 10 * time.Second

// streamSource reads a stream. RabbitMQ keeps no offset for it: weida's queue knows the last stored position.
type streamSource struct {
	*consumer
	options        driver.Options
	cursor         cursor
	ids, continues []string // see Origin; nil unless the broker is weida
	end            *uint64  // the stream's next offset at the start; nil unless the broker is weida
	checksStart    bool     // the spec's startAt skips messages, and was not compared with the stream's end yet
	// side is opened at the first gap. The consumer's own connection may be paused.
	side *connection

	returned     uint64        // the tag of the last message that Receive has returned
	stop         error         // why Receive returns no more
	acknowledged chan struct{} // has a value after Acknowledge
}

// cursor checks that the deliveries continue where the stored messages end.
type cursor struct {
	stored uint64 // the highest position that weida's queue had at the start
	last   uint64 // the position of the latest delivery, or the one before the start
	known  bool   // false until the first delivery of a new source that starts at the oldest message
}

// startOf returns where to attach. AMQP does not show whether a stream was created again, so a source that resumes
// reads the last stored message again, and weida's queue compares it with its own.
func (r *remote) startOf(stored driver.Progress) cursor {
	switch {
	case r.hasStartAt && (stored.Highest == 0 || r.startAt > stored.Highest):
		return cursor{last: r.startAt, known: true}
	case stored.Highest == 0:
		return cursor{}
	}
	return cursor{stored: stored.Highest, last: max(stored.Complete, 1) - 1, known: true}
}

func (r *remote) openStream(ctx context.Context, c *consumer, o driver.Options) (driver.Source, error) {
	// The host is left out, because every node of a cluster serves the same stream.
	partition := url.PathEscape(r.vhost) + "/" + r.queue
	stored, err := o.Stored(ctx, partition)
	if err != nil {
		return nil, err
	}
	s := &streamSource{consumer: c, options: o, cursor: r.startOf(stored), acknowledged: make(chan struct{}, 1)}
	s.checksStart = r.hasStartAt && r.startAt > stored.Highest
	args := amqp.Table{offsetName: int64(s.cursor.last)} // RabbitMQ starts at the oldest message if this one is gone
	err = c.consume(ctx, args, func(d *amqp.Delivery) driver.Received {
		if c.conn.isWeida() { // the offsets show the gap too, and every delivery of a message must have the same headers
			delete(d.Headers, missedName)
		}
		return receivedFromStream(d, partition)
	})
	if err == nil && c.conn.isWeida() {
		err = s.identify(ctx) // a stream that is replaced after this ends the consumer
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// identify asks weida for the stream's id. An older node answers with the name.
func (s *streamSource) identify(ctx context.Context) error {
	side, err := s.remote.dial(ctx, s.options) // the consumer's own connection may be paused
	if err != nil {
		return err
	}
	defer side.close()
	return side.withChannel(ctx, func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclarePassive(s.remote.queue, false, false, false, false, amqp.Table{header.Identify: true})
		if err != nil || q.Name == s.remote.queue {
			return err
		}
		var uid, created, original, end, next uint64
		if _, err := fmt.Sscanf(q.Name, header.IdentityFormat, &uid, &created, &original, &end, &next); err != nil {
			return fmt.Errorf("read the stream's id %q: %w", q.Name, err)
		}
		s.end = &next
		exact := fmt.Sprintf("%d-%d", uid, created) // another cluster may use the same uid
		s.ids, s.continues = []string{exact, fmt.Sprint(uid)}, []string{exact}
		if s.cursor.stored <= end {
			s.continues = append(s.continues, fmt.Sprint(original))
		}
		return nil
	})
}

// Origin lets the connector notice a stream that was created again.
func (s *streamSource) Origin() (name string, ids, continues []string, position uint64) {
	name = fmt.Sprintf("stream %q of virtual host %q", s.remote.queue, s.remote.vhost)
	if s.isPlaced() {
		return name, s.ids, s.continues, 0
	}
	return name, s.ids, s.continues, s.cursor.stored
}

// isPlaced reports whether the spec says to go on after the stored messages, whichever stream they are of.
func (s *streamSource) isPlaced() bool {
	return s.remote.hasStartAt && s.remote.startAt >= s.cursor.stored
}

// uncompared is the error for a stream without an id that no longer has the last stored message.
func (s *streamSource) uncompared() error {
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("the stream no longer has offset %d, by which the source recognizes it", s.cursor.stored-1),
		Advice: fmt.Sprintf(`if it was not created again, set policy.startAt to "%d"`, s.cursor.stored),
	}
}

func receivedFromStream(d *amqp.Delivery, partition string) driver.Received {
	offset, ok := d.Headers[offsetName].(int64)
	delete(d.Headers, offsetName)
	m := received(d)
	if ok && offset >= 0 && offset <= offsetMax {
		m.Partition, m.Position = partition, uint64(offset)+1
	}
	return m
}

// Receive reports a gap only once the messages before it are stored, because the startAt that it advises skips them.
func (s *streamSource) Receive(ctx context.Context) ([]driver.Received, error) {
	if s.checksStart {
		if err := s.checkStart(ctx); err != nil {
			return nil, err
		}
		s.checksStart = false
	}
	if s.stop == nil {
		messages, err := s.nextOrMissing(ctx)
		if messages = s.beforeGap(ctx, messages); len(messages) > 0 || err != nil {
			return messages, err
		}
	}
	for !s.allAcknowledged() && s.conn.alive.Err() == nil {
		select {
		case <-s.acknowledged:
		case <-s.conn.alive.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	s.conn.fail(s.stop)
	return nil, context.Cause(s.conn.alive)
}

// beforeGap returns the messages that continue the earlier ones. It sets stop if those are not all.
func (s *streamSource) beforeGap(ctx context.Context, messages []driver.Received) []driver.Received {
	for i, m := range messages {
		skipsStored := s.cursor.last < s.cursor.stored && m.Position > s.cursor.stored
		s.stop = s.cursor.advance(m.Position, func() (uint64, error) {
			if s.conn.isWeida() { // each of its offsets is a message, and it also skips damaged ones after the oldest
				return m.Position - 1, nil
			}
			return s.oldest(ctx)
		})
		if s.stop == nil && skipsStored && !s.conn.isWeida() && !s.isPlaced() {
			s.stop = s.uncompared()
		}
		if s.stop != nil {
			return messages[:i]
		}
		s.returned = m.Tag
	}
	return messages
}

func (s *streamSource) Acknowledge(ctx context.Context, messages []driver.Received) error {
	err := s.consumer.Acknowledge(ctx, messages)
	select {
	case s.acknowledged <- struct{}{}:
	default:
	}
	return err
}

func (s *streamSource) allAcknowledged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settled >= s.returned
}

// Locate implements driver.Locator. A message's position is the offset of the next one.
func (s *streamSource) Locate(m driver.Received) (where, skip string) {
	return fmt.Sprintf("offset %d of stream %q", m.Position-1, s.remote.queue),
		fmt.Sprintf(`set policy.startAt to "%d" to skip it`, m.Position)
}

// nextOrMissing is next, but fails if the last stored message does not come: RabbitMQ lets a consumer wait silently for
// an offset after the stream's end.
func (s *streamSource) nextOrMissing(ctx context.Context) ([]driver.Received, error) {
	if s.cursor.last >= s.cursor.stored {
		return s.next(ctx)
	}
	for {
		limited, cancel := context.WithTimeout(ctx, storedMax)
		messages, err := s.next(limited)
		cancel()
		if err == nil || ctx.Err() != nil || s.conn.alive.Err() != nil {
			return messages, err
		}
		if err := s.checkEmptied(ctx); err != nil {
			return nil, err
		}
	}
}

// checkEmptied fails unless retention explains a silent stream. Only weida's retention removes the newest message too.
func (s *streamSource) checkEmptied(ctx context.Context) error {
	if s.conn.isWeida() {
		ctx, cancel := context.WithTimeout(ctx, storedMax)
		defer cancel()
		var q amqp.Queue
		err := s.conn.withChannel(ctx, func(ch *amqp.Channel) (err error) {
			q, err = ch.QueueDeclarePassive(s.remote.queue, false, false, false, false, nil)
			return err
		})
		if err != nil || q.Messages == 0 {
			return err
		}
	}
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("the stream does not deliver offset %d, which the connector has stored", s.cursor.stored-1),
		Advice: "if the stream was created again or has lost its end, delete the connector and create it again",
	}
}

// advance checks the next delivery. After a gap it asks for the stream's oldest offset: either retention has removed
// unread messages, or the gap holds only the entries in which RabbitMQ tracks other consumers.
func (c *cursor) advance(position uint64, oldest func() (uint64, error)) error {
	if position <= c.last {
		return &driver.Error{
			Reason: driver.Refused, Err: errors.New("the stream delivered a message without a rising offset"),
			Advice: "see RabbitMQ's log",
		}
	}
	if unread := max(c.last, c.stored); c.known && position-1 > unread { // both are offsets
		first, err := oldest()
		if err != nil {
			return err
		}
		if first > unread {
			return &driver.Error{
				Reason: driver.PositionLost,
				Err:    fmt.Errorf("damage or retention has removed unread messages from offset %d on", unread),
				Advice: fmt.Sprintf(`to go on without them, set policy.startAt to "%d"`, first),
			}
		}
	}
	c.last, c.known = position, true
	return nil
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
		deliveries, err := ch.Consume(s.remote.queue, "weida", false, false, false, false, amqp.Table{offsetName: "first"})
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
