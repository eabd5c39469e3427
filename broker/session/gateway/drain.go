package gateway

import (
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// requestCount counts the requests that are under way, so that a node that stops can let them finish.
type requestCount struct {
	mu      sync.Mutex
	running int           // guarded by mu
	idle    chan struct{} // guarded by mu; closed when running falls to 0; nil unless Drain waits
}

// Enter counts a request until leave is called. It refuses the request once the node has begun to stop.
func (g *Gateway) Enter() (leave func(), _ *wire.Error) {
	r := &g.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	if g.o.Running.Err() != nil {
		return nil, &wire.Error{Code: wire.Stopping}
	}
	r.running++
	return r.leave, nil
}

func (r *requestCount) leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running--; r.running == 0 && r.idle != nil {
		close(r.idle)
		r.idle = nil
	}
}

// Drain refuses further requests, ends those that wait for a message, and waits up to timeout for all to finish. The
// node must serve the gateway's streams meanwhile, because a receive that is ended withdraws what it was leased.
func (g *Gateway) Drain(timeout time.Duration) {
	r := &g.requests
	r.mu.Lock()
	g.stop()
	if r.running == 0 {
		r.mu.Unlock()
		return
	}
	if r.idle == nil { // an earlier call may be waiting
		r.idle = make(chan struct{})
	}
	idle := r.idle
	r.mu.Unlock()
	wait.Within(idle, timeout)
}
