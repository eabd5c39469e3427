package udp

import (
	"errors"
	"net"
	"net/netip"

	"weida/internal/host/socket"
)

// Listen opens the socket of a node. Unless unreachable is nil, it receives what ReportUnreachable describes.
func Listen(addr string, unreachable func(netip.AddrPort)) (net.PacketConn, error) {
	if network, at := socket.Simulated(addr); network != nil {
		return network.ListenUDP(at, unreachable)
	}
	local, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, err
	}
	conn, err := net.ListenUDP("udp", local)
	if err != nil {
		return nil, err
	}
	s := NewSocket(conn, ListenerBuffers)
	if unreachable != nil {
		s.ReportUnreachable(unreachable)
	}
	return s, nil
}

// Dialler opens the socket of one connection to an address.
func Dialler(to *net.UDPAddr) (net.PacketConn, error) {
	if network, at := socket.Simulated(to.String()); network != nil {
		return network.ListenUDP(netip.AddrPortFrom(at.Addr(), 0), nil)
	}
	conn, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}
	return NewSocket(conn, DiallerBuffers), nil
}

// Resolve resolves an address to which an open socket will send. A real socket never gets a simulated address.
func Resolve(from net.PacketConn, addr string) (*net.UDPAddr, error) {
	_, fromReal := from.(*Socket)
	if network, _ := socket.Simulated(addr); fromReal && network != nil {
		return nil, errors.New("the address is simulated, and the socket is real")
	}
	return net.ResolveUDPAddr("udp", addr)
}
