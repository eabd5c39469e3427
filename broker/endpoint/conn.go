package endpoint

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/liveness"
	"weida/broker/endpoint/udp"
)

// ALPNMessaging is the protocol between clients and nodes. Peers have protocols of their own.
const ALPNMessaging = "weida/1"

// ALPNChannels is ALPNMessaging with channels, which carry many queues on one stream.
const ALPNChannels = "weida/2"

// ALPNLargeHeaders is ALPNChannels for a client that reads messages with large headers.
const ALPNLargeHeaders = "weida/3"

// The limits of a connection (docs/reference/limits.md).
const (
	// StreamsMax and BodyStreamsMax bound the streams that a client may have open.
	StreamsMax     = 64
	BodyStreamsMax = 16
	// HandshakeIdle is how long a peer may be silent in its handshake.
	HandshakeIdle = 3 * time.Second
	// IdleMax is how long a peer may be silent before it counts as gone. Both sides send keep-alives more often.
	IdleMax   = 10 * time.Second
	keepAlive = 3 * time.Second
	// ClientIdleMax is a client's IdleMax. It is shorter, because another node may be able to serve the client.
	ClientIdleMax   = 5 * time.Second
	clientKeepAlive = 1500 * time.Millisecond
	dialTimeout     = 5 * time.Second
)

func quicConfig() *quic.Config {
	return &quic.Config{
		Versions:                         []quic.Version{quic.Version1},
		HandshakeIdleTimeout:             HandshakeIdle,
		MaxIdleTimeout:                   liveness.ClientIdle.Or(IdleMax),
		KeepAlivePeriod:                  keepAlive,
		MaxIncomingStreams:               StreamsMax,
		MaxIncomingUniStreams:            BodyStreamsMax,
		Allow0RTT:                        false,
		EnableDatagrams:                  false,
		EnableStreamResetPartialDelivery: false,
		DisablePathMTUDiscovery:          true,
		InitialPacketSize:                udp.PacketSize,
	}
}

// clientConfig lets the node open only the streams of bodies. Their limit is never reached in practice, so the unread
// bodies of one consumer cannot take the slots of another.
func clientConfig() *quic.Config {
	c := quicConfig()
	c.MaxIdleTimeout, c.KeepAlivePeriod = liveness.ClientIdle.Or(ClientIdleMax), clientKeepAlive
	c.MaxIncomingStreams, c.MaxIncomingUniStreams = -1, deliveryStreamsMax
	setWindows(c, streamWindowInitial, streamWindowMax)
	return c
}

// forwardConfig is for a node that forwards a client's streams, and must not buffer whatever that client's credit
// allows. The leader sends the bodies of a stream one after another, and no body fits the initial window. A stream
// therefore has at most two bodies open: the one being read and the next.
func forwardConfig() *quic.Config {
	c := clientConfig()
	c.MaxIncomingUniStreams = 4 * StreamsMax
	setWindows(c, forwardWindowInitial, forwardWindowMax)
	return c
}

// clientWindow is the connection window, in bytes, that is announced to a node that dials from an unknown address.
const clientWindow = 512 << 10

// nodeConfig bounds what one client may cost; window is the limit of its stream windows. A stream's slot is given back
// by the code that served it, so opening and resetting streams gains nothing.
func nodeConfig(window uint64) *quic.Config {
	c := quicConfig()
	c.RequireStreamCreditRelease = true
	setWindows(c, streamWindowInitial, window)
	return c
}

// Conn is a connection to a peer whose key was proved and trusted.
type Conn struct {
	*quic.Conn
	peer  Fingerprint
	role  Role
	share Share           // of a connection between nodes
	owned *quic.Transport // of a connection that Dial made
}

// Peer is the key that the other side proved.
func (c *Conn) Peer() Fingerprint { return c.peer }

// Role is the role of the peer's key.
func (c *Conn) Role() Role { return c.role }

// Close ends the connection and all its streams.
func (c *Conn) Close() {
	// The peer may be gone already; there is nobody left to tell.
	_ = c.CloseWithError(0, "")
	if c.owned != nil {
		_ = c.owned.Close()
		_ = c.owned.Conn.Close()
	}
}

// Refuse ends a connection that was accepted, with a code and a reason for the peer.
func (c *Conn) Refuse(code uint64, reason string) {
	// The peer may be gone already; there is nobody left to tell.
	_ = c.CloseWithError(quic.ApplicationErrorCode(code), reason)
}

func newConn(q *quic.Conn, t *Trust) (*Conn, error) {
	certs := q.ConnectionState().TLS.PeerCertificates
	if len(certs) == 0 {
		return nil, errNoCertificate
	}
	peer := fingerprintOf(certs[0])
	role, ok := t.Role(peer)
	if !ok {
		return nil, &UntrustedError{Peer: peer}
	}
	return &Conn{Conn: q, peer: peer, role: role}, nil
}

// DialOptions say who dials and whom it trusts as a node. Both are required.
type DialOptions struct {
	Identity *Identity // required
	Trust    *Trust    // the nodes; required
	Channels bool      // offer ALPNChannels too; Conn.Protocol tells whether the node chose it

	LargeHeaders bool // offer ALPNLargeHeaders too
}

// UnreachableError says that a node could not be reached, or refused this key.
type UnreachableError struct {
	Addr     string
	Protocol string // that was wanted
	Err      error
}

func (e *UnreachableError) Error() string {
	var t *quic.TransportError
	switch {
	case e.TurnedAway():
		return fmt.Sprintf("%s turned this key away; nothing was sent; "+
			"it was revoked, replaced or never added: use `weida client add`, or the node's trust list", e.Addr)
	case errors.As(e.Err, &t) && t.ErrorCode == alertNoProtocol:
		return fmt.Sprintf("%s does not speak %s; nothing was sent; use a client of the node's version",
			e.Addr, e.Protocol)
	case errors.As(e.Err, &t) && t.Remote && t.ErrorCode == alertUndecided:
		return fmt.Sprintf("%s is starting, or its cluster is being restored; nothing was sent; try again later", e.Addr)
	case errors.As(e.Err, &t) && t.Remote && t.ErrorCode == quic.ConnectionRefused:
		return fmt.Sprintf("%s takes no more connections; nothing was sent; try again later, or close some", e.Addr)
	}
	return fmt.Sprintf("cannot reach a node at %s: %v; nothing was sent; is it running, and is the address right?",
		e.Addr, e.Err)
}

// TLS alerts, as QUIC carries them.
const (
	alertBadCertificate      = 0x100 + 42
	alertUndecided           = 0x100 + quic.TransportErrorCode(errUndecided)
	alertNoProtocol          = 0x100 + 120
	alertCertificateRequired = 0x100 + 116
)

// TurnedAway reports whether the node answered and does not trust this key.
func (e *UnreachableError) TurnedAway() bool {
	var t *quic.TransportError
	return errors.As(e.Err, &t) && t.Remote &&
		(t.ErrorCode == alertBadCertificate || t.ErrorCode == alertCertificateRequired)
}

// Unwrap returns the network's error.
func (e *UnreachableError) Unwrap() error { return e.Err }

// Dial connects to a node. Errors: *UntrustedError, *UnreachableError.
func Dial(ctx context.Context, addr string, o DialOptions) (*Conn, error) {
	return dialNode(ctx, addr, o, clientConfig())
}

// DialForwarding is Dial for a node that forwards the streams of a client. The caller reads the bodies of one stream in
// the order of their frames, one at a time.
func DialForwarding(ctx context.Context, addr string, o DialOptions) (*Conn, error) {
	return dialNode(ctx, addr, o, forwardConfig())
}

func dialNode(ctx context.Context, addr string, o DialOptions, limits *quic.Config) (*Conn, error) {
	to, err := resolve(ctx, addr)
	if err != nil {
		return nil, &UnreachableError{addr, ALPNMessaging, err}
	}
	socket, err := udp.Dialler(to)
	if err != nil {
		return nil, &UnreachableError{addr, ALPNMessaging, err}
	}
	t := &quic.Transport{Conn: socket, ConnectionIDLength: connectionIDLength}
	c, err := dialClient(ctx, t, to, o, limits)
	if err != nil {
		_ = errors.Join(t.Close(), socket.Close()) // the dial's own error says more
		return nil, dialError(addr, ALPNMessaging, err)
	}
	c.owned = t
	return c, nil
}

// dialClient opens a connection with the client protocol.
func dialClient(ctx context.Context, t *quic.Transport, to net.Addr, o DialOptions, limits *quic.Config) (
	*Conn, error,
) {
	check := verify(o.Trust, func(r Role) bool { return r == RoleNode }, "node")
	protocol := ALPNMessaging
	if o.Channels {
		protocol = ALPNChannels
	}
	if o.LargeHeaders {
		protocol = ALPNLargeHeaders
	}
	q, err := dial(ctx, t, to, dialing{o.Identity, protocol, check, limits})
	if err != nil {
		return nil, err
	}
	return newConn(q, o.Trust)
}

// resolve is net.ResolveUDPAddr with a context. Like it, it prefers IPv4.
func resolve(ctx context.Context, addr string) (*net.UDPAddr, error) {
	host, port, _ := net.SplitHostPort(addr) // ResolveUDPAddr reports the error
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return net.ResolveUDPAddr("udp", addr)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	first := max(0, slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }))
	return net.ResolveUDPAddr("udp", net.JoinHostPort(ips[first].Unmap().String(), port))
}

func dialError(addr, protocol string, err error) error {
	if untrusted, ok := errors.AsType[*UntrustedError](err); ok {
		return untrusted
	}
	return &UnreachableError{addr, protocol, err}
}

// dialing holds the parameters of one dial.
type dialing struct {
	identity *Identity
	protocol string
	check    func(tls.ConnectionState) error
	limits   *quic.Config
}

func dial(ctx context.Context, t *quic.Transport, to net.Addr, d dialing) (*quic.Conn, error) {
	if ctx.Err() != nil { // quic-go begins the handshake anyway, and may finish it before it looks at ctx
		return nil, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var refused error
	conf := tlsConfig(d.identity, d.protocol)
	switch d.protocol { // an older node chooses an older protocol
	case ALPNLargeHeaders:
		conf.NextProtos = append(conf.NextProtos, ALPNChannels, ALPNMessaging)
	case ALPNChannels:
		conf.NextProtos = append(conf.NextProtos, ALPNMessaging)
	}
	conf.ServerName = "weida"
	conf.VerifyConnection = func(s tls.ConnectionState) error { refused = d.check(s); return refused }
	q, err := t.Dial(ctx, to, conf, d.limits)
	if refused != nil {
		return nil, refused
	}
	return q, err
}
