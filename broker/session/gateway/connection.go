package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// purpose is what a request needs of a connection. Large bodies share a connection's few body streams, so a slow one
// could delay others.
type purpose int

const (
	forFrames purpose = iota // no body streams
	forUpload                // one stream to the node
	forRead                  // any number of streams from the node, if the messages turn out to be large
)

// connection is a client that acts for one caller.
type connection struct {
	caller endpoint.Fingerprint
	dialed chan struct{} // closed when client or err is set
	client *client.Client
	err    error

	// guarded by Gateway.mu
	users     int
	uploads   int
	downloads int       // requests that have met a large body
	lastUsed  time.Time // when a user last left
}

func (c *connection) suits(p purpose) bool {
	return p == forFrames || p == forUpload && c.uploads < connectionUploadsMax || p == forRead && c.downloads == 0
}

func (c *connection) close() {
	if <-c.dialed; c.err == nil {
		c.client.Close()
	}
}

// acquire returns a connection of the caller. Unless there is an error, the request must release it.
func (g *Gateway) acquire(ctx context.Context, caller endpoint.Fingerprint, p purpose) (*connection, error) {
	g.mu.Lock()
	c, err := g.chooseLocked(caller, p)
	if err == nil {
		if c.users++; p == forUpload {
			c.uploads++
		}
	}
	g.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case <-c.dialed:
		err = c.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		g.release(c, p)
		return nil, err
	}
	return c, nil
}

func (g *Gateway) release(c *connection, p purpose) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.users--; p == forUpload {
		c.uploads--
	}
	c.lastUsed = time.Now()
}

// chooseLocked returns a connection that suits the purpose, and starts to dial one if there is none.
func (g *Gateway) chooseLocked(caller endpoint.Fingerprint, p purpose) (*connection, error) {
	if g.closed {
		return nil, client.ErrClosed
	}
	own := g.byCaller[caller]
	if i := slices.IndexFunc(own, func(c *connection) bool { return c.suits(p) }); i >= 0 {
		return own[i], nil
	}
	switch {
	case len(own) < callerConnectionsMax && (g.count < ConnectionsMax || g.evictLocked()):
		return g.dialLocked(caller), nil
	case len(own) == 0:
		return nil, &wire.Error{Code: wire.Overloaded, Detail: "Too many clients have HTTP requests under way on this node"}
	case p == forUpload:
		return nil, &wire.Error{Code: wire.Overloaded, Detail: fmt.Sprintf(
			"This client has %d uploads under way", len(own)*connectionUploadsMax)}
	}
	return slices.MinFunc(own, func(a, b *connection) int { return cmp.Compare(a.downloads, b.downloads) }), nil
}

// dialLocked adds a connection. Its dial does not end with the request, because others may be waiting for it.
func (g *Gateway) dialLocked(caller endpoint.Fingerprint) *connection {
	c := &connection{caller: caller, dialed: make(chan struct{})}
	g.byCaller[caller] = append(g.byCaller[caller], c)
	g.count++
	if g.sweeper == nil {
		g.sweeper = time.AfterFunc(IdleTime, g.sweepLater)
	}
	go func() {
		defer close(c.dialed)
		if c.client, c.err = g.o.Dial(g.o.Running, caller); c.err != nil {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.removeLocked(c)
		}
	}()
	return c
}

// evictLocked closes the connection that has been unused longest. It returns false if all are in use.
func (g *Gateway) evictLocked() bool {
	var oldest *connection
	for _, own := range g.byCaller {
		for _, c := range own {
			if c.users == 0 && (oldest == nil || c.lastUsed.Before(oldest.lastUsed)) {
				oldest = c
			}
		}
	}
	if oldest != nil {
		g.removeLocked(oldest)
		go oldest.close()
	}
	return oldest != nil
}

// removeLocked takes a connection out of the pool, if it is there. Its idle producers end with it.
func (g *Gateway) removeLocked(c *connection) {
	own := g.byCaller[c.caller]
	i := slices.Index(own, c)
	if i < 0 {
		return
	}
	g.count--
	if g.byCaller[c.caller] = slices.Delete(own, i, i+1); len(own) == 1 {
		delete(g.byCaller, c.caller)
	}
}

// sweepLater is the sweeper's function. It runs again only while there are connections, so an idle node has no timer.
func (g *Gateway) sweepLater() {
	g.sweep(time.Now().Add(-IdleTime))
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.count == 0 && g.idle.Len() == 0 {
		g.sweeper = nil
		return
	}
	g.sweeper.Reset(IdleTime / 2)
}

// sweep closes the producers and connections that have been unused since before a time.
func (g *Gateway) sweep(before time.Time) {
	var producers []*producer
	var connections []*connection
	g.mu.Lock()
	for g.idle.Len() > 0 && producerOf(g.idle.Front()).lastUsed.Before(before) {
		producers = append(producers, g.takeLocked(g.idle.Front()))
	}
	for _, own := range g.byCaller {
		for _, c := range own {
			if c.users == 0 && c.lastUsed.Before(before) {
				connections = append(connections, c)
			}
		}
	}
	for _, c := range connections {
		g.removeLocked(c)
	}
	g.mu.Unlock()
	abortAll(producers)
	for _, c := range connections {
		c.close()
	}
}
