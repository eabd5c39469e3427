package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/wire/amqp/header"
	"weida/internal/host/wait"
)

// offsetMax is the highest offset that has a position. A message's position is its offset plus 1.
const offsetMax = 1<<62 - 2

// offsetName is the consumer's argument for the start, and the delivery's header for its offset.
const offsetName = "x-stream-offset"

// missedName is the header in which weida counts the messages that it has skipped before a delivery.
const missedName = "x-weida-missed"

// storedMax limits the wait for a message that the stream should already have.
const storedMax = 10 * time.Second

// originsMax is the most origins that a weida stream has.
const originsMax = 256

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
	sparse bool   // some offsets may be RabbitMQ's tracking entries, which are no messages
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
	s.cursor.sparse = !c.conn.isWeida()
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

// identify asks weida for the stream's id, and for each of its origins. An older node answers with the name.
func (s *streamSource) identify(ctx context.Context) error {
	side, err := s.remote.dial(ctx, s.options) // the consumer's own connection may be paused
	if err != nil {
		return err
	}
	defer side.close()
	return side.withChannel(ctx, func(ch *amqp.Channel) error {
		for i := range int32(originsMax) {
			q, err := ch.QueueDeclarePassive(s.remote.queue, false, false, false, false, amqp.Table{header.Identify: i})
			if err != nil || q.Name == s.remote.queue {
				return err
			}
			var uid, created, origin, end, next uint64
			if _, err := fmt.Sscanf(q.Name, header.IdentityFormat, &uid, &created, &origin, &end, &next); err != nil {
				return fmt.Errorf("read the stream's id %q: %w", q.Name, err)
			}
			if i == 0 {
				exact := fmt.Sprintf("%d-%d", uid, created) // another cluster may use the same uid
				s.ids, s.continues, s.end = []string{exact, fmt.Sprint(uid)}, []string{exact}, &next
			}
			if origin == 0 {
				break
			}
			if s.position() <= end {
				s.continues = append(s.continues, fmt.Sprint(origin))
			}
		}
		return nil
	})
}

// Origin lets the connector notice a stream that was created again.
func (s *streamSource) Origin() (name string, ids, continues []string, position uint64, placed bool) {
	name = fmt.Sprintf("stream %q of virtual host %q", s.remote.queue, s.remote.vhost)
	return name, s.ids, s.continues, s.position(), s.isPlaced()
}

// position returns the offset at which the source goes on, or 0 for the oldest message.
func (s *streamSource) position() uint64 {
	if s.isPlaced() {
		return s.remote.startAt
	}
	return s.cursor.stored
}

// isPlaced reports whether the spec says to go on after the stored messages.
func (s *streamSource) isPlaced() bool {
	return s.remote.hasStartAt && s.remote.startAt >= s.cursor.stored
}

// uncompared is the error for a stream without an id that no longer has the last stored message. next is the offset
// of the first unread message.
func (s *streamSource) uncompared(next uint64) error {
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("the stream no longer has offset %d, by which the source recognizes it", s.cursor.stored-1),
		Advice: fmt.Sprintf(`if it was not created again, set policy.startAt to "%d"`, next),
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
		s.stop = s.cursor.advance(m.Position, func() (uint64, error) { return s.keptFrom(ctx, m) })
		if s.stop == nil && skipsStored && !s.conn.isWeida() && !s.isPlaced() {
			s.stop = s.uncompared(m.Position - 1)
		}
		if s.stop != nil {
			return messages[:i]
		}
		s.returned = m.Tag
	}
	return messages
}

// keptFrom returns the offset from which the stream is known to have lost no message before m, which follows a gap.
func (s *streamSource) keptFrom(ctx context.Context, m driver.Received) (uint64, error) {
	offset := m.Position - 1
	if s.conn.isWeida() { // each of its offsets is a message, and it also skips damaged ones after the oldest
		return offset, nil
	}
	first, found, err := s.oldest(ctx)
	if !found { // retention has removed m too
		first = offset
	}
	return first, err
}

func (s *streamSource) Acknowledge(ctx context.Context, messages []driver.Received) error {
	err := s.consumer.Acknowledge(ctx, messages)
	wait.Notify(s.acknowledged)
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

// checkEmptied fails unless retention explains a silent stream. Retention can remove the newest message too.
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
	} else {
		first, found, err := s.oldest(ctx)
		if err != nil || !found || first >= s.cursor.last { // the consumer gets such a message too
			return err
		}
	}
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("the stream does not deliver offset %d, which the connector has stored", s.cursor.stored-1),
		Advice: "if the stream was created again or has lost its end, delete the connector and create it again",
	}
}

// unread returns the first offset that is neither delivered nor stored.
func (c *cursor) unread() uint64 { return max(c.last, c.stored) }

// advance checks the next delivery. After a gap it asks for the stream's oldest offset: either retention has removed
// unread messages, or the gap holds only the entries in which RabbitMQ tracks publishers and consumers.
func (c *cursor) advance(position uint64, oldest func() (uint64, error)) error {
	if position <= c.last {
		return &driver.Error{
			Reason: driver.Refused, Err: errors.New("the stream delivered a message without a rising offset"),
			Advice: "see RabbitMQ's log",
		}
	}
	unread := c.unread()
	if c.known && position-1 > unread { // both are offsets
		first, err := oldest()
		if err != nil {
			return err
		}
		if first > unread {
			return c.missed(first)
		}
	}
	c.last, c.known = position, true
	return nil
}

// missed is the error for a stream that has no unread message below the offset first.
func (c *cursor) missed(first uint64) error {
	err := fmt.Errorf("damage or retention has removed unread messages from offset %d on", c.unread())
	if c.sparse {
		err = fmt.Errorf("retention may have removed unread messages from offset %d on; RabbitMQ does not show whether "+
			"the offsets below %d were messages or its own tracking entries", c.unread(), first)
	}
	return &driver.Error{
		Reason: driver.PositionLost, Err: err,
		Advice: fmt.Sprintf(`to go on without them, set policy.startAt to "%d"`, first),
	}
}

// oldest returns the offset of the stream's first message. found is false if none comes within storedMax.
func (s *streamSource) oldest(ctx context.Context) (offset uint64, found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*storedMax)
	defer cancel()
	if s.side == nil {
		side, err := s.remote.dial(ctx, s.options)
		if err != nil {
			return 0, false, err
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
		select {
		case d := <-deliveries:
			found = true
			offset, err = offsetOf(d)
		case <-time.After(storedMax):
		}
		return err
	})
	if err != nil {
		return 0, false, err
	}
	return offset, found, nil
}

// offsetOf returns the offset of a delivery. It fails for the zero value, which a closed consumer gives.
func offsetOf(d amqp.Delivery) (uint64, error) {
	offset, ok := d.Headers[offsetName].(int64)
	if !ok {
		return 0, amqp.ErrClosed
	}
	return uint64(offset), nil
}
