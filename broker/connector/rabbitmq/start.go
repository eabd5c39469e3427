package rabbitmq

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

// checkStart fails if the spec's startAt is beyond the stream's end. The broker would let the consumer wait, and skip
// the messages up to that offset. The error is final, because a later attempt could find that the stream has grown.
func (s *streamSource) checkStart(ctx context.Context) error {
	reached, err := s.hasReached(ctx, s.remote.startAt)
	if err != nil || reached {
		return err
	}
	return &driver.Error{
		Reason: driver.PositionLost, Final: true,
		Err:    fmt.Errorf("policy.startAt is %d, which is beyond the end of the stream", s.remote.startAt),
		Advice: `if the stream was created again, set policy.startAt to "begin"; otherwise to an offset that it has`,
	}
}

// hasReached reports whether a stream has had all offsets below one, which is above 0. RabbitMQ does not show a
// stream's end. It delivers at once from an offset that it has reached, unless retention has removed every message.
// At an empty stream, hasReached therefore waits for the next message.
func (s *streamSource) hasReached(ctx context.Context, offset uint64) (bool, error) {
	if s.end != nil {
		return offset <= *s.end, nil
	}
	side, err := s.remote.dial(ctx, s.options) // the consumer's own connection may be paused
	if err != nil {
		return false, err
	}
	defer side.close()
	var reached bool
	err = side.withChannel(ctx, func(ch *amqp.Channel) error {
		if err := ch.Qos(1, 0, false); err != nil {
			return err
		}
		later, err := ch.Consume(s.remote.queue, "later", false, false, false, false, amqp.Table{offsetName: "next"})
		if err != nil {
			return err
		}
		args := amqp.Table{offsetName: int64(offset - 1)}
		before, err := ch.Consume(s.remote.queue, "before", false, false, false, false, args)
		if err != nil {
			return err
		}
		first, err := ch.Consume(s.remote.queue, "first", false, false, false, false, amqp.Table{offsetName: "first"})
		if err != nil {
			return err
		}
		var d amqp.Delivery
		select {
		case d = <-later: // the stream ended at this offset when the consumer began
		case _, reached = <-before:
			if !reached {
				return amqp.ErrClosed
			}
			return nil
		case <-time.After(storedMax):
			select {
			case d = <-first: // the stream is not empty
			default:
				d = <-later
			}
		}
		had, err := offsetOf(d)
		reached = offset <= had
		return err
	})
	if err != nil {
		return false, err
	}
	return reached, nil
}
