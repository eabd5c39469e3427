package amqp

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Link credit counts messages, so a source estimates how many of them fit into prefetchBytes.
const (
	prefetchBytes = 16 << 20
	prefetchMax   = 512
)

// source receives unsettled messages, and settles them when the connector says so.
type source struct {
	*connection
	receiver *goamqp.Receiver
	evidence wire.Evidence
	window   int
	settled  chan struct{} // signalled after each outcome

	mu        sync.Mutex
	unsettled map[uint64]*goamqp.Message // the empty envelopes, by tag
	lastTag   uint64
	credit    int // credit issued for messages that Receive has not returned
	size      int // the largest recent body; it decays with each message
}

// refusal is the reason why a source with this evidence cannot take the broker's next message.
//
// The message stays on the broker. A source does not attach again after a refusal, because brokers count deliveries:
// a RabbitMQ quorum queue drops a message after 20. The remedy is another spec, which has a new remote.
type refusal struct {
	evidence wire.Evidence
	err      error
}

// OpenSource implements driver.Remote.
func (r *remote) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	if err := r.refused(o.Evidence); err != nil {
		return nil, err
	}
	c, err := r.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	capabilities, err := c.sourceCapabilities()
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	// The link has no credit until the first Receive, so a spec that the connector refuses causes no delivery.
	// It states no size limit: a broker would end it at a larger message, which the source could then not reject.
	receiver, err := c.session.NewReceiver(ctx, r.terminus, &goamqp.ReceiverOptions{
		Credit:                    -1,
		RequestedSenderSettleMode: goamqp.SenderSettleModeUnsettled.Ptr(),
		SettlementMode:            goamqp.ReceiverSettleModeFirst.Ptr(),
		SourceCapabilities:        capabilities,
	})
	if err != nil {
		_ = c.Close()
		return nil, r.explainAttach(err)
	}
	return &source{
		connection: c, receiver: receiver, evidence: o.Evidence, window: max(o.Window, 1),
		settled: make(chan struct{}, 1), unsettled: make(map[uint64]*goamqp.Message),
	}, nil
}

func (r *remote) refused(evidence wire.Evidence) error {
	if last := r.refusal.Load(); last != nil && last.evidence == evidence {
		return last.err
	}
	return nil
}

// Receive implements driver.Source.
func (s *source) Receive(ctx context.Context) ([]driver.Received, error) {
	if err := s.remote.refused(s.evidence); err != nil {
		return nil, s.afterSettling(ctx, err)
	}
	if err := s.issueCredit(); err != nil {
		return nil, err
	}
	envelope, err := s.receiver.Receive(ctx, nil)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, s.remote.explain(err)
	}
	var batch []driver.Received
	for bytes := 0; envelope != nil; envelope = s.receiver.Prefetched() {
		received, err := s.take(envelope)
		if err != nil {
			if err = s.refuse(err); len(batch) == 0 {
				return nil, s.afterSettling(ctx, err)
			}
			break
		}
		batch = append(batch, received)
		if bytes += len(received.Body); bytes >= prefetchBytes {
			break
		}
	}
	return batch, nil
}

// refuse records err as the answer to later attempts, and returns it.
func (s *source) refuse(err error) error {
	s.remote.refusal.Store(&refusal{evidence: s.evidence, err: err})
	return err
}

// afterSettling returns err once the earlier messages are settled. The connector closes the source at an error, and the
// broker would deliver them again.
func (s *source) afterSettling(ctx context.Context, err error) error {
	for {
		s.mu.Lock()
		waiting := len(s.unsettled)
		s.mu.Unlock()
		if waiting == 0 {
			return err
		}
		select {
		case <-s.settled:
		case <-s.conn.Done():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// check returns an error if the source must neither accept nor reject the message.
func (s *source) check(m *goamqp.Message) error {
	if _, ok := m.Annotations["x-stream-offset"]; ok && s.isRabbitMQ() {
		return &driver.Error{
			Reason: driver.Refused,
			Err:    errors.New("policy.source is a RabbitMQ stream, which keeps no position for an AMQP 1.0 link"),
			Advice: "read it with protocol rabbitmq",
			Final:  true,
		}
	}
	// A durable message must survive any unexpected termination of its holder. A power cut is one, so only flushed
	// evidence honours it. The outcome rejected would let the broker drop the message, so the link ends instead.
	if m.Header != nil && m.Header.Durable && s.evidence.Persistence != wire.Flushed {
		return &driver.Error{
			Reason: driver.Refused,
			Err: fmt.Errorf("%s: the next message is durable, and spec.evidence is not flushed",
				goamqp.ErrCondPreconditionFailed),
			Advice: "the message stays on the broker; write stored:flushed or replicated:N:flushed in spec.evidence",
			Final:  true,
		}
	}
	return nil
}

// take converts the message in an envelope, and keeps the envelope to settle it. The error is that of check.
func (s *source) take(envelope *goamqp.Message) (received driver.Received, _ error) {
	m, unfit := s.guard.open(envelope)
	if unfit == nil {
		if err := s.check(m); err != nil {
			return received, err
		}
		received.Message, unfit = decode(m)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastTag++
	s.credit--
	s.size = max(len(received.Body), s.size-s.size/64, 1)
	s.unsettled[s.lastTag], received.Tag, received.Unfit = envelope, s.lastTag, unfit
	return received, nil
}

// issueCredit lets the broker send as many messages as fit into the window and into prefetchBytes.
func (s *source) issueCredit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	prefetch := 1 // the first message shows the size
	if s.size > 0 {
		prefetch = min(max(prefetchBytes/s.size, 1), prefetchMax)
	}
	target := min(prefetch, s.window-len(s.unsettled))
	// Each flow frame costs the broker as much as a message, so half of the credit is used before the next.
	if target <= 0 || s.credit > target/2 {
		return nil
	}
	more := target - s.credit
	s.credit = target
	if err := s.receiver.IssueCredit(uint32(more)); err != nil {
		return s.remote.explain(err)
	}
	return nil
}

// Acknowledge implements driver.Source.
func (s *source) Acknowledge(ctx context.Context, messages []driver.Received) error {
	for _, received := range messages {
		err := s.settle(received.Tag, func(m *goamqp.Message) error { return s.receiver.AcceptMessage(ctx, m) })
		if err != nil {
			return err
		}
	}
	return s.issueCredit()
}

// Reject implements driver.Rejecter.
func (s *source) Reject(ctx context.Context, received driver.Received, why error) error {
	cause := &goamqp.Error{Condition: goamqp.ErrCondNotImplemented, Description: fmt.Sprintf("%.200s", why.Error())}
	cause.Description = strings.ToValidUTF8(cause.Description, "?")
	err := s.settle(received.Tag, func(m *goamqp.Message) error { return s.receiver.RejectMessage(ctx, m, cause) })
	if err != nil {
		return err
	}
	return s.issueCredit()
}

func (s *source) settle(tag uint64, send func(*goamqp.Message) error) error {
	s.mu.Lock()
	m := s.unsettled[tag]
	s.mu.Unlock()
	if m == nil {
		return fmt.Errorf("no unsettled message has the tag %d", tag)
	}
	if err := send(m); err != nil {
		return s.remote.explain(err)
	}
	s.mu.Lock()
	delete(s.unsettled, tag)
	s.mu.Unlock()
	wait.Notify(s.settled)
	return nil
}
