// Package transport is a connection between a client and a node, as both use it. The methods and errors are those of
// quic-go, whatever carries the connection.
package transport

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
)

// Conn is one end of a connection. Its methods are those of an *endpoint.Conn. A stream is nil after an error.
type Conn interface {
	Peer() endpoint.Fingerprint
	Role() endpoint.Role
	Protocol() string
	RemoteAddr() net.Addr
	// Context ends with the connection. Its cause is the error that the streams report.
	Context() context.Context

	OpenStream() (Stream, error)
	OpenStreamSync(context.Context) (Stream, error)
	AcceptStream(context.Context) (Stream, error)
	OpenUniStream() (SendStream, error)
	OpenUniStreamSync(context.Context) (SendStream, error)
	AcceptUniStream(context.Context) (ReceiveStream, error)

	Close()
	Refuse(code uint64, reason string)
}

// Dialer connects to a node in this process. If the Resolver of a client's options is a Dialer, the client uses it for
// every connection, and needs no key. That keeps the path out of the client's exported names.
type Dialer interface {
	Dial(context.Context) (Conn, error)
}

// SendStream is the sending side of a stream. Its methods are those of a *quic.SendStream.
type SendStream interface {
	io.WriteCloser
	StreamID() quic.StreamID
	CancelWrite(quic.StreamErrorCode)
	SetWriteDeadline(time.Time) error
	// Context ends when nothing more can be written.
	Context() context.Context
}

// ReceiveStream is the receiving side of a stream.
type ReceiveStream = bodystream.Stream

// Stream is a bidirectional stream.
type Stream interface {
	SendStream
	ReceiveStream
	SetDeadline(time.Time) error
}

// HasChannels reports whether a connection's protocol has channels.
func HasChannels(protocol string) bool {
	return protocol == endpoint.ALPNChannels || protocol == endpoint.ALPNLargeHeaders
}
