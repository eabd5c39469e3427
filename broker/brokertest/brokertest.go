// Package brokertest is for users who test an application. It starts a node, with its queues and a connected client.
//
//	func TestOrders(t *testing.T) {
//		b := brokertest.Start(t, "orders")
//		if _, err := b.Publish(t.Context(), "orders", []byte("hello")); err != nil {
//			t.Fatal(err)
//		}
//		runWorker(b.Client) // the code under test
//	}
//
// The node is a real one. It has its own directory and keys, and free ports on the loopback interface, so tests may run
// in parallel. It needs Linux. It sets AllowVolatileData, because the temporary directory may be in memory.
package brokertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fsync"
	"weida/internal/host/mount"
)

// Broker is a running node and a client of it. It has the methods of that client, such as Publish and Work.
type Broker struct {
	// Client is connected to the node, as an admin.
	*client.Client
	// Options lets the code under test connect by itself, with client.Dial.
	Options client.Options
	// AMQPURL is the address for RabbitMQ's clients. They may declare queues, exchanges and bindings.
	AMQPURL string
	// Node creates further resources. Its MakeQueue takes a spec, such as one with a dead-letter queue.
	Node *broker.Node

	close func() error
}

// Start starts a node with the queues that it is given, and ends the test if that fails. The node stops when the test
// ends, and its files are removed.
func Start(t testing.TB, queues ...string) *Broker {
	t.Helper()
	b, err := Open(t.Context(), queues...)
	if err != nil {
		t.Fatal(err)
	}
	if why := mount.VolatileAt(os.TempDir()); why != "" {
		t.Logf("brokertest: allowVolatileData is set, because %s", why)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// Open is Start for TestMain and for examples. The caller calls Close. ctx limits only the start.
func Open(ctx context.Context, queues ...string) (*Broker, error) {
	dir, err := os.MkdirTemp("", "brokertest-")
	if err != nil {
		return nil, fmt.Errorf("brokertest: %w", err)
	}
	b := new(Broker)
	err = b.start(ctx, dir, queues)
	own, node := b.Client, b.Node
	b.close = sync.OnceValue(func() (err error) {
		if own != nil {
			own.Close()
		}
		if node != nil {
			err = node.Close()
		}
		return errors.Join(err, os.RemoveAll(dir))
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("brokertest: %w", err), b.Close())
	}
	return b, nil
}

func (b *Broker) start(ctx context.Context, dir string, queues []string) error {
	clientKey, err := endpoint.LoadOrCreateIdentity(fsync.OS(), dir, "client")
	if err != nil {
		return err
	}
	nodeKey, err := endpoint.LoadOrCreateIdentity(fsync.OS(), dir, "node")
	if err != nil {
		return err
	}
	b.Node, err = broker.Open(broker.Config{
		Dir: filepath.Join(dir, "data"), Listen: "127.0.0.1:0", Identity: nodeKey, AllowVolatileData: true,
		Trust: trust(clientKey, endpoint.RoleAdmin),
		// A test that ends with an unacknowledged delivery must not wait for it.
		AMQP: broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true, StopWait: 1},
	})
	if err != nil {
		return err
	}
	for _, name := range queues {
		if err := b.Node.MakeQueue(ctx, name, control.QueueSpec{}); err != nil {
			return fmt.Errorf("create the queue %q: %w", name, err)
		}
	}
	b.AMQPURL = "amqp://guest:guest@" + b.Node.AMQPAddr().String() + "/"
	b.Options = client.Options{
		Addrs: []string{b.Node.Addr().String()}, Identity: clientKey, Trust: trust(nodeKey, endpoint.RoleNode),
	}
	b.Client, err = client.Dial(ctx, b.Options)
	return err
}

func trust(key *endpoint.Identity, role endpoint.Role) *endpoint.Trust {
	return endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{key.Fingerprint(): role})
}

// Close closes the client, stops the node and removes its files. Further calls return the same result.
func (b *Broker) Close() error { return b.close() }
