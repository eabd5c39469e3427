package endpoint

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"weida/internal/host/slowlock"
)

// A Tunnel carries the QUIC packets between two nodes on a stream, which a third node passes on. Both ends dial and
// accept on it as they do on UDP, so the third node can neither read nor forge what they exchange.
type Tunnel struct {
	Via uint64 // the number of the third node

	listener  *Listener
	stream    *quic.Stream
	transport *quic.Transport
	incoming  *quic.Listener
}

// OpenTunnel takes over a stream. The caller must call Serve.
func (l *Listener) OpenTunnel(s *quic.Stream, via uint64) (t *Tunnel, err error) {
	t = &Tunnel{Via: via, listener: l, stream: s}
	socket := &tunnelSocket{Stream: s, tunnel: t, reader: bufio.NewReaderSize(s, 32<<10)}
	t.transport = &quic.Transport{Conn: socket, ConnectionIDLength: connectionIDLength}
	if t.incoming, err = l.listenOn(t.transport); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// Serve passes the connections that arrive to Listener.Accept. It returns when the tunnel has ended.
func (t *Tunnel) Serve() {
	_ = t.listener.acceptFrom(t.stream.Context(), t.incoming) // the connections report why the stream has ended
	t.Close()
}

// Close ends the tunnel and its connections. The packets that were written still arrive.
func (t *Tunnel) Close() {
	// The other end may be gone already. The deadline ends a write that waits.
	_ = errors.Join(t.stream.SetWriteDeadline(time.Now()), t.transport.Close(), t.stream.Close())
	t.stream.CancelRead(0)
}

// DialPeer is Listener.DialPeer to the other end.
func (t *Tunnel) DialPeer(ctx context.Context, protocol string, want Fingerprint) (*Conn, error) {
	return t.listener.dialPeer(ctx, t.transport, tunnelAddr{tunnel: t}, protocol, want)
}

// DialForwarding is the function of that name to the other end.
func (t *Tunnel) DialForwarding(ctx context.Context, o DialOptions) (*Conn, error) {
	to := tunnelAddr{tunnel: t, forwards: true}
	c, err := dialClient(ctx, t.transport, to, o, forwardConfig())
	if err != nil {
		return nil, dialError(to.String(), ALPNMessaging, err)
	}
	return c, nil
}

// Tunnel returns the tunnel that carries the connection, or nil.
func (c *Conn) Tunnel() *Tunnel {
	a, _ := c.RemoteAddr().(tunnelAddr)
	return a.tunnel
}

// tunnelAddr is the address of a tunnel's other end.
type tunnelAddr struct {
	tunnel   *Tunnel
	forwards bool // the connection forwards a client's streams, and gets a client's limits
}

func (tunnelAddr) Network() string { return "tunnel" }

func (a tunnelAddr) String() string { return fmt.Sprintf("the tunnel through node %d", a.tunnel.Via) }

// forwardsBit is tunnelAddr.forwards in the length that precedes each packet.
const forwardsBit = 1 << 15

// tunnelSocket implements net.PacketConn.
type tunnelSocket struct {
	*quic.Stream
	tunnel *Tunnel
	reader *bufio.Reader

	writing slowlock.Mutex
	packet  []byte // guarded by writing
}

func (s *tunnelSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	var head [2]byte
	if _, err := io.ReadFull(s.reader, head[:]); err != nil {
		return 0, nil, s.ended(err)
	}
	length := binary.BigEndian.Uint16(head[:])
	n := int(length &^ forwardsBit)
	if n > len(b) {
		return 0, nil, s.ended(fmt.Errorf("a packet has %d bytes", n))
	}
	if _, err := io.ReadFull(s.reader, b[:n]); err != nil {
		return 0, nil, s.ended(err)
	}
	return n, tunnelAddr{s.tunnel, length&forwardsBit != 0}, nil
}

// WriteTo waits for the stream's flow control, which thus slows the tunnel's connections down.
func (s *tunnelSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	length := uint16(len(b))
	if a, _ := to.(tunnelAddr); a.forwards {
		length |= forwardsBit
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.packet = append(binary.BigEndian.AppendUint16(s.packet[:0], length), b...)
	if _, err := s.Write(s.packet); err != nil {
		return 0, s.ended(err)
	}
	return len(b), nil
}

// ended does not wrap the error of the stream. Callers would take the third node's close code for the other end's.
func (s *tunnelSocket) ended(err error) error {
	return fmt.Errorf("%v has ended: %s", s.LocalAddr(), err.Error())
}

func (s *tunnelSocket) LocalAddr() net.Addr { return tunnelAddr{tunnel: s.tunnel} }

// quic-go logs a warning about a socket that lacks these two methods.
func (s *tunnelSocket) SetReadBuffer(int) error  { return nil }
func (s *tunnelSocket) SetWriteBuffer(int) error { return nil }
