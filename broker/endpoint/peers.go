package endpoint

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/liveness"
	"weida/broker/endpoint/udp"
)

// The protocols between nodes: consensus and bodies never share a connection.
const (
	ALPNRaft    = "weida-raft/1"
	ALPNPayload = "weida-payload/1"
)

// The limits between nodes (docs/internals/peer-protocol.md).
const (
	// RaftStreamsDefault bounds the bidirectional streams that a node may have open at another.
	RaftStreamsDefault = 1024
	// PeerUniStreamsMax bounds the unidirectional ones: heartbeats, and bodies per shard.
	PeerUniStreamsMax = 256
	// PeerIdleMax is how long a node may be silent before it counts as gone. It equals the longest default election
	// timeout.
	PeerIdleMax = 3 * time.Second
	// peerKeepAlive keeps the payload connection of an idle link. The Raft connection carries the node's heartbeats, and
	// they draw the ICMP error that shows a dead node.
	peerKeepAlive = time.Second
	// PeerStreamWindow bounds the unread bytes of one stream, and PeerWindow those of a connection. Both are fixed, so a
	// sender knows them and can keep unread streams from filling the connection.
	PeerStreamWindow = 1 << 20
	PeerWindow       = 40 << 20
	// peerConnections is how many connections from addresses of nodes are accepted beyond the limit on connections.
	peerConnections = 64
)

// Peers says who the other nodes are. It is asked at every handshake, since members come and go.
type Peers struct {
	// Known says whether a key is that of another node; required.
	Known func(Fingerprint) bool
	// Near reports whether an address may be another node's. Such a connection gets a node's limits, and its handshake
	// does not queue with those of clients. Near proves nothing: a node at another address is served within a client's
	// limits. Required.
	Near func(net.Addr) bool
	// RaftStreams bounds the bidirectional streams of a connection; 1024 if zero.
	RaftStreams int
	// Unreachable, if not nil, receives each address at which an ICMP error says that nobody listens. Anyone can forge
	// such an error. Unreachable must not block. Only Linux reports these errors.
	Unreachable func(netip.AddrPort)
}

func (p *Peers) raftStreams() int {
	if p.RaftStreams <= 0 {
		return RaftStreamsDefault
	}
	return p.RaftStreams
}

// near is Near; p may be nil.
func (p *Peers) near(a net.Addr) bool {
	if t, ok := a.(tunnelAddr); ok {
		return !t.forwards
	}
	return p != nil && p.Near(a)
}

// peerConfig is for both sides of a connection between nodes.
func (p *Peers) peerConfig() *quic.Config {
	c := quicConfig()
	c.MaxIdleTimeout, c.KeepAlivePeriod = liveness.PeerIdle.Or(PeerIdleMax), peerKeepAlive
	c.MaxIncomingStreams, c.MaxIncomingUniStreams = int64(p.raftStreams()), PeerUniStreamsMax
	c.RequireStreamCreditRelease = true
	c.InitialStreamReceiveWindow, c.MaxStreamReceiveWindow = PeerStreamWindow, PeerStreamWindow
	c.InitialConnectionReceiveWindow, c.MaxConnectionReceiveWindow = PeerWindow, PeerWindow
	return c
}

// protocols are those that the listener speaks.
func (p *Peers) protocols() []string {
	if p == nil {
		return []string{ALPNMessaging}
	}
	return []string{ALPNMessaging, ALPNRaft, ALPNPayload}
}

func betweenNodes(protocol string) bool { return protocol == ALPNRaft || protocol == ALPNPayload }

// verify authorizes a node.
func (p *Peers) verify(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return errNoCertificate
	}
	if peer := fingerprintOf(s.PeerCertificates[0]); !p.Known(peer) {
		return &UntrustedError{Peer: peer, Wanted: "node"}
	}
	return nil
}

// classifier carries one result of Peers.Near through the two calls that quic-go makes for a new connection. The
// connection's limits and its Share therefore agree, even if the members change in between.
type classifier struct {
	peers  *Peers
	budget *windowBudget

	mu     sync.Mutex
	info   *quic.ClientInfo // guarded by mu; the connection that near describes
	near   bool             // guarded by mu
	window uint64           // guarded by mu; the budget's offer
}

// config is quic-go's GetConfigForClient, which comes first.
func (n *classifier) config(info *quic.ClientInfo) (*quic.Config, error) {
	near, window := n.peers.near(info.RemoteAddr), n.budget.offer()
	n.mu.Lock()
	n.info, n.near, n.window = info, near, window
	n.mu.Unlock()
	if near {
		return n.peers.peerConfig(), nil
	}
	return nodeConfig(window), nil
}

func (n *classifier) of(info *quic.ClientInfo) (near bool, window uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.info == info && n.near, n.window
}

// nearKey marks the context of a connection that has a node's limits.
type nearKey struct{}

// enter is quic-go's ConnContext.
func (n *classifier) enter(d *connectionLimit) func(context.Context, *quic.ClientInfo) (context.Context, error) {
	return func(ctx context.Context, info *quic.ClientInfo) (context.Context, error) {
		near, window := n.of(info)
		ctx, err := d.enter(ctx, info, near)
		switch {
		case err != nil:
			return nil, err
		case near:
			return context.WithValue(ctx, nearKey{}, true), nil
		}
		n.budget.reserve(ctx, window)
		return ctx, nil
	}
}

// Share is what one side of a connection lets the other have.
type Share struct {
	Streams int // bidirectional streams open at a time
	Window  int // bytes that may come before they are read
}

// Share is what this side lets the peer have.
func (c *Conn) Share() Share { return c.share }

// Protocol is what the connection speaks: one of the ALPN constants.
func (c *Conn) Protocol() string { return c.ConnectionState().TLS.NegotiatedProtocol }

// DialPeer connects to another node from the listener's own address, with one of the protocols between nodes. The node
// must prove the key want. The listener must have Peers. Errors are *UntrustedError and *UnreachableError.
func (l *Listener) DialPeer(ctx context.Context, addr, protocol string, want Fingerprint) (*Conn, error) {
	if l.o.Peers == nil || !betweenNodes(protocol) {
		panic("bug: endpoint: DialPeer without Peers or with " + protocol)
	}
	to, err := udp.Resolve(l.socket, addr)
	if err != nil {
		return nil, &UnreachableError{addr, protocol, err}
	}
	return l.dialPeer(ctx, l.transport, to, protocol, want)
}

func (l *Listener) dialPeer(ctx context.Context, t *quic.Transport, to net.Addr, protocol string, want Fingerprint) (
	*Conn, error,
) {
	addr := to.String()
	check := func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errNoCertificate
		}
		peer := fingerprintOf(s.PeerCertificates[0])
		if peer == want {
			return nil
		}
		e := &UntrustedError{Peer: peer, Wanted: "the node at " + addr}
		if l.o.Peers.Known(peer) {
			e.Role = RoleNode
		}
		return e
	}
	q, err := dial(ctx, t, to, dialing{l.o.Identity, protocol, check, l.o.Peers.peerConfig()})
	if err != nil {
		return nil, dialError(addr, protocol, err)
	}
	return &Conn{Conn: q, peer: want, role: RoleNode, share: l.peerShare()}, nil
}

func (l *Listener) peerShare() Share { return Share{l.o.Peers.raftStreams(), PeerWindow} }

// newPeer wraps a connection that was accepted with a protocol between nodes.
func (l *Listener) newPeer(q *quic.Conn) (*Conn, error) {
	s := q.ConnectionState().TLS
	if err := l.o.Peers.verify(s); err != nil {
		return nil, err
	}
	c := &Conn{Conn: q, peer: fingerprintOf(s.PeerCertificates[0]), role: RoleNode}
	c.share = Share{StreamsMax, clientWindow}
	if q.Context().Value(nearKey{}) != nil {
		c.share = l.peerShare()
	}
	return c, nil
}
