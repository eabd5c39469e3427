package drivers

import (
	"context"
	"errors"
	"fmt"
	"os"

	"weida/bench/internal/amqp"
	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
)

// AMQPName is the name of weida with the client that also drives RabbitMQ, and of its driver.
const AMQPName = "weida-amqp"

// amqpDriver is weida's AMQP listener as a load.Cluster.
type amqpDriver struct {
	*cluster.Cluster
	client *amqp.Driver
}

// serveAMQP connects each queue's producer and consumer to its leader, as ServeRabbitMQ does.
func serveAMQP(dir string, spec cluster.Spec) (err error) {
	ctx := context.Background()
	spec.AMQP = true
	n, err := cluster.Start(ctx, dir, spec)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Remove()) }()
	replicas, err := n.Replicas(ctx)
	if err != nil {
		return err
	}
	leaders := make(map[string]int)
	for _, r := range replicas {
		if r.Live != nil {
			leaders[r.Queue] = r.Node
		}
	}
	queues := make([]amqp.Queue, spec.Queues)
	for i := range queues {
		node, led := leaders[cluster.QueueName(i)]
		if !led {
			return fmt.Errorf("queue %s has no leader", cluster.QueueName(i))
		}
		queues[i] = amqp.Queue{Name: cluster.QueueName(i), Node: node}
	}
	client, err := amqp.Dial(n.URLs, queues) // the connections end with the nodes
	if err != nil {
		return err
	}
	return load.Serve(os.Stdin, os.Stdout, amqpDriver{n, client}, spec.Queues, "")
}

// Open implements load.Cluster.
func (d amqpDriver) Open(ctx context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	s, err := d.client.Open(ctx, spec, e)
	if err != nil {
		return nil, err
	}
	a, err := beginAudit(ctx, d.Cluster, spec)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return amqpSession{s, a}, nil
}

// amqpSession adds the audit of weida's counters to the one over AMQP.
type amqpSession struct {
	load.Session
	audit *audit
}

// Verify implements load.Session.
func (s amqpSession) Verify(ctx context.Context, published int64) (float64, error) {
	rounds, err := s.audit.Verify(ctx, published)
	if err == nil {
		_, err = s.Session.Verify(ctx, published)
	}
	return rounds, err
}
