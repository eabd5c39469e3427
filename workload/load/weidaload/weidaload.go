// Package weidaload is the client of package load for weida's own protocol.
package weidaload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/workload/load"
)

// ProducersMax is the most queues with groups of their own on which a session keeps a producer open. That keeps the
// replicas open too. With more queues, each message opens a producer and closes it.
const ProducersMax = 10_000

// Driver uses a cluster as an application does, with one producer for each queue.
type Driver struct {
	Client *client.Client
	Queues []string
	Want   wire.Want
	// ID is the id of the producers. With it, they send their messages again after a change of leader.
	ID string
	// Pooled says that the queues are in pools, so that ProducersMax does not apply.
	Pooled bool
}

// eachQueue calls f for every queue, for several at a time.
func (d *Driver) eachQueue(f func(i int) error) error {
	return load.ForEach(len(d.Queues), 256, func(i int) error {
		if err := f(i); err != nil {
			return fmt.Errorf("%s: %w", d.Queues[i], err)
		}
		return nil
	})
}

// Open implements load.Cluster.
func (d *Driver) Open(ctx context.Context, spec load.Spec, e load.Events) (_ load.Session, err error) {
	s := &session{driver: d, spec: spec, events: e, producers: make([]*client.Producer, len(d.Queues))}
	ctx, s.cancel = context.WithCancel(ctx)
	if spec.Consume {
		s.consumers = make([]*client.Consumer, len(d.Queues))
		err = d.eachQueue(func(i int) error { return s.consume(ctx, i) })
	}
	if err == nil {
		err = s.openProducers(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// session holds the producers and consumers of one pass.
type session struct {
	driver    *Driver
	spec      load.Spec
	events    load.Events
	producers []*client.Producer
	consumers []*client.Consumer
	cancel    context.CancelFunc // ends the consumers' goroutines
	consuming sync.WaitGroup
}

func (s *session) openProducers(ctx context.Context) error {
	d := s.driver
	if len(d.Queues) > ProducersMax && !d.Pooled {
		return nil
	}
	return d.eachQueue(func(i int) (err error) {
		s.producers[i], err = d.Client.Producer(ctx, d.Queues[i], client.ProducerOptions{Want: d.Want, ID: d.ID})
		return err
	})
}

// consume empties a queue and starts its consumer.
func (s *session) consume(ctx context.Context, i int) (err error) {
	c, queue := s.driver.Client, s.driver.Queues[i]
	if _, err := c.Purge(ctx, queue); err != nil {
		return err
	}
	if s.consumers[i], err = c.Consumer(ctx, queue, client.ConsumerOptions{}); err != nil {
		return err
	}
	s.consuming.Go(func() {
		err := settleAll(ctx, s.consumers[i], int64(s.spec.Bytes), s.events.Settled)
		if err != nil && ctx.Err() == nil {
			s.events.Failed(fmt.Errorf("consume %s: %w", queue, err))
		}
	})
	return nil
}

// Send implements load.Session.
func (s *session) Send(ctx context.Context, queue int, body []byte, done func(error)) error {
	m := client.Message{Bytes: body}
	if len(body) > wire.InlineMax {
		m = client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
	}
	if s.producers[queue] == nil {
		go func() { done(s.driver.publishOne(ctx, queue, m)) }()
		return nil
	}
	return s.producers[queue].Send(ctx, m, func(r client.Result) { done(errorOf(r)) })
}

// errorOf returns nil if a message has the requested evidence.
func errorOf(r client.Result) error {
	if r.Outcome == client.OK {
		return nil
	}
	return fmt.Errorf("message %d: %s: %w", r.Seq, r.Outcome, r.Err)
}

// publishOne opens a producer for one message. The producer has an id, so it sends the message again if the leader of
// the newly opened queue changes.
func (d *Driver) publishOne(ctx context.Context, queue int, m client.Message) error {
	options := client.ProducerOptions{Want: d.Want, ID: d.ID}
	p, err := d.Client.Producer(ctx, d.Queues[queue], options)
	if err != nil {
		return err
	}
	r, err := p.Publish(ctx, m)
	if err == nil {
		err = errorOf(r)
	}
	return errors.Join(err, p.Close(ctx))
}

// Verify implements load.Session. It waits for the answers to the settles, and asks for no counts: each answer to a
// publish has said that the message is stored.
func (s *session) Verify(ctx context.Context, _ int64) error {
	for i, k := range s.consumers {
		if err := confirmSettles(ctx, k); err != nil {
			return fmt.Errorf("%s: %w", s.driver.Queues[i], err)
		}
	}
	return nil
}

// Close implements load.Session.
func (s *session) Close() error {
	s.cancel()
	s.consuming.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	failures := make([]error, len(s.producers))
	_ = s.driver.eachQueue(func(i int) error { // one failure must not leave the others open
		if s.consumers != nil && s.consumers[i] != nil {
			s.consumers[i].Close()
		}
		if s.producers[i] != nil {
			failures[i] = s.producers[i].Close(ctx)
		}
		return nil
	})
	return cmp.Or(failures...)
}
