// Package socket opens the sockets of nodes and clients. It gives a simulated address to the network that a test has
// installed, and any other address to the operating system.
//
// The address selects the network, so no exported option has to carry one.
package socket

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
)

// Network is a simulated network. Port 0 takes a free port.
type Network interface {
	// ListenUDP opens a socket. Unless unreachable is nil, the socket calls it with each destination that is closed.
	ListenUDP(addr netip.AddrPort, unreachable func(netip.AddrPort)) (net.PacketConn, error)
	ListenTCP(addr netip.AddrPort) (net.Listener, error)
	DialTCP(ctx context.Context, addr netip.AddrPort) (net.Conn, error)
}

var networkOf = func(netip.Addr) Network { return nil }

// Simulate installs the function that returns the network of a simulated host, and nil for a real one. Only the test
// bed calls it, from init.
func Simulate(find func(netip.Addr) Network) { networkOf = find }

// Simulated returns the network of a simulated HOST:PORT. The network is nil for any other address.
func Simulated(addr string) (Network, netip.AddrPort) {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, parsed
	}
	return networkOf(parsed.Addr().Unmap()), parsed
}

// ListenTCP is net.Listen.
func ListenTCP(addr string) (net.Listener, error) {
	if network, at := Simulated(addr); network != nil {
		return network.ListenTCP(at)
	}
	return net.Listen("tcp", addr)
}

// ListenUDP is net.ListenPacket.
func ListenUDP(addr string) (net.PacketConn, error) {
	if network, at := Simulated(addr); network != nil {
		return network.ListenUDP(at, nil)
	}
	return net.ListenPacket("udp", addr)
}

// Dial is the DialContext of a net.Dialer, for TCP.
func Dial(ctx context.Context, protocol, addr string) (net.Conn, error) {
	if network, to := Simulated(addr); network != nil {
		return network.DialTCP(ctx, to)
	}
	return new(net.Dialer).DialContext(ctx, protocol, addr)
}

// DialTLS is the DialContext of a tls.Dialer.
func DialTLS(ctx context.Context, protocol, addr string, config *tls.Config) (net.Conn, error) {
	network, to := Simulated(addr)
	if network == nil {
		return (&tls.Dialer{Config: config}).DialContext(ctx, protocol, addr)
	}
	plain, err := network.DialTCP(ctx, to)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(plain, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, plain.Close())
	}
	return secure, nil
}
