// Package gateway does the work of the HTTP message routes. It is a Go client of its own node, and acts on behalf of
// each caller. The node forwards the streams to the queue's leader, which checks the caller's permissions again.
//
// Connections and producers are pooled, so a request usually opens no stream and costs no commit but its own.
package gateway

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"weida/broker/access/clientlimit"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/memory"
)

// Limits of the pools.
const (
	// ConnectionsMax limits the connections of all callers. They count against the node's limit of connections.
	ConnectionsMax = 256
	// UploadsMax limits the concurrent publishes of one caller that have a body above wire.InlineMax.
	UploadsMax = callerConnectionsMax * connectionUploadsMax
	// IdleProducersMax limits the producers that are kept open for later requests.
	IdleProducersMax = 1024
	// IdleTime is how long an unused connection or producer is kept, at least.
	IdleTime = 30 * time.Second

	callerConnectionsMax = 8
	// connectionUploadsMax is below the body streams that one queue may take, so that no upload waits for a slow one.
	connectionUploadsMax = endpoint.BodyStreamsMax / 2
)

// Options connect a Gateway to its node. All but Memory, Limits and MessageMax are required.
type Options struct {
	// Dial returns a client that acts for the holder of a key. The zero key is the caller on the keyless port.
	Dial func(context.Context, endpoint.Fingerprint) (*client.Client, error)
	// CheckVersion returns why the cluster cannot serve messages over HTTP yet, or nil. It may wait briefly.
	CheckVersion func(context.Context) *wire.Error
	// Running ends when the node takes no new work. Drain has the same effect earlier.
	Running context.Context
	// Memory bounds the buffers that idle producers keep from earlier requests, and the messages of all requests.
	Memory memory.Budget
	// Limits has the limits of the callers.
	Limits *clientlimit.Table
	// MessageMax is the node's limit on a body, in bytes.
	MessageMax int64
}

// Gateway publishes, receives, settles and peeks for many callers at a time.
type Gateway struct {
	o        Options
	stop     context.CancelFunc // ends o.Running
	served   context.Context    // ends when the node no longer serves the gateway's streams
	requests requestCount

	mu        sync.Mutex
	byCaller  map[endpoint.Fingerprint][]*connection // guarded by mu
	count     int                                    // guarded by mu; of connections
	producers map[producerKey][]*list.Element        // guarded by mu; the elements of idle, the newest last
	shares    map[shareKey]*share                    // guarded by mu; those that requests may join
	idle      list.List                              // guarded by mu; *producer, the longest unused first
	idleBytes int                                    // guarded by mu; the sum of their buffers
	sweeper   *time.Timer                            // guarded by mu; nil while there is no connection
	closed    bool                                   // guarded by mu
}

// New returns a gateway without connections. The caller must close it.
func New(o Options) *Gateway {
	g := &Gateway{
		o: o, byCaller: make(map[endpoint.Fingerprint][]*connection), producers: make(map[producerKey][]*list.Element),
		shares: make(map[shareKey]*share),
	}
	g.served = o.Running
	g.o.Running, g.stop = context.WithCancel(o.Running)
	return g
}

// CheckVersion returns why the cluster cannot serve messages over HTTP yet, or nil.
func (g *Gateway) CheckVersion(ctx context.Context) *wire.Error { return g.o.CheckVersion(ctx) }

// Memory returns the node's memory budget.
func (g *Gateway) Memory() memory.Budget { return g.o.Memory }

// LimitsOf returns the limits of the callers. The routes apply them. As a method, it would be part of the public API.
func LimitsOf(g *Gateway) *clientlimit.Table { return g.o.Limits }

// MessageMaxOf returns the node's limit on a body, in bytes.
func MessageMaxOf(g *Gateway) int64 { return g.o.MessageMax }

// OnStop calls f in its own goroutine when the node begins to stop, unless cancel was called before.
func (g *Gateway) OnStop(f func()) (cancel func() bool) { return context.AfterFunc(g.o.Running, f) }

// Close closes all connections. Requests that still run fail.
func (g *Gateway) Close() {
	g.mu.Lock()
	g.closed = true
	if g.sweeper != nil {
		g.sweeper.Stop()
	}
	var all []*connection
	for _, some := range g.byCaller {
		all = append(all, some...)
	}
	g.mu.Unlock()
	for _, c := range all {
		c.close()
	}
}

// explain converts the error of a request that changed nothing.
func (g *Gateway) explain(err error) *wire.Error {
	if g.o.Running.Err() != nil {
		return &wire.Error{Code: wire.Stopping}
	}
	if e, ok := errors.AsType[*wire.Error](err); ok && !isLost(err) {
		return e
	}
	return &wire.Error{Code: wire.NotReady, Detail: "The queue's leader was not reached"}
}

func isLost(err error) bool {
	_, lost := errors.AsType[*client.LostError](err)
	return lost
}

// leaderMoves reports whether a request failed because the queue's leader is changing, so that it may succeed soon.
func leaderMoves(e *wire.Error) bool {
	return retry.Is(e, retry.LeaderMoved|retry.ForwardBroken|retry.NodeStops|retry.ConnectionLost)
}

// RetryTime is how long a request is tried again while its queue changes its leader.
const RetryTime = 10 * time.Second

// retrier paces the attempts of one request. The zero value is ready.
type retrier struct {
	since time.Time // of the first failure
	pause time.Duration
}

// again waits before the next attempt, and reports whether to make one. The second attempt is immediate.
func (g *Gateway) again(ctx context.Context, r *retrier) bool {
	if r.since.IsZero() {
		r.since = time.Now()
	}
	select {
	case <-time.After(r.pause):
	case <-ctx.Done():
	case <-g.o.Running.Done():
	}
	r.pause = min(2*r.pause+10*time.Millisecond, 500*time.Millisecond)
	return ctx.Err() == nil && g.o.Running.Err() == nil && time.Since(r.since) < RetryTime
}
