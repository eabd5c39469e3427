package admin

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// connectionsMax limits the connections to one HTTP port, to leave file descriptors for the store.
const connectionsMax = 256

// connTracker tracks the connections to one HTTP port. It always accepts a new one. Above connectionsMax it closes an
// idle one, so that silent or slow clients cannot lock others out.
type connTracker struct {
	mu sync.Mutex
	// guarded by mu; *trackedConn, longest idle first
	waiting list.List
	all     map[net.Conn]*trackedConn // guarded by mu
}

type trackedConn struct {
	conn  net.Conn
	host  netip.Addr    // of the client
	place *list.Element // in waiting; nil while a request is being served
}

// connKey is the context key of a request's trackedConn.
type connKey struct{}

func newConnTracker() *connTracker { return &connTracker{all: make(map[net.Conn]*trackedConn)} }

// enter is http.Server's ConnContext.
func (g *connTracker) enter(ctx context.Context, c net.Conn) context.Context {
	g.mu.Lock()
	x := &trackedConn{conn: c}
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		x.host = a.AddrPort().Addr()
	}
	x.place = g.waiting.PushBack(x)
	g.all[c] = x
	var out net.Conn
	if len(g.all) > connectionsMax {
		out = g.toEvict() // the new one, if all others are busy
		g.forget(out)
	}
	g.mu.Unlock()
	if secure, ok := out.(*tls.Conn); ok {
		out = secure.NetConn() // closing TLS writes to the client, which could block the listener
	}
	if out != nil {
		_ = out.Close() // it is being evicted anyway
	}
	return context.WithValue(ctx, connKey{}, x)
}

// toEvict returns the longest idle connection of the host that has the most idle ones. A host that opens many
// connections therefore cannot end the handshakes of others. It is called with mu held.
func (g *connTracker) toEvict() net.Conn {
	idle := make(map[netip.Addr]int)
	var out *trackedConn
	for e := g.waiting.Back(); e != nil; e = e.Prev() {
		x := e.Value.(*trackedConn)
		if idle[x.host]++; out == nil || idle[x.host] >= idle[out.host] {
			out = x
		}
	}
	return out.conn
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
