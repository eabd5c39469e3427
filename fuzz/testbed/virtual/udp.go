package virtual

import (
	"maps"
	"net"
	"net/netip"
	"time"

	"weida/internal/host/socket"
)

// udpBuffer is the size of a socket's receive buffer. Datagrams beyond it are dropped.
const udpBuffer = 8 << 20

// LimitDatagrams makes the network of a simulated address silently drop datagrams of more than so many bytes, like a
// path with a small MTU.
func LimitDatagrams(addr string, bytes int) {
	n, _ := socket.Simulated(addr)
	n.(*network).datagramMax.Store(int64(bytes))
}

// DatagramBytes returns the bytes of all datagrams that the network of a simulated address has carried.
func DatagramBytes(addr string) int64 {
	n, _ := socket.Simulated(addr)
	return n.(*network).datagramBytes.Load()
}

// udpSocket implements net.PacketConn.
type udpSocket struct {
	network     *network
	addr        netip.AddrPort
	in          *buffer
	unreachable func(netip.AddrPort)
}

func (n *network) ListenUDP(addr netip.AddrPort, unreachable func(netip.AddrPort)) (net.PacketConn, error) {
	s, err := bind(n, n.udp, addr, func(addr netip.AddrPort) *udpSocket {
		return &udpSocket{network: n, addr: addr, in: newBuffer(udpBuffer), unreachable: unreachable}
	})
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Addr: net.UDPAddrFromAddrPort(addr), Err: err}
	}
	return s, nil
}

func (s *udpSocket) ReadFrom(into []byte) (int, net.Addr, error) {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	p, err := s.in.first()
	if err != nil {
		return 0, nil, &net.OpError{Op: "read", Net: "udp", Source: s.LocalAddr(), Err: err}
	}
	n, from := copy(into, p.data), net.UDPAddrFromAddrPort(p.from)
	s.in.remove(len(p.data))
	return n, from, nil
}

// WriteTo delivers only to the sockets of the same test.
func (s *udpSocket) WriteTo(data []byte, addr net.Addr) (int, error) {
	to := addr.(*net.UDPAddr).AddrPort()
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	s.network.mu.Lock()
	open, receiver := s.network.udp[s.addr] == s, s.network.udp[to]
	if receiver != nil {
		s.network.datagrams[route{s.addr, to}]++
	}
	s.network.mu.Unlock()
	switch limit := int(s.network.datagramMax.Load()); {
	case !open:
		return 0, &net.OpError{Op: "write", Net: "udp", Source: s.LocalAddr(), Addr: addr, Err: net.ErrClosed}
	case limit > 0 && len(data) > limit:
	case receiver != nil:
		s.network.datagramBytes.Add(int64(len(data)))
		receiver.receive(s.addr, data)
	case s.unreachable != nil:
		time.AfterFunc(2*Latency, func() { s.unreachable(to) })
	}
	return len(data), nil
}

func (s *udpSocket) receive(from netip.AddrPort, data []byte) {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if s.in.bytes+len(data) <= s.in.limit {
		s.in.add(from, data)
	}
}

func (s *udpSocket) Close() error {
	unbind(s.network, s.network.udp, s.addr, s)
	s.network.mu.Lock()
	maps.DeleteFunc(s.network.datagrams, func(r route, _ int) bool { return r.from == s.addr || r.to == s.addr })
	s.network.mu.Unlock()
	s.in.update(func() { s.in.readerClosed = true })
	return nil
}

func (s *udpSocket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.addr) }

func (s *udpSocket) SetDeadline(t time.Time) error { return s.SetReadDeadline(t) }

func (s *udpSocket) SetReadDeadline(t time.Time) error {
	s.in.update(func() { s.in.readDeadline = t })
	return nil
}

// SetWriteDeadline has no effect, because a write never waits.
func (s *udpSocket) SetWriteDeadline(time.Time) error { return nil }

// quic-go logs a warning about a socket that lacks these two methods.
func (s *udpSocket) SetReadBuffer(int) error  { return nil }
func (s *udpSocket) SetWriteBuffer(int) error { return nil }
