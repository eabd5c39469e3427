package amqp

import (
	"context"
	"errors"
	"fmt"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

// sink sends unsettled messages, and waits for their outcomes on another goroutine.
type sink struct {
	*connection
	sender   *goamqp.Sender
	inFlight chan transfer
	stop     context.CancelFunc
	stopped  chan struct{}
}

// transfer is a message that has no outcome yet.
type transfer struct {
	receipt goamqp.SendReceipt
	done    func(error)
}

// OpenSink implements driver.Remote.
func (r *remote) OpenSink(ctx context.Context, o driver.Options) (driver.Sink, error) {
	c, err := r.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := c.checkArtemisTarget(ctx); err != nil {
		_ = c.Close()
		return nil, r.explainAttach(err)
	}
	sender, err := c.session.NewSender(ctx, r.terminus, &goamqp.SenderOptions{
		SettlementMode:     goamqp.SenderSettleModeUnsettled.Ptr(),
		TargetCapabilities: r.capabilities,
	})
	if err != nil {
		_ = c.Close()
		return nil, r.explainAttach(err)
	}
	open, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &sink{
		connection: c, sender: sender, inFlight: make(chan transfer, max(o.Window, 1)),
		stop: stop, stopped: make(chan struct{}),
	}
	go s.awaitOutcomes(open)
	return s, nil
}

// Send implements driver.Sink. It returns once the message is written, and waits for link credit before that.
func (s *sink) Send(ctx context.Context, m driver.Sent, done func(error)) error {
	message, err := encode(m, s.remote.durable)
	if err != nil {
		done(&driver.UnfitError{Err: err})
		return nil
	}
	receipt, err := s.sender.SendWithReceipt(ctx, message, nil)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return ctx.Err()
	case isTooLarge(err):
		done(&driver.UnfitError{Err: fmt.Errorf(
			"a message with a body of %d bytes exceeds the broker's limit of %d bytes, which includes the properties",
			len(m.Body), s.sender.MaxMessageSize())})
		return nil
	default:
		return s.remote.explain(err)
	}
	select {
	case s.inFlight <- transfer{receipt, done}:
		return nil
	case <-s.stopped:
		return errors.New("the sink is closed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isTooLarge reports whether go-amqp refused to send this message. The same condition as the cause of a detach belongs
// to an earlier message.
func isTooLarge(err error) bool {
	var condition *goamqp.Error
	return errors.Unwrap(err) == nil && errors.As(err, &condition) &&
		condition.Condition == goamqp.ErrCondMessageSizeExceeded
}

func (s *sink) awaitOutcomes(ctx context.Context) {
	defer close(s.stopped)
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-s.inFlight:
			if state, err := t.receipt.Wait(ctx); err != nil {
				t.done(s.remote.explain(err))
			} else {
				t.done(s.remote.outcomeError(state))
			}
		}
	}
}

// Close implements driver.Sink.
func (s *sink) Close() error {
	s.stop()
	<-s.stopped
	return s.connection.Close()
}
