package listeners

import (
	"context"
	"sync"
	"time"

	"weida/broker/nodecall"
	"weida/broker/rabbit/amqp"
	"weida/internal/host/wait"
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

// DrainClientsOf implements control.Options.DrainClients. Only AMQP clients need the time: the others resume their
// deliveries through another node.
func (p *Peers) DrainClientsOf(node uint64) bool {
	isNew, done := p.drains.begin(node)
	if isNew {
		p.cluster.Go(func(ctx context.Context) {
			p.closeAMQPOf(ctx, node)
			if ctx.Err() == nil { // otherwise this node stops, and the next control leader asks again
				p.drains.finish(node)
			}
		})
	}
	return done
}

// closeAMQP ends a node's AMQP connections as a stop does.
var closeAMQP = nodecall.Declare(&calls, "closeAMQP",
	func(p *Peers, _ context.Context, _ nodecall.None) (nodecall.None, error) {
		_ = p.own().Close() // the node returns the error when it stops
		return nodecall.None{}, nil
	})

// closeAMQPOf has a member close its AMQP listener, and waits for that for at most clientDrainTimeout.
func (p *Peers) closeAMQPOf(ctx context.Context, node uint64) {
	ctx, cancel := context.WithTimeout(ctx, clientDrainTimeout)
	defer cancel()
	for {
		if _, err := closeAMQP.On(ctx, p.members, node, nodecall.None{}); err == nil || !wait.Sleep(ctx, clientDrainRetry) {
			return
		}
	}
}
