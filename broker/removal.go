package broker

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp"
)

// This file moves the clients off a node that is being removed, while the other nodes still take it for a member.

const (
	// clientDrainTimeout limits how long a removal waits for the node's AMQP listener to close. After the acks, the
	// listener waits for its confirms and for the clients' close-ok.
	clientDrainTimeout = amqp.StopWaitMax + 15*time.Second
	// clientDrainRetry is the pause after a failed request to close that listener.
	clientDrainRetry = 500 * time.Millisecond
)

// clientDrains holds the drains that this node has begun as the control leader.
type clientDrains struct {
	mu   sync.Mutex
	done map[uint64]bool // guarded by mu; by the node's number, which is never reused
}

// begin records the drain of a node. It reports whether the drain is new, and whether it is done.
func (d *clientDrains) begin(node uint64) (isNew, done bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done == nil {
		d.done = make(map[uint64]bool)
	}
	done, begun := d.done[node]
	d.done[node] = done
	return !begun, done
}

func (d *clientDrains) finish(node uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done[node] = true
}

// drainClientsOf implements control.Options.DrainClients. Only AMQP clients need the time: the others resume their
// deliveries through another node.
func (n *Node) drainClientsOf(node uint64) bool {
	if n.cluster.Version() < control.MaintenanceVersion {
		return true // no node serves AMQP yet
	}
	isNew, done := n.drains.begin(node)
	if isNew {
		n.cluster.Go(func(ctx context.Context) {
			n.view.closeAMQPOf(ctx, node)
			if ctx.Err() == nil { // otherwise this node stops, and the next control leader asks again
				n.drains.finish(node)
			}
		})
	}
	return done
}

// closeAMQPOf has a member close its AMQP listener, and waits for that for at most clientDrainTimeout.
func (v *adminView) closeAMQPOf(ctx context.Context, node uint64) {
	if node == v.number() {
		v.closeAMQP()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, clientDrainTimeout)
	defer cancel()
	for {
		if _, err := v.ask(ctx, node, nodeRequest{Op: "closeAMQP"}); err == nil {
			return
		}
		select {
		case <-time.After(clientDrainRetry):
		case <-ctx.Done():
			return
		}
	}
}

// closeAMQP ends this node's AMQP connections as a stop does.
func (v *adminView) closeAMQP() {
	_ = v.amqp.Load().Close() // Node.Close returns the error
}

// leaveBeforeRemoval sends the clients for which this node forwards to other nodes. Its receives can then still
// withdraw what they were leased.
func (n *Node) leaveBeforeRemoval(ctx context.Context) {
	select {
	case <-n.cluster.Vacated():
	case <-ctx.Done():
		return
	}
	n.c.Log.Info("this node is being removed; it waits for open AMQP deliveries, and sends its clients to other nodes")
	var closing sync.WaitGroup
	closing.Go(n.view.closeAMQP)
	n.ports.messages.Drain(drainTimeout)
	closing.Wait()
	n.clients.DrainExchanges()
	n.clients.StopForwarding()
}
