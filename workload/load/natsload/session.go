package natsload

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weida/workload/load"
)

// session holds the streams and consumers of one pass.
type session struct {
	driver  *Driver
	consume bool
	queues  []queue
}

// queue is one stream during a pass.
type queue struct {
	subject  string
	leader   *Conn
	lastSeq  uint64                   // before the pass
	consumer jetstream.ConsumeContext // nil without consumers
}

// ConsumerConfig describes a durable pull consumer with explicit acknowledgements, which has its stream's replicas.
// Its limits are raised so that it is never throttled, and so that nothing is delivered twice.
var ConsumerConfig = jetstream.ConsumerConfig{
	Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 10 * time.Minute, MaxAckPending: 8192,
}

// Open implements load.Cluster.
func (d *Driver) Open(ctx context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	s := &session{driver: d, consume: spec.Consume, queues: make([]queue, len(d.Streams))}
	if err := d.eachQueue(ctx, func(ctx context.Context, i int) error { return s.open(ctx, i, e) }); err != nil {
		s.stopConsumers()
		return nil, err
	}
	return s, nil
}

func (s *session) open(ctx context.Context, i int, e load.Events) error {
	stream, err := s.driver.API().Stream(ctx, s.driver.Streams[i])
	if err != nil {
		return err
	}
	info, q := stream.CachedInfo(), &s.queues[i]
	q.subject = s.driver.Streams[i]
	q.lastSeq = info.State.LastSeq
	if q.leader, err = s.driver.ConnTo(info.Cluster); err != nil || !s.consume {
		return err
	}
	if err := stream.Purge(ctx); err != nil {
		return err
	}
	k, err := stream.CreateOrUpdateConsumer(ctx, ConsumerConfig)
	if err != nil {
		return err
	}
	leader, err := s.driver.ConnTo(k.CachedInfo().Cluster)
	if err != nil {
		return err
	}
	if k, err = leader.JetStream.Consumer(ctx, q.subject, ConsumerConfig.Durable); err != nil {
		return err
	}
	q.consumer, err = k.Consume(func(m jetstream.Msg) {
		if err := m.Ack(); err != nil {
			e.Failed(fmt.Errorf("consume %s: %w", q.subject, err))
			return
		}
		e.Settled()
	})
	return err
}

// Send implements load.Session.
func (s *session) Send(_ context.Context, queue int, body []byte, done func(error)) error {
	q := &s.queues[queue]
	return q.leader.Publish(&nats.Msg{Subject: q.subject, Data: body}, done)
}

// Verify implements load.Session. A work-queue stream removes a message once its acknowledgement is stored.
func (s *session) Verify(ctx context.Context, published int64) error {
	stored := make([]int64, len(s.queues))
	err := s.driver.eachQueue(ctx, func(ctx context.Context, i int) error {
		q := &s.queues[i]
		stream, err := q.leader.JetStream.Stream(ctx, q.subject)
		if err != nil {
			return err
		}
		state := stream.CachedInfo().State
		if s.consume && state.Msgs > 0 {
			return fmt.Errorf("%d settled messages remain", state.Msgs)
		}
		stored[i] = int64(state.LastSeq - q.lastSeq)
		return nil
	})
	if err != nil {
		return err
	}
	var sum int64
	for _, n := range stored {
		sum += n
	}
	if sum != published {
		return fmt.Errorf("the streams stored %d messages, and %d were acknowledged", sum, published)
	}
	return nil
}

// Close implements load.Session.
func (s *session) Close() error {
	s.stopConsumers()
	return nil
}

func (s *session) stopConsumers() {
	for _, q := range s.queues {
		if q.consumer != nil {
			q.consumer.Stop()
		}
	}
}
