package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

// tooLarge matches the text with which RabbitMQ closes a channel for a body above max_message_size.
var tooLarge = regexp.MustCompile(`message size \d+ is larger than (?:configured )?max size (\d+)`)

// bodyLimit is a max_message_size for which RabbitMQ closed a channel.
type bodyLimit struct {
	size    int
	learned time.Time
}

// limitAge is how long new sinks rely on a bodyLimit. After that they try again, because it may have been raised.
const limitAge = time.Minute

// sink publishes persistent, mandatory messages with confirms.
type sink struct {
	remote    *remote
	conn      *connection
	ch        *amqp.Channel
	inspector *inspector
	guarantee driver.Guarantee
	bodyMax   int // 0 if unknown

	slots     chan struct{} // has a value for each unfinished Send, so that pending and returns never fill
	pending   chan publication
	returns   chan amqp.Return
	closed    chan *amqp.Error
	published atomic.Uint64 // at least the tag of every message that RabbitMQ has seen

	// returned has the highest tag that each returned message can have. Only confirm uses it.
	returned map[identity]uint64
}

// identity is what connects a returned message with its publication, because a return has no delivery tag.
type identity struct{ key, id string }

// publication is a message that waits for its confirm.
type publication struct {
	identity
	confirm *amqp.DeferredConfirmation
	done    func(error)
}

// OpenSink connects and finds out what a confirm certifies.
func (r *remote) OpenSink(ctx context.Context, o driver.Options) (driver.Sink, error) {
	conn, err := r.dial(ctx, o)
	if err != nil {
		return nil, err
	}
	window := max(o.Window, 1)
	s := &sink{
		remote: r, conn: conn, inspector: newInspector(r, conn, o), returned: make(map[identity]uint64),
		slots: make(chan struct{}, window), pending: make(chan publication, window),
		returns: make(chan amqp.Return, window), closed: make(chan *amqp.Error, 1),
	}
	if s.guarantee, err = s.Probe(ctx); err == nil {
		err = conn.call(ctx, func() (err error) {
			if s.ch, err = conn.Channel(); err != nil {
				return err
			}
			s.ch.NotifyClose(s.closed)
			s.ch.NotifyReturn(s.returns)
			return s.ch.Confirm(false)
		})
	}
	if err != nil {
		_ = s.Close() // it returns nil
		return nil, err
	}
	if limit := r.bodyLimit.Load(); limit != nil && time.Since(limit.learned) < limitAge {
		s.bodyMax = limit.size
	}
	go s.confirm()
	return s, nil
}

func (s *sink) Guarantee() driver.Guarantee { return s.guarantee }

func (s *sink) Probe(ctx context.Context) (driver.Guarantee, error) { return s.inspector.inspect(ctx) }

func (s *sink) Send(ctx context.Context, m driver.Sent, done func(error)) error {
	key, p, err := s.remote.publishing(m)
	if err == nil {
		err = checkFrameSize(&p, s.conn.Config.FrameSize)
	}
	if err == nil && s.bodyMax > 0 && len(m.Body) > s.bodyMax {
		err = fmt.Errorf("the body has %d bytes, and RabbitMQ's max_message_size is %d", len(m.Body), s.bodyMax)
	}
	if err != nil {
		done(&driver.UnfitError{Err: err})
		return nil
	}
	select {
	case s.slots <- struct{}{}:
	case <-s.conn.alive.Done():
		return context.Cause(s.conn.alive)
	case <-ctx.Done():
		return ctx.Err()
	}
	s.published.Add(1)
	var confirm *amqp.DeferredConfirmation
	err = s.conn.call(ctx, func() (err error) {
		confirm, err = s.ch.PublishWithDeferredConfirm(s.remote.exchange, key, true, false, p)
		if err != nil && s.ch.IsClosed() {
			<-s.conn.alive.Done() // confirm finds out the cause
		}
		return err
	})
	if err != nil {
		s.conn.fail(err)
		return err
	}
	s.pending <- publication{identity{key, p.MessageId}, confirm, done}
	if s.conn.alive.Err() != nil { // confirm may have ended
		s.failPending(context.Cause(s.conn.alive))
	}
	return nil
}

// confirm reports the outcomes in order, until the first failure. It does not use NotifyPublish, which can report a
// nacked message as confirmed when a later confirm covers several.
func (s *sink) confirm() {
	err := s.confirmUntilFailure()
	s.conn.fail(err)
	s.failPending(context.Cause(s.conn.alive))
}

func (s *sink) confirmUntilFailure() error {
	for {
		select {
		case p := <-s.pending:
			<-p.confirm.Done() // also when the channel closes
			err := s.outcome(p)
			<-s.slots
			if _, unfit := errors.AsType[*driver.UnfitError](err); err != nil && !unfit {
				p.done(err)
				return err
			}
			p.done(err)
		case err := <-s.closed:
			return s.channelClosed(err)
		}
	}
}

func (s *sink) failPending(err error) {
	for {
		select {
		case p := <-s.pending:
			p.done(err)
		default:
			return
		}
	}
}

// channelClosed returns the cause. RabbitMQ closes the channel for a message that is too large, and the confirms of
// earlier messages may then be missing. The next sink publishes those again and reports the large one as unfit.
func (s *sink) channelClosed(err *amqp.Error) error {
	if cause := context.Cause(s.conn.alive); cause != nil {
		return cause
	}
	if err != nil {
		if match := tooLarge.FindStringSubmatch(err.Reason); match != nil {
			if size, err := strconv.Atoi(match[1]); err == nil {
				s.remote.bodyLimit.Store(&bodyLimit{size, time.Now()})
			}
			return &driver.Error{Reason: driver.Refused, Err: err, Advice: "raise RabbitMQ's max_message_size"}
		}
	}
	return closeCause(err)
}

func (s *sink) outcome(p publication) error {
	if !p.confirm.Acked() {
		if s.ch.IsClosed() {
			return s.channelClosed(<-s.closed)
		}
		return &driver.Error{
			Reason: driver.Refused, Err: errors.New("RabbitMQ refused a message with basic.nack"),
			Advice: "check the queue's length limit and that its members are running",
		}
	}
	if !s.wasReturned(p.identity, p.confirm.DeliveryTag) {
		return nil
	}
	err := &driver.Error{
		Reason: driver.Unroutable, Err: fmt.Errorf("exchange %q routes the key %q to no queue", s.remote.exchange, p.key),
		Advice: "bind a queue, or correct spec.policy",
	}
	if s.remote.queue != "" {
		err.Err, err.Advice = fmt.Errorf("RabbitMQ has no queue %q", p.key), "create it, or correct policy.queue"
	}
	if p.key != s.remote.routingKey { // the message's own key
		return &driver.UnfitError{Err: err}
	}
	return err
}

// wasReturned is called after the confirm, which RabbitMQ sends after the return. A return counts for every message in
// flight with the same identity, so a doubt leads to a repeat and not to a loss.
func (s *sink) wasReturned(who identity, tag uint64) bool {
	for len(s.returns) > 0 {
		r := <-s.returns
		s.returned[identity{r.RoutingKey, r.MessageId}] = s.published.Load()
	}
	if tag%1024 == 0 {
		maps.DeleteFunc(s.returned, func(_ identity, last uint64) bool { return last < tag })
	}
	return tag <= s.returned[who]
}

func (s *sink) Close() error {
	s.inspector.close()
	s.conn.close()
	return nil
}
