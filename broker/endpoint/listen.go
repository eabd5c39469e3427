package endpoint

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/udp"
)

const (
	connectionIDLength = 8
	tokenAgeMax        = time.Hour
)

// The defaults of ListenOptions.
const (
	ConnectionsDefault  = 1024
	OneAddressDefault   = 256
	WindowBudgetDefault = 64 << 20 // bytes
)

// ListenOptions say where and for whom to listen. Addr, Identity and Trust are required.
type ListenOptions struct {
	Addr     string    // UDP; port 0 takes a free one
	Identity *Identity // required
	Trust    *Trust    // clients and admins connect
	// Clients, if not nil, reports whether a key that is not in Trust may connect as a client. It is called during the
	// handshake, and may wait for less than HandshakeIdle. Such a connection has RoleClient. An error means that the
	// node cannot tell yet: the handshake then fails in a way that clients retry.
	Clients func(context.Context, Fingerprint) (bool, error)
	// Nodes lets keys that are trusted as nodes connect like clients: they forward the streams of their clients. Keys
	// that Peers knows may always do so.
	Nodes bool
	// Channels makes the listener choose ALPNLargeHeaders or ALPNChannels for a client that offers it.
	Channels bool
	// Connections bounds the connections that are open or in their handshake; 1024 if zero.
	Connections int
	// OneAddress bounds the connections from one address, except loopback; 256 if zero.
	OneAddress int
	// WindowBudget bounds, in bytes and over all connections, what stream windows hold beyond StreamWindowMin each;
	// 64 MiB if zero.
	WindowBudget int64
	// Peers says who the other nodes are; if it is nil, only clients may connect.
	Peers *Peers
	// OnRefused, if not nil, receives a *RefusedError for each peer whose key was refused. It is called during the
	// handshake and must not block.
	OnRefused func(error)
}

func (o *ListenOptions) defaults() {
	if o.Connections <= 0 {
		o.Connections = ConnectionsDefault
	}
	if o.OneAddress <= 0 {
		o.OneAddress = OneAddressDefault
	}
	if o.WindowBudget <= 0 {
		o.WindowBudget = WindowBudgetDefault
	}
	if o.OnRefused == nil {
		o.OnRefused = func(error) {}
	}
}

// forwards reports whether a key belongs to a node that may forward the streams of its clients.
func (o *ListenOptions) forwards(key Fingerprint) bool {
	role, ok := o.Trust.Role(key)
	if ok {
		return role == RoleNode && o.Nodes
	}
	return o.Peers != nil && o.Peers.Known(key)
}

// asksClients reports whether Clients decides about a key.
func (o *ListenOptions) asksClients(key Fingerprint) bool {
	_, listed := o.Trust.Role(key)
	return !listed && o.Clients != nil
}

// Listener accepts connections from trusted clients, and from other nodes if it has Peers.
type Listener struct {
	o         ListenOptions
	socket    net.PacketConn
	transport *quic.Transport
	listener  *quic.Listener
	limit     connectionLimit
	windows   windowBudget

	arrivals chan *quic.Conn // from the socket and from tunnels
	ended    context.Context // ends when the socket has no further arrivals
	end      context.CancelCauseFunc
}

// AddressError is a local address that could not be listened on.
type AddressError struct {
	Addr string
	Err  error
}

func (e *AddressError) Error() string {
	network := "UDP"
	if op, ok := errors.AsType[*net.OpError](e.Err); ok && op.Net == "tcp" {
		network = "TCP"
	}
	return fmt.Sprintf("cannot listen on %s %s: %v; nothing was started; choose another address or stop what uses it",
		network, e.Addr, e.Err)
}

// Unwrap returns the system's error.
func (e *AddressError) Unwrap() error { return e.Err }

// RefusedError says that a peer was refused, and gives its address.
type RefusedError struct {
	From net.Addr
	Err  error
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("connection from %v refused: %v", e.From, e.Err)
}

// Unwrap returns why: *UntrustedError.
func (e *RefusedError) Unwrap() error { return e.Err }

// Listen opens the socket. Errors: *AddressError.
func Listen(o ListenOptions) (*Listener, error) {
	o.defaults()
	reset, err := o.Identity.derive("stateless reset")
	if err != nil {
		return nil, err
	}
	tokens, err := o.Identity.derive("address tokens")
	if err != nil {
		return nil, err
	}
	var unreachable func(netip.AddrPort)
	if o.Peers != nil {
		unreachable = o.Peers.Unreachable
	}
	socket, err := udp.Listen(o.Addr, unreachable)
	if err != nil {
		return nil, &AddressError{o.Addr, err}
	}
	var retry retryPolicy
	l := &Listener{
		o: o, socket: socket, arrivals: make(chan *quic.Conn), windows: windowBudget{left: uint64(o.WindowBudget)},
		limit: connectionLimit{max: o.Connections, oneMax: o.OneAddress, reserve: peerConnections},
	}
	// The reset key survives a restart, so the clients of the previous process are reset at once.
	l.transport = &quic.Transport{
		Conn: socket, ConnectionIDLength: connectionIDLength, MaxTokenAge: tokenAgeMax,
		StatelessResetKey: (*quic.StatelessResetKey)(&reset), TokenGeneratorKey: (*quic.TokenGeneratorKey)(&tokens),
		VerifySourceAddress: retry.verify,
	}
	if l.listener, err = l.listenOn(l.transport); err != nil {
		return nil, errors.Join(err, l.transport.Close(), socket.Close())
	}
	l.ended, l.end = context.WithCancelCause(context.Background())
	go func() { l.end(l.acceptFrom(l.ended, l.listener)) }()
	return l, nil
}

// listenOn accepts connections on a transport, within the limits of the listener.
func (l *Listener) listenOn(t *quic.Transport) (*quic.Listener, error) {
	near := &classifier{peers: l.o.Peers, budget: &l.windows}
	t.ConnContext = near.enter(&l.limit)
	conf := nodeConfig(StreamWindowMin)
	conf.GetConfigForClient = near.config
	return t.Listen(serverTLS(l.o), conf)
}

// acceptFrom passes connections to Accept until their source or ctx ends.
func (l *Listener) acceptFrom(ctx context.Context, source *quic.Listener) error {
	for {
		q, err := source.Accept(ctx)
		if err != nil {
			return err
		}
		select {
		case l.arrivals <- q:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// errUndecided is the TLS alert internal_error. QUIC sends the first alert that a handshake's error wraps. That would
// otherwise be bad_certificate, which a client takes as final.
const errUndecided = tls.AlertError(80)

// serverTLS makes a configuration for each handshake, so that a refusal can say where it came from.
func serverTLS(o ListenOptions) *tls.Config {
	client := verify(o.Trust, func(r Role) bool { return r == RoleClient || r == RoleAdmin }, "client")
	check := func(ctx context.Context, s tls.ConnectionState) error {
		switch {
		case betweenNodes(s.NegotiatedProtocol):
			return o.Peers.verify(s)
		case len(s.PeerCertificates) > 0 && o.forwards(fingerprintOf(s.PeerCertificates[0])):
			return nil
		case len(s.PeerCertificates) > 0 && o.asksClients(fingerprintOf(s.PeerCertificates[0])):
			ok, err := o.Clients(ctx, fingerprintOf(s.PeerCertificates[0]))
			if err != nil {
				return fmt.Errorf("%w: %w", errUndecided, err)
			}
			if ok {
				return nil
			}
		}
		return client(s)
	}
	base := tlsConfig(o.Identity, o.Peers.protocols()...)
	if o.Channels {
		base.NextProtos = append([]string{ALPNLargeHeaders, ALPNChannels}, base.NextProtos...) // this order decides
	}
	base.VerifyConnection = func(s tls.ConnectionState) error { return check(context.Background(), s) }
	var pacer handshakePacer
	base.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		from := hello.Conn.RemoteAddr()
		cancelPenalty := func() bool { return false }
		if !o.Peers.near(from) {
			pacer.take(hello.Context())
			cancelPenalty = context.AfterFunc(hello.Context(), pacer.penalize) // the context ends with the handshake
		}
		c := base.Clone()
		c.GetConfigForClient = nil
		c.VerifyConnection = func(s tls.ConnectionState) error {
			err := check(hello.Context(), s)
			if err != nil {
				if !errors.Is(err, errUndecided) {
					o.OnRefused(&RefusedError{from, err})
				}
				return err
			}
			cancelPenalty()
			return nil
		}
		return c, nil
	}
	return base
}

// Accept returns the next connection. An error means that the listener is closed or ctx ended. The handshake has
// already identified the peer, so a slow peer cannot block Accept.
func (l *Listener) Accept(ctx context.Context) (*Conn, error) {
	for {
		select {
		case q := <-l.arrivals:
			if c, err := l.open(q); err == nil {
				return c, nil
			}
			_ = q.CloseWithError(1, "untrusted") // the peer may be gone already
		case <-l.ended.Done():
			return nil, context.Cause(l.ended)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (l *Listener) open(q *quic.Conn) (*Conn, error) {
	if betweenNodes(q.ConnectionState().TLS.NegotiatedProtocol) {
		return l.newPeer(q)
	}
	if certs := q.ConnectionState().TLS.PeerCertificates; len(certs) > 0 {
		if key := fingerprintOf(certs[0]); l.o.forwards(key) {
			return &Conn{Conn: q, peer: key, role: RoleNode}, nil
		} else if l.o.asksClients(key) {
			return &Conn{Conn: q, peer: key, role: RoleClient}, nil
		}
	}
	return newConn(q, l.o.Trust)
}

// Addr is the address in use.
func (l *Listener) Addr() net.Addr { return l.socket.LocalAddr() }

// DroppedDatagrams returns how often the kernel has dropped received data for the socket, mostly because its buffer was
// full. A coalesced run of datagrams may count once. The result is zero if the system keeps no such count.
func (l *Listener) DroppedDatagrams() uint64 {
	if s, ok := l.socket.(*udp.Socket); ok {
		return udp.DroppedDatagrams(s.UDPConn)
	}
	return 0
}

// Refuse stops accepting connections; a peer that dials gets no answer. Accepted connections stay open.
func (l *Listener) Refuse() error { return l.listener.Close() }

// Close stops listening and ends every connection that was accepted, or made by DialPeer.
func (l *Listener) Close() error {
	l.end(quic.ErrServerClosed)
	return errors.Join(l.listener.Close(), l.transport.Close(), l.socket.Close())
}
