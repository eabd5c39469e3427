// Package drivers has weida and RabbitMQ as brokers for package load.
package drivers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
)

// The names of weida with the Go client.
const (
	WeidaName   = "weida"         // with flushed queues
	RedoName    = "weida-redo"    // the same, on nodes with a redo file
	WrittenName = "weida-written" // with written queues; also the name of its driver
)

// QueuesMax is the largest number of queues of a driver.
const QueuesMax = 100_000

// ProducersMax is the most queues on which weida's driver keeps a producer open. That keeps the replicas open too. With
// more queues, each message opens a producer and closes it.
const ProducersMax = 10_000

// InFlight is the number of unanswered messages that the targets assume.
const InFlight = 256

// TLSSuffix ends the name of a rival that has TLS between its nodes, as weida always has. Its clients use none.
const TLSSuffix = "-tls"

// Flushed is the name of the driver of weida with flushed queues.
const Flushed = "sweep"

// ServeWeida is the child that runs one of weida's drivers for a sweep. It completes the spec.
func ServeWeida(driver, dir string, spec cluster.Spec, batch int) error {
	defer runner.RemoveOnSignal(dir)()
	spec.Replicas, spec.Durability, spec.Balanced = load.Nodes, control.Flushed, true
	want := cluster.WantOf(load.Nodes)
	switch driver {
	case HTTPName:
		return serveHTTP(dir, spec, batch)
	case AMQPName:
		return serveAMQP(dir, spec)
	case WrittenName:
		spec.Durability, want = control.Written, wire.Want(wire.Replicated(2, wire.Written))
	}
	d, err := Start(context.Background(), dir, spec, want, 1)
	if err != nil {
		return err
	}
	return errors.Join(load.Serve(os.Stdin, os.Stdout, d, spec.Queues, ""), d.Remove())
}

// Weida uses a cluster as an application does, with one producer per queue. The queues use the cluster's
// clients in turn.
type Weida struct {
	*cluster.Cluster
	Want wire.Want
}

// Start starts a cluster and opens the given number of connections to it.
func Start(ctx context.Context, dir string, spec cluster.Spec, want wire.Want, connections int) (
	*Weida, error,
) {
	n, err := cluster.Start(ctx, dir, spec)
	if err != nil {
		return nil, err
	}
	for range connections {
		if _, err := n.Connect(ctx, 0); err != nil {
			return nil, errors.Join(err, n.Remove())
		}
	}
	return &Weida{n, want}, nil
}

// Run runs one pass with this process as the client.
func (d *Weida) Run(ctx context.Context, spec load.Spec) (cluster.Pass, error) {
	m := cluster.Meter{Pids: d.Pids(), Device: d.CountDevice, Rounds: func() (int64, error) {
		c, err := d.Counters(ctx)
		return c.FlushRounds, err
	}}
	result, err := load.Run(ctx, d, d.Spec.Queues, spec, m.Read)
	return cluster.Pass{Result: result, Cost: m.Used}, err
}

// eachQueue calls f for every queue and its client, for several at a time.
func (d *Weida) eachQueue(f func(i int, c *client.Client) error) error {
	return runner.ForEach(d.Spec.Queues, 256, func(i int) error {
		return runner.Within(cluster.QueueName(i), f(i, d.Clients[i%len(d.Clients)]))
	})
}

// Open implements load.Cluster.
func (d *Weida) Open(ctx context.Context, spec load.Spec, e load.Events) (_ load.Session, err error) {
	s := &weidaSession{driver: d, spec: spec, events: e, producers: make([]*client.Producer, d.Spec.Queues)}
	ctx, s.cancel = context.WithCancel(ctx)
	if spec.Consume {
		s.consumers = make([]*client.Consumer, d.Spec.Queues)
		err = d.eachQueue(func(i int, c *client.Client) error { return s.consume(ctx, i, c) })
	}
	if err == nil && d.Spec.Queues <= ProducersMax {
		err = d.eachQueue(func(i int, c *client.Client) (err error) {
			s.producers[i], err = c.Producer(ctx, cluster.QueueName(i),
				client.ProducerOptions{Want: d.Want, Window: spec.Window})
			return err
		})
	}
	if err == nil {
		s.audit, err = beginAudit(ctx, d.Cluster, spec)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// weidaSession holds the producers and consumers of one pass.
type weidaSession struct {
	*audit
	driver    *Weida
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
	if _, err := c.Purge(ctx, cluster.QueueName(i)); err != nil {
		return err
	}
	if s.consumers[i], err = c.Consumer(ctx, cluster.QueueName(i), client.ConsumerOptions{}); err != nil {
		return err
	}
	s.consuming.Go(func() {
		err := cluster.SettleAll(ctx, s.consumers[i], cluster.BodyOf(int64(s.spec.Bytes)), s.events.Settled)
		if err != nil && ctx.Err() == nil {
			s.events.Failed(fmt.Errorf("consume %s: %w", cluster.QueueName(i), err))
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
	if s.producers[queue] == nil {
		go func() { done(s.driver.publishOne(ctx, queue, m)) }()
		return nil
	}
	return s.producers[queue].Send(ctx, m, func(r client.Result) {
		if s.spec.Window > 0 {
			s.events.Timed(r.Latency)
		}
		done(testbed.CheckResult(r, s.driver.Want))
	})
}

// publishOne opens a producer for one message. The producer has an id, so it sends the message again if the leader of
// the newly opened queue changes.
func (d *Weida) publishOne(ctx context.Context, queue int, m client.Message) error {
	options := client.ProducerOptions{Want: d.Want, ID: "bench"}
	p, err := d.Clients[queue%len(d.Clients)].Producer(ctx, cluster.QueueName(queue), options)
	if err != nil {
		return err
	}
	return testbed.SendAll(ctx, p, d.Want, slices.Values([]client.Message{m}))
}

// Verify implements load.Session.
func (s *weidaSession) Verify(ctx context.Context, published int64) (float64, error) {
	for i, k := range s.consumers {
		if err := cluster.ConfirmSettles(ctx, k); err != nil {
			return 0, fmt.Errorf("%s: %w", cluster.QueueName(i), err)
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
