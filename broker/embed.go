package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"weida/broker/access"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// Embedded is a node in this process, and a client of it. It has the methods of that client, such as Publish and Work.
type Embedded struct {
	// Client is connected to the node in memory, as an admin.
	*client.Client
	// Node changes resources. Its MakeQueue takes a spec, such as one with a dead-letter queue.
	Node *Node

	close func() error
}

// Embed opens a node, creates those of the queues that do not exist, and connects a client. Only c.Dir is required.
// Without c.Listen the node takes a free port on the loopback interface, and without c.Trust it admits only the clients
// that its registry has. ctx limits only the start. The caller must call Close.
func Embed(ctx context.Context, c Config, queues ...string) (*Embedded, error) {
	if c.Dir == "" {
		return nil, errors.New("broker: Config.Dir is empty; name the directory for the node's data")
	}
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	c.Trust = cmp.Or(c.Trust, endpoint.NewTrust(nil))
	if c.Wait == nil {
		c.Wait = ctx
	}
	node, err := Open(c)
	if err != nil {
		return nil, err
	}
	for _, name := range queues {
		if err := node.ensureQueue(ctx, name); err != nil {
			return nil, errors.Join(fmt.Errorf("create the queue %q: %w", name, err), node.Close())
		}
	}
	own, err := node.dialAs(ctx, access.LoopbackKey)
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return &Embedded{Client: own, Node: node, close: sync.OnceValue(func() error {
		own.Close()
		return node.Close()
	})}, nil
}

// Close closes the client and stops the node. The data stays. Further calls return the same result.
func (e *Embedded) Close() error { return e.close() }

// ensureQueue waits until a queue serves, and creates it first if it is absent. An existing queue keeps its spec.
func (n *Node) ensureQueue(ctx context.Context, name string) error {
	err := n.putQueue(ctx, control.Create, name, control.QueueSpec{})
	if refused, ok := errors.AsType[*control.Error](err); err != nil && (!ok || refused.Reason != control.Exists) {
		return err
	}
	return n.AwaitQueue(ctx, name)
}
