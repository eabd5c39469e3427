// Package amqpload is the client of package load for AMQP 0-9-1. It uses only the protocol, and knows nothing of the
// processes that serve it.
package amqpload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/workload/load"
)

// Queue is a durable queue.
type Queue struct {
	Name string
	Node int // the index of the node that serves its producer and its consumer
}

// Driver is the client of a cluster. It opens the sessions of a load.Cluster.
type Driver struct {
	Queues []Queue // may change between two passes
	nodes  []node

	blocked context.Context // ends when a node has blocked the publishes for blockedMax
	giveUp  context.CancelCauseFunc
}

// blockedMax is how long a node may block the publishes of a pass.
const blockedMax = 15 * time.Second

// node holds the connections to one node. Consumers have their own, so that the flow control of publishes does not
// delay acknowledgements.
type node struct{ publishing, consuming *pool }

// Dial connects to the node at each URL.
func Dial(urls []string, queues []Queue) (*Driver, error) {
	d := &Driver{Queues: queues}
	d.blocked, d.giveUp = context.WithCancelCause(context.Background())
	for i, url := range urls {
		dial := func() (*amqp091.Connection, error) {
			conn, err := amqp091.Dial(url)
			if err != nil {
				return nil, fmt.Errorf("connect to node %d: %w", i+1, err)
			}
			go d.watchBlocks(conn.NotifyBlocked(make(chan amqp091.Blocking, 1)))
			return conn, nil
		}
		n := node{&pool{dial: dial}, &pool{dial: dial}}
		d.nodes = append(d.nodes, n)
		for _, p := range []*pool{n.publishing, n.consuming} {
			if _, err := p.connection(0); err != nil {
				return nil, errors.Join(err, d.Close())
			}
		}
	}
	return d, nil
}

func (d *Driver) connections() (all []*amqp091.Connection) {
	for _, n := range d.nodes {
		all = slices.Concat(all, n.publishing.connections(), n.consuming.connections())
	}
	return all
}

// watchBlocks returns when the connection has ended.
func (d *Driver) watchBlocks(changes <-chan amqp091.Blocking) {
	stop := func() bool { return false }
	for change := range changes {
		stop()
		if change.Active {
			blocked := fmt.Errorf("the broker has blocked the publishes for %v: %s", blockedMax, change.Reason)
			stop = time.AfterFunc(blockedMax, func() { d.giveUp(blocked) }).Stop
		}
	}
	stop()
}

// Close closes the connections.
func (d *Driver) Close() (err error) {
	for _, conn := range d.connections() {
		err = errors.Join(err, conn.Close())
	}
	return err
}

// Abort ends the connections at once. A broker that blocks its publishers would never answer their closing.
func (d *Driver) Abort() {
	for _, conn := range d.connections() {
		_ = conn.CloseDeadline(time.Now()) // nothing depends on an orderly end
	}
}

// Version returns the product and the version that the first node announces.
func (d *Driver) Version() string {
	p := d.nodes[0].publishing.connections()[0].Properties
	return fmt.Sprintf("%v %v", p["product"], p["version"])
}

// eachQueue calls f for every queue and its node, for several at a time.
func (d *Driver) eachQueue(f func(i int, name string, n node) error) error {
	return load.ForEach(len(d.Queues), 32, func(i int) error {
		q := d.Queues[i]
		if err := f(i, q.Name, d.nodes[q.Node]); err != nil {
			return fmt.Errorf("%s: %w", q.Name, err)
		}
		return nil
	})
}

// Quorum returns the arguments of a quorum queue with some members. The node that it is declared on leads it.
func Quorum(members int) amqp091.Table {
	return amqp091.Table{
		"x-queue-type": "quorum", "x-quorum-initial-group-size": members, "x-queue-leader-locator": "client-local",
	}
}

// Declare declares each queue on its node. After each, it calls declared, whose error ends the work.
func (d *Driver) Declare(arguments amqp091.Table, declared func() error) error {
	return d.onChannels(func(channel *amqp091.Channel, name string) error {
		if _, err := channel.QueueDeclare(name, true, false, false, false, arguments); err != nil {
			return err
		}
		return declared()
	})
}

// Delete deletes the queues.
func (d *Driver) Delete() error {
	return d.onChannels(func(channel *amqp091.Channel, name string) error {
		_, err := channel.QueueDelete(name, false, false, false)
		return err
	})
}

// onChannels calls f for every queue, with a new channel to its node.
func (d *Driver) onChannels(f func(channel *amqp091.Channel, name string) error) error {
	return d.eachQueue(func(_ int, name string, n node) error {
		channel, err := n.publishing.Channel()
		if err != nil {
			return err
		}
		return cmp.Or(f(channel, name), channel.Close())
	})
}

// Open implements load.Cluster. It empties the queues also for a pass without consumers, so that no pass
// pays for the messages of an earlier one.
func (d *Driver) Open(ctx context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	s := &session{driver: d, producers: make([]*Producer, len(d.Queues)), consumers: make([]*consumer, len(d.Queues))}
	s.stopWatch = context.AfterFunc(ctx, d.Abort)
	s.stopBlockWatch = context.AfterFunc(d.blocked, func() { e.Failed(context.Cause(d.blocked)) })
	err := d.eachQueue(func(i int, name string, n node) (err error) {
		if s.producers[i], err = OpenProducer(n.publishing, name); err != nil {
			return err
		}
		if _, err := s.producers[i].Channel.QueuePurge(name, false); err != nil || !spec.Consume {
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
