package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
	"weida/workload/checker/load"
)

// node is the process under attack. The good client uses the cluster's admin key, and attackers a key with the role
// "client".
type node struct {
	*testbed.Node
	cluster *testbed.Cluster
	answer  time.Duration // how long it may take to answer
}

// start creates the keys and a node in dir, which must exist, and starts the node.
func start(bin, dir string) (*node, error) {
	key, err := testbed.Identity(filepath.Join(dir, "keys"), "attacker")
	if err != nil {
		return nil, err
	}
	f, err := testbed.New(testbed.Options{
		Bin: bin, Dir: dir, Nodes: 1, Standalone: true, Clients: []endpoint.Fingerprint{key.Fingerprint()},
		// The node would take the requests of collect for load, and keep their garbage, which then looks like a leak.
		Env: []string{"GOGC=100"},
	})
	if err != nil {
		return nil, err
	}
	if err := f.Start(f.Nodes...); err != nil {
		return nil, errors.Join(err, f.End())
	}
	return &node{Node: f.Nodes[0], cluster: f}, nil
}

// stop shuts the node down and expects exit status 0.
func (n *node) stop() error {
	if !n.Alive() {
		return errors.Join(fmt.Errorf("the node exited by itself with status %d", n.ExitStatus()), n.cluster.End())
	}
	return errors.Join(n.Stop(), n.cluster.End())
}

// make applies a queue and waits until it takes messages.
func (n *node) make(ctx context.Context, name string) (*adminclient.Resource, error) {
	var spec control.QueueSpec
	spec.Limits.MessageBytes = 1 << 20
	q, err := n.API.ApplyQueue(adminclient.WithConsent(ctx), name, spec)
	if err != nil {
		return nil, err
	}
	err = wait.Poll(ctx, 5*time.Millisecond, func() error { return testbed.QueueReady(ctx, n.API, name) })
	if err != nil {
		return nil, err
	}
	for { // streams may be opened a moment later
		err := n.fill(ctx, name, 0, 0)
		if load.CodeOf(err) != wire.NotReady || !testbed.Sleep(ctx, 5*time.Millisecond) {
			return q, err
		}
	}
}

// beside creates a queue on the same shard as another, so that an attack on it affects the other most.
func (n *node) beside(ctx context.Context, other *adminclient.Resource) (*adminclient.Resource, error) {
	for k := range 8 {
		q, err := n.make(ctx, fmt.Sprintf("target-%d", k))
		if err != nil {
			return nil, err
		}
		if q.Metadata.UID%2 == other.Metadata.UID%2 {
			return q, nil
		}
		if err := n.remove(ctx, q.Metadata.Name); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("no queue came to the shard of the good client's queue")
}

// remove deletes a queue and waits until it is gone.
func (n *node) remove(ctx context.Context, name string) error {
	err := testbed.DeleteQueue(ctx, n.API, name)
	for err == nil {
		testbed.Sleep(ctx, 5*time.Millisecond)
		_, err = n.API.Queue(ctx, name)
	}
	if testbed.NotFound(err) {
		return nil
	}
	return err
}

// fill publishes messages of one size.
func (n *node) fill(ctx context.Context, queue string, count, size int) error {
	return n.cluster.Fill(ctx, queue, wire.Stored(wire.Written), testbed.Repeated(count, make([]byte, size)))
}
