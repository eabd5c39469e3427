// Package amqp is a broker for internal/load that speaks AMQP 0-9-1. It uses only the protocol, and knows nothing of
// the processes that serve it.
package amqp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/bench/internal/load"
	"weida/bench/internal/runner"
)

// Queue is a durable queue.
type Queue struct {
	Name string
	Node int // the index of the node that serves its producer and its consumer
}

// Driver is the client of a cluster. It opens the sessions of a load.Cluster.
type Driver struct {
	queues []Queue
	nodes  []node
}

// node holds the connections to one node. Consumers have their own, so that the flow control of publishes does not
// delay acknowledgements.
type node struct{ publishing, consuming *amqp091.Connection }

// Dial connects to the node at each URL.
func Dial(urls []string, queues []Queue) (*Driver, error) {
	d := &Driver{queues: queues}
	for i, url := range urls {
		publishing, err := amqp091.Dial(url)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("connect to node %d: %w", i+1, err), d.Close())
		}
		consuming, err := amqp091.Dial(url)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("connect to node %d: %w", i+1, err), publishing.Close(), d.Close())
		}
		d.nodes = append(d.nodes, node{publishing, consuming})
	}
	return d, nil
}

// Close closes the connections.
func (d *Driver) Close() (err error) {
	for _, n := range d.nodes {
		err = errors.Join(err, n.publishing.Close(), n.consuming.Close())
	}
	return err
}

// Version returns the product and the version that the first node announces.
func (d *Driver) Version() string {
	p := d.nodes[0].publishing.Properties
	return fmt.Sprintf("%v %v", p["product"], p["version"])
}

// eachQueue calls f for every queue and its node, for several at a time.
func (d *Driver) eachQueue(f func(i int, name string, n node) error) error {
	return runner.ForEach(len(d.queues), 32, func(i int) error {
		q := d.queues[i]
		return runner.Within(q.Name, f(i, q.Name, d.nodes[q.Node]))
	})
}

// DeclareQuorumQueues declares each queue on its node, as a quorum queue with a member on every node.
func (d *Driver) DeclareQuorumQueues(deadline time.Time) error {
	creation := load.NewCreation(len(d.queues), deadline)
	arguments := amqp091.Table{
		"x-queue-type": "quorum", "x-quorum-initial-group-size": len(d.nodes), "x-queue-leader-locator": "client-local",
	}
	return d.eachQueue(func(_ int, name string, n node) error {
		channel, err := n.publishing.Channel()
		if err != nil {
			return err
		}
		_, err = channel.QueueDeclare(name, true, false, false, false, arguments)
		return errors.Join(err, channel.Close(), creation.Created())
	})
}

// Open implements a method of load.Cluster. It empties the queues also for a pass without consumers, so that no pass
// pays for the messages of an earlier one.
func (d *Driver) Open(_ context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	s := &session{driver: d, producers: make([]*producer, len(d.queues)), consumers: make([]*consumer, len(d.queues))}
	err := d.eachQueue(func(i int, name string, n node) (err error) {
		if s.producers[i], err = openProducer(n.publishing, name); err != nil {
			return err
		}
		if _, err := s.producers[i].channel.QueuePurge(name, false); err != nil || !spec.Consume {
			return err
		}
		s.consumers[i], err = openConsumer(n.consuming, name, spec.Bytes, e)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}
