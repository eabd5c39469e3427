package admin

import (
	"cmp"
	"container/list"
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"

	"weida/broker/admin/httpmsg"
)

// connectionsMax limits the connections to one HTTP port, to leave file descriptors for the store.
const connectionsMax = 256

// messageConnectionsMax limits the connections that have carried a message request. They do not count against
// connectionsMax. There are more of them than such requests, so one is always idle.
const messageConnectionsMax = httpmsg.RequestsMax + connectionsMax

// connTracker tracks the connections to one HTTP port. It always accepts a new one. Above connectionsMax it closes an
// idle one, so that silent or slow clients cannot lock others out.
type connTracker struct {
	mu sync.Mutex
	// guarded by mu; *trackedConn, longest idle first
	waiting list.List
	all     map[net.Conn]*trackedConn // guarded by mu

	messages    map[net.Conn]*trackedConn // guarded by mu; the connections that have left all for their own limit
	messageIdle list.List                 // guarded by mu; like waiting
}

type trackedConn struct {
	tracker *connTracker
	conn    net.Conn
	host    netip.Addr    // of the client
	place   *list.Element // in waiting or messageIdle; nil while a request is being served
}

// connKey is the context key of a request's trackedConn.
type connKey struct{}

func newConnTracker() *connTracker {
	return &connTracker{all: make(map[net.Conn]*trackedConn), messages: make(map[net.Conn]*trackedConn)}
}

// enter is http.Server's ConnContext.
func (g *connTracker) enter(ctx context.Context, c net.Conn) context.Context {
	g.mu.Lock()
	x := &trackedConn{tracker: g, conn: c}
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		x.host = a.AddrPort().Addr()
	}
	x.place = g.waiting.PushBack(x)
	g.all[c] = x
	var out net.Conn
	if len(g.all) > connectionsMax {
		out = toEvict(&g.waiting) // the new one, if all others are busy
		g.forget(out)
	}
	g.mu.Unlock()
	evict(out)
	return context.WithValue(ctx, connKey{}, x)
}

// evict closes a connection, unless it is nil.
func evict(c net.Conn) {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn() // closing TLS writes to the client, which could block the listener
	}
	if c != nil {
		_ = c.Close() // it is being evicted anyway
	}
}

// countAsMessageConn moves the connection of a request that is being served to the limit of message connections.
func countAsMessageConn(ctx context.Context) {
	x, ok := ctx.Value(connKey{}).(*trackedConn)
	if !ok {
		return
	}
	g := x.tracker
	var out net.Conn
	g.mu.Lock()
	if g.all[x.conn] == x {
		delete(g.all, x.conn)
		if g.messages[x.conn] = x; len(g.messages) > messageConnectionsMax && g.messageIdle.Len() > 0 {
			out = toEvict(&g.messageIdle)
			g.forget(out)
		}
	}
	g.mu.Unlock()
	evict(out)
}

// toEvict returns the longest idle connection of the host that has the most idle ones. A host that opens many
// connections therefore cannot end the handshakes of others. It is called with mu held.
func toEvict(waiting *list.List) net.Conn {
	idle := make(map[netip.Addr]int)
	var out *trackedConn
	for e := waiting.Back(); e != nil; e = e.Prev() {
		x := e.Value.(*trackedConn)
		if idle[x.host]++; out == nil || idle[x.host] >= idle[out.host] {
			out = x
		}
	}
	return out.conn
}

// changed is http.Server's ConnState.
func (g *connTracker) changed(c net.Conn, s http.ConnState) {
	if watcher, ok := c.(requestWatcher); ok && s == http.StateIdle {
		watcher.setServing(false)
	}
	if s == http.StateClosed || s == http.StateHijacked {
		g.mu.Lock()
		g.forget(c)
		g.mu.Unlock()
	}
}

// forget is called with mu held.
func (g *connTracker) forget(c net.Conn) {
	if x := cmp.Or(g.all[c], g.messages[c]); x != nil {
		delete(g.all, c)
		delete(g.messages, c)
		g.markBusy(x)
	}
}

// markBusy takes a connection off its list of idle ones. It is called with mu held.
func (g *connTracker) markBusy(x *trackedConn) {
	if x.place != nil {
		g.waiting.Remove(x.place) // a list ignores the element of another list
		g.messageIdle.Remove(x.place)
		x.place = nil
	}
}

// serve wraps a handler, so that a connection does not count as idle during a request.
func (g *connTracker) serve(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x, ok := r.Context().Value(connKey{}).(*trackedConn)
		if !ok {
			panic("bug: admin: a request without a connection")
		}
		if watcher, ok := x.conn.(requestWatcher); ok {
			watcher.setServing(true)
		}
		g.mu.Lock()
		g.markBusy(x)
		g.mu.Unlock()
		defer func() {
			g.mu.Lock()
			if g.all[x.conn] == x {
				x.place = g.waiting.PushBack(x)
			} else if g.messages[x.conn] == x {
				x.place = g.messageIdle.PushBack(x)
			}
			g.mu.Unlock()
		}()
		h.ServeHTTP(w, r)
	})
}
