package amqpload

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"weida/workload/load"
)

// session holds the producers and consumers of one pass, by queue.
type session struct {
	driver         *Driver
	stopWatch      func() bool // keeps the end of the pass's context from ending the connections
	stopBlockWatch func() bool
	producers      []*Producer
	consumers      []*consumer // the elements are nil in a pass without consumers
}

// Send implements load.Session.
func (s *session) Send(_ context.Context, queue int, body []byte, done func(error)) error {
	return s.producers[queue].Send(body, done)
}

// Verify implements load.Session. AMQP does not confirm an acknowledgement, and a queue counts only its ready messages.
// Verify therefore closes the consumers first, which makes every unacknowledged message ready again.
func (s *session) Verify(ctx context.Context, published int64) error {
	want := published
	if s.consumers[0] != nil {
		want = 0
	}
	if err := s.driver.eachQueue(func(i int, _ string, _ node) error { return s.closeConsumer(i) }); err != nil {
		return err
	}
	return load.Await(ctx, func() error {
		var ready atomic.Int64
		err := s.driver.eachQueue(func(i int, name string, _ node) error {
			q, err := s.producers[i].Channel.QueueDeclarePassive(name, true, false, false, false, nil)
			if err == nil && q.Consumers > 0 {
				err = errors.New("the consumer has not ended")
			}
			ready.Add(int64(q.Messages))
			return err
		})
		if err == nil && ready.Load() != want {
			err = fmt.Errorf("the queues hold %d messages, and should hold %d of the %d that were confirmed; a policy "+
				"may limit them", ready.Load(), want, published)
		}
		return err
	})
}

func (s *session) closeConsumer(queue int) error {
	k := s.consumers[queue]
	if k == nil {
		return nil
	}
	s.consumers[queue] = nil
	return k.close()
}

// Close implements load.Session.
func (s *session) Close() error {
	defer s.stopWatch()
	defer s.stopBlockWatch()
	return s.driver.eachQueue(func(i int, _ string, _ node) error {
		err := s.closeConsumer(i)
		if p := s.producers[i]; p != nil {
			err = errors.Join(err, p.Channel.Close())
		}
		return err
	})
}
