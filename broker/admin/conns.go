package admin

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"sync"
)

// connectionsMax limits the connections to the admin port, to leave file descriptors for the store.
const connectionsMax = 256

// connTracker tracks the connections to the admin port. It always accepts a new one. Above connectionsMax it closes the
// one that has been idle longest, so that silent or slow clients cannot lock others out.
type connTracker struct {
	mu sync.Mutex
	// guarded by mu; *trackedConn, longest idle first
	waiting list.List
	all     map[net.Conn]*trackedConn // guarded by mu
}

type trackedConn struct {
	conn  net.Conn
	place *list.Element // in waiting; nil while a request is being served
}

// connKey is the context key of a request's trackedConn.
type connKey struct{}

func newConnTracker() *connTracker { return &connTracker{all: make(map[net.Conn]*trackedConn)} }

// enter is http.Server's ConnContext.
func (g *connTracker) enter(ctx context.Context, c net.Conn) context.Context {
	g.mu.Lock()
	x := &trackedConn{conn: c}
	x.place = g.waiting.PushBack(x)
	g.all[c] = x
	var out net.Conn
	if len(g.all) > connectionsMax {
		out = g.waiting.Front().Value.(*trackedConn).conn // the new one, if all others are busy
		g.forget(out)
	}
	g.mu.Unlock()
	if out != nil {
		_ = out.Close() // it is being evicted anyway
	}
	return context.WithValue(ctx, connKey{}, x)
}

// changed is http.Server's ConnState.
func (g *connTracker) changed(c net.Conn, s http.ConnState) {
	if s == http.StateClosed || s == http.StateHijacked {
		g.mu.Lock()
		g.forget(c)
		g.mu.Unlock()
	}
}

// forget is called with mu held.
func (g *connTracker) forget(c net.Conn) {
	if x := g.all[c]; x != nil {
		delete(g.all, c)
		if x.place != nil {
			g.waiting.Remove(x.place)
			x.place = nil
		}
	}
}

// serve wraps a handler, so that a connection does not count as idle during a request.
func (g *connTracker) serve(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x, ok := r.Context().Value(connKey{}).(*trackedConn)
		if !ok {
			panic("bug: admin: a request without a connection")
		}
		g.mu.Lock()
		if x.place != nil {
			g.waiting.Remove(x.place)
			x.place = nil
		}
		g.mu.Unlock()
		defer func() {
			g.mu.Lock()
			if g.all[x.conn] == x {
				x.place = g.waiting.PushBack(x)
			}
			g.mu.Unlock()
		}()
		h.ServeHTTP(w, r)
	})
}
