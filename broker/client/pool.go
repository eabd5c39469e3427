package client

import (
	"context"
	"slices"
	"time"

	"weida/broker/endpoint"
)

// A node allows endpoint.StreamsMax streams on a connection. When a connection is full, the client opens extra
// connections to the same address. It closes an extra connection that has been unused for a while.
const (
	// linkStreams leaves some slots spare, because the node frees a slot a little later than the client does.
	linkStreams = endpoint.StreamsMax - 4
	extraIdle   = 5 * time.Second
)

// reserve counts one more stream on a connection that is open and has a free slot. finish ends the reservation.
func (l *link) reserve() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.left || l.users >= linkStreams {
		return false
	}
	l.users++
	return true
}

// reserveAt reserves a stream on l, or on an extra connection to l's address if l is full.
func (c *Client) reserveAt(ctx context.Context, l *link) (*link, error) {
	if l.reserve() {
		return l, nil
	}
	if extra := c.reserveExtra(l.addr); extra != nil {
		return extra, nil
	}
	release, err := c.gate(ctx, l.conn.Peer())
	if err != nil {
		return nil, err
	}
	defer release()
	if extra := c.reserveExtra(l.addr); extra != nil { // the previous holder of the gate dialed it
		return extra, nil
	}
	extra, err := c.dial(ctx, l.addr, c.o.Trust, dialMax)
	if err != nil {
		return nil, c.ended(err)
	}
	extra.users, extra.idle = 1, time.AfterFunc(extraIdle, extra.closeIfUnused)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		extra.conn.Close()
		return nil, ErrClosed
	}
	c.extras = append(c.extras, extra)
	c.serveUnder(extra)
	return extra, nil
}

func (c *Client) reserveExtra(addr string) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extras = slices.DeleteFunc(c.extras, func(l *link) bool { return l.conn.Context().Err() != nil })
	for _, l := range c.extras {
		if l.addr == addr && l.reserve() {
			return l
		}
	}
	return nil
}

func (l *link) closeIfUnused() {
	l.mu.Lock()
	unused := l.users == 0
	l.left = l.left || unused
	l.mu.Unlock()
	if unused {
		l.conn.Close()
	}
}
