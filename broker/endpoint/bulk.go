package endpoint

import (
	"context"
	"errors"
	"net/netip"

	"github.com/quic-go/quic-go"

	"weida/broker/internal/udp"
)

// ALPNBulk is the protocol of a further connection for bodies, which only its acceptor sends. Its dialler reads them
// from a socket of its own, so they do not pass through the one goroutine that reads the listener's.
const ALPNBulk = "weida-bulk/1"

// bulkConfig has rare keep-alives, because the other connections between two nodes detect a failure.
func (p *Peers) bulkConfig(packetSize uint16) *quic.Config {
	c := p.peerConfig()
	c.MaxIdleTimeout, c.KeepAlivePeriod, c.InitialPacketSize = IdleMax, keepAlive, packetSize
	return c
}

// ExpectBulk gives the connections from an address a node's limits, until forget is called. This side sends packets of
// packetSize bytes on them. It does so in the handshake too, which therefore fails on a path that cannot carry them.
func (l *Listener) ExpectBulk(from netip.AddrPort, packetSize uint16) (forget func()) {
	n := l.classifier
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bulk[from] = packetSize
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.bulk, from)
	}
}

// DialBulk opens a socket, calls announce with its port, and then dials the node at the other end of beside with
// ALPNBulk. announce returns once that node has called ExpectBulk. The caller must close the connection.
func (l *Listener) DialBulk(ctx context.Context, beside *Conn, announce func(port uint16) error) (*Conn, error) {
	local := beside.LocalAddr() // on an accepted connection, this is the one of the host's addresses that was dialled
	socket, err := udp.ListenBeside(local)
	if err != nil {
		return nil, err
	}
	t := &quic.Transport{Conn: socket, ConnectionIDLength: connectionIDLength}
	var q *quic.Conn
	if err = announce(udp.PlainAddr(socket.LocalAddr()).Port()); err == nil {
		check := l.requireKey(beside.peer, beside.RemoteAddr().String())
		q, err = dial(ctx, t, beside.RemoteAddr(),
			dialing{l.o.Identity, ALPNBulk, check, l.o.Peers.bulkConfig(udp.PacketSize)})
	}
	if err != nil {
		return nil, errors.Join(err, t.Close(), socket.Close())
	}
	return &Conn{Conn: q, peer: beside.peer, role: RoleNode, share: l.peerShare(), owned: t}, nil
}
