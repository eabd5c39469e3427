package broker

import (
	"context"
	"net"
	"sync/atomic"

	"weida/internal/host/wait"
)

// setUpWait keeps applications waiting for Config.SetUp, and AMQP connections also until the node serves.
type setUpWait struct {
	setUp   <-chan struct{}
	ready   <-chan struct{} // see cluster.Manager.Ready
	catchUp func(context.Context) bool
	stopped <-chan struct{} // closed when the node stops
	over    atomic.Bool
}

func (n *Node) newSetUpWait() *setUpWait {
	return &setUpWait{
		setUp: n.c.SetUp, ready: n.cluster.Ready(), catchUp: n.cluster.CatchUp, stopped: n.clients.Context().Done(),
	}
}

// await reports whether this node knows what has been set up. It fails if ctx ends or the node stops.
func (w *setUpWait) await(ctx context.Context) bool {
	if w.setUp == nil || w.over.Load() {
		return true
	}
	select {
	case <-w.setUp:
	case <-w.stopped:
		return false
	case <-ctx.Done():
		return false
	}
	w.catchUp(ctx) // the set-up may have gone through another node; without a leader there is nothing to wait for
	w.over.Store(true)
	return true
}

// hold returns a listener that passes on no connection before the node serves and the set-up has ended.
func (w *setUpWait) hold(l net.Listener) net.Listener {
	if w.setUp == nil && wait.Closed(w.ready) {
		return l
	}
	open, cancel := context.WithCancel(context.Background())
	return &heldListener{l, w, open, cancel}
}

type heldListener struct {
	net.Listener
	wait   *setUpWait
	open   context.Context // ends with Close
	cancel context.CancelFunc
}

// Accept implements net.Listener.
func (l *heldListener) Accept() (net.Conn, error) {
	if !wait.For(l.open, l.wait.ready) || !l.wait.await(l.open) {
		return nil, net.ErrClosed
	}
	return l.Listener.Accept()
}

// Close implements net.Listener.
func (l *heldListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}
