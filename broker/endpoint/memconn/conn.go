// Package memconn connects a client and a node in one process. A connection behaves like a QUIC connection between
// them, with quic-go's errors, and needs no socket or encryption.
package memconn

import (
	"context"
	"math"
	"net"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
)

// Address is the remote address of both ends.
const Address = "in-process"

// The stream windows, in bytes. They are the smallest that each side announces over QUIC. Without a round trip to
// cover, they need not grow.
const (
	nodeWindow   = endpoint.StreamWindowMin
	clientWindow = 256 << 10
)

// Conn is one end of a connection. It implements transport.Conn.
type Conn struct {
	peer   endpoint.Fingerprint
	role   endpoint.Role
	window int // of the streams that this end reads
	other  *Conn
	ctx    context.Context
	cancel context.CancelCauseFunc
	closed *sync.Once // shared by both ends

	bidi, uni *streamQueue // the streams that this end opens
	receivers receivers
}

// Pair returns the two ends of a new connection to the node with a key. The client has no key, so the Peer of the
// node's end is zero.
func Pair(nodeKey endpoint.Fingerprint) (client, node *Conn) {
	// The first stream numbers are those of RFC 9000, section 2.1. Only the consumers' credit bounds the node's bodies.
	client = &Conn{
		peer: nodeKey, role: endpoint.RoleNode, window: clientWindow, closed: new(sync.Once),
		bidi: newStreamQueue(0, endpoint.StreamsMax), uni: newStreamQueue(2, endpoint.BodyStreamsMax),
	}
	node = &Conn{
		role: endpoint.RoleClient, window: nodeWindow, closed: client.closed,
		bidi: newStreamQueue(1, 0), uni: newStreamQueue(3, math.MaxInt32),
	}
	client.other, node.other = node, client
	client.receivers.changed, node.receivers.changed = newSignal(), newSignal()
	client.ctx, client.cancel = context.WithCancelCause(context.Background())
	node.ctx, node.cancel = context.WithCancelCause(context.Background())
	return client, node
}

// Peer implements transport.Conn.
func (c *Conn) Peer() endpoint.Fingerprint { return c.peer }

// Role implements transport.Conn.
func (c *Conn) Role() endpoint.Role { return c.role }

// Protocol implements transport.Conn. Channels save packets, so they would gain nothing here.
func (*Conn) Protocol() string { return endpoint.ALPNMessaging }

// RemoteAddr implements transport.Conn.
func (*Conn) RemoteAddr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "memory" }
func (address) String() string  { return Address }

// Context implements transport.Conn.
func (c *Conn) Context() context.Context { return c.ctx }

// Close implements transport.Conn.
func (c *Conn) Close() { c.Refuse(0, "") }

// Refuse implements transport.Conn. Both ends lose what they have not read.
func (c *Conn) Refuse(code uint64, reason string) {
	c.closed.Do(func() {
		c.cancel(&quic.ApplicationError{ErrorCode: quic.ApplicationErrorCode(code), ErrorMessage: reason})
		c.other.cancel(&quic.ApplicationError{ErrorCode: quic.ApplicationErrorCode(code), ErrorMessage: reason, Remote: true})
	})
}

// err returns why the connection has ended, or nil.
func (c *Conn) err() error {
	if c.ctx.Err() == nil {
		return nil
	}
	return context.Cause(c.ctx)
}

// OpenStream implements transport.Conn.
func (c *Conn) OpenStream() (transport.Stream, error) {
	if err := c.bidi.reserve(c); err != nil {
		return nil, err
	}
	return c.bidi.open(c, true), nil
}

// OpenStreamSync implements transport.Conn.
func (c *Conn) OpenStreamSync(ctx context.Context) (transport.Stream, error) {
	if err := c.bidi.await(ctx, c); err != nil {
		return nil, err
	}
	return c.bidi.open(c, true), nil
}

// OpenUniStream implements transport.Conn.
func (c *Conn) OpenUniStream() (transport.SendStream, error) {
	if err := c.uni.reserve(c); err != nil {
		return nil, err
	}
	return c.uni.open(c, false), nil
}

// OpenUniStreamSync implements transport.Conn.
func (c *Conn) OpenUniStreamSync(ctx context.Context) (transport.SendStream, error) {
	if err := c.uni.await(ctx, c); err != nil {
		return nil, err
	}
	return c.uni.open(c, false), nil
}

// AcceptStream implements transport.Conn.
func (c *Conn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	return c.other.bidi.accept(ctx, c)
}

// AcceptUniStream implements transport.Conn.
func (c *Conn) AcceptUniStream(ctx context.Context) (transport.ReceiveStream, error) {
	return c.other.uni.accept(ctx, c)
}
