package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed"
)

// The names of weida with the Go client.
const (
	weidaName   = "weida"         // with flushed queues
	writtenName = "weida-written" // with written queues; also the name of its driver
)

// sweepQueuesMax is the largest number of queues of a driver.
const sweepQueuesMax = 10_000

// inFlight is the number of unanswered messages that the targets assume.
const inFlight = 256

// tlsSuffix ends the name of a rival that has TLS between its nodes, as weida always has. Its clients use none.
const tlsSuffix = "-tls"

// flushedDriver is the name of the driver of weida with flushed queues.
const flushedDriver = "sweep"

// serveWeida is the child that runs one of weida's drivers for a sweep. It completes the spec.
func serveWeida(driver, dir string, spec clusterSpec, batch int) error {
	defer removeOnSignal(dir)()
	spec.replicas, spec.durability, spec.balanced = load.Nodes, control.Flushed, true
	want := wantOf(load.Nodes)
	switch driver {
	case httpName:
		return serveHTTP(dir, spec, batch)
	case amqpName:
		return serveAMQP(dir, spec)
	case writtenName:
		spec.durability, want = control.Written, wire.Want(wire.Replicated(2, wire.Written))
	}
	d, err := startDriver(context.Background(), dir, spec, want, 1)
	if err != nil {
		return err
	}
	return errors.Join(load.Serve(os.Stdin, os.Stdout, d, spec.queues, ""), d.end())
}

// weidaDriver uses a cluster as an application does, with one producer per queue. The queues use the cluster's
// clients in turn.
type weidaDriver struct {
	*cluster
	want wire.Want
}

// startDriver starts a cluster and opens the given number of connections to it.
func startDriver(ctx context.Context, dir string, spec clusterSpec, want wire.Want, connections int) (
	*weidaDriver, error,
) {
	n, err := startCluster(ctx, dir, spec)
	if err != nil {
		return nil, err
	}
	for range connections {
		if _, err := n.dial(ctx, 0); err != nil {
			return nil, errors.Join(err, n.end())
		}
	}
	return &weidaDriver{n, want}, nil
}

// run runs one pass with this process as the client.
func (d *weidaDriver) run(ctx context.Context, spec load.Spec) (pass, error) {
	m := meter{pids: d.Pids(), device: d.countDevice, rounds: func() (int64, error) {
		c, err := d.counters(ctx)
		return c.flushRounds, err
	}}
	result, err := load.Run(ctx, d, d.spec.queues, spec, m.read)
	return pass{result, m.used}, err
}

// eachQueue calls f for every queue and its client, for several at a time.
func (d *weidaDriver) eachQueue(f func(i int, c *client.Client) error) error {
	return forEach(d.spec.queues, 256, func(i int) error {
		return within(queueName(i), f(i, d.clients[i%len(d.clients)]))
	})
}

// Open implements load.Cluster.
func (d *weidaDriver) Open(ctx context.Context, spec load.Spec, e load.Events) (_ load.Session, err error) {
	s := &weidaSession{driver: d, spec: spec, events: e, producers: make([]*client.Producer, d.spec.queues)}
	ctx, s.cancel = context.WithCancel(ctx)
	if spec.Consume {
		s.consumers = make([]*client.Consumer, d.spec.queues)
		err = d.eachQueue(func(i int, c *client.Client) error { return s.consume(ctx, i, c) })
	}
	if err == nil {
		err = d.eachQueue(func(i int, c *client.Client) (err error) {
			s.producers[i], err = c.Producer(ctx, queueName(i), client.ProducerOptions{Want: d.want, Window: spec.Window})
			return err
		})
	}
	if err == nil {
		s.audit, err = beginAudit(ctx, d.cluster, spec)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// weidaSession holds the producers and consumers of one pass.
type weidaSession struct {
	*audit
	driver    *weidaDriver
	spec      load.Spec
	events    load.Events
	producers []*client.Producer
	consumers []*client.Consumer
	cancel    context.CancelFunc // ends the consumers' goroutines
	consuming sync.WaitGroup

	routingKey string // if the producer is on an exchange
}

// consume empties a queue and starts its consumer.
func (s *weidaSession) consume(ctx context.Context, i int, c *client.Client) (err error) {
	if _, err := c.Purge(ctx, queueName(i)); err != nil {
		return err
	}
	if s.consumers[i], err = c.Consumer(ctx, queueName(i), client.ConsumerOptions{}); err != nil {
		return err
	}
	s.consuming.Go(func() {
		err := settleAll(ctx, s.consumers[i], bodyOf(int64(s.spec.Bytes)), s.events.Settled)
		if err != nil && ctx.Err() == nil {
			s.events.Failed(fmt.Errorf("consume %s: %w", queueName(i), err))
		}
	})
	return nil
}

// Send implements load.Session.
func (s *weidaSession) Send(ctx context.Context, queue int, body []byte, done func(error)) error {
	m := client.Message{Bytes: body}
	if len(body) > wire.InlineMax {
		m = client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
	}
	m.RoutingKey = s.routingKey
	return s.producers[queue].Send(ctx, m, func(r client.Result) {
		if s.spec.Window > 0 {
			s.events.Timed(r.Latency)
		}
		done(testbed.CheckResult(r, s.driver.want))
	})
}

// Verify implements load.Session.
func (s *weidaSession) Verify(ctx context.Context, published int64) (float64, error) {
	for i, k := range s.consumers {
		if err := confirmSettles(ctx, k); err != nil {
			return 0, fmt.Errorf("%s: %w", queueName(i), err)
		}
	}
	return s.audit.Verify(ctx, published)
}

// Close implements load.Session.
func (s *weidaSession) Close() error {
	s.cancel()
	s.consuming.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return s.driver.eachQueue(func(i int, _ *client.Client) error {
		if s.consumers != nil && s.consumers[i] != nil {
			s.consumers[i].Close()
		}
		if s.producers[i] == nil {
			return nil
		}
		return s.producers[i].Close(ctx)
	})
}
