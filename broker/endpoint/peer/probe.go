package peer

import (
	"errors"
	"net"
	"net/netip"

	"weida/broker/endpoint/liveness"
	"weida/internal/host/wait"
)

// The host of a process that has died answers its packets with the ICMP error "port unreachable". That error is not
// authenticated, so it only starts a probe. The link goes down if the probe gets no answer.

// probeRequest is a call of kind 0, which every node refuses. Its size makes a restarted process answer with a
// stateless reset, which QUIC does not send for a packet as small as a keep-alive.
var probeRequest [32]byte

var errPortClosed = errors.New("its host reports that nothing listens on its port, and a probe got no answer")

// unreachable starts a probe of the node that is linked at an address, unless one is running. It does not block.
func (l *Links) unreachable(addr netip.AddrPort) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, k := range l.byID {
		if p := k.pair.Load(); p != nil && p.isAt(addr) {
			wait.Notify(p.suspected)
		}
	}
}

func (p *pair) isAt(addr netip.AddrPort) bool {
	remote, ok := p.conn[kindRaft].RemoteAddr().(*net.UDPAddr)
	return ok && plainAddr(remote.AddrPort()) == addr
}

// probeWhenSuspected runs until the pair ends, and ends it if a probe gets no answer.
func (p *pair) probeWhenSuspected() {
	for wait.For(p.ctx, p.suspected) {
		if liveness.Silent(p.ctx, p.sendProbe, p.conn[kindRaft], p.conn[kindPayload]) {
			p.portClosed.Store(true)
			p.fail(Stopping)
			return
		}
	}
}

// sendProbe sends probeRequest, and does not wait for a slot among the calls or for the response. The peer's QUIC
// acknowledges the packet, however busy the rest of that node is.
func (p *pair) sendProbe() bool {
	s, err := p.conn[kindPayload].OpenStream()
	if err != nil {
		return false
	}
	s.SetPriority(urgentFirst, true)
	s.CancelRead(0)
	_, err = s.Write(encodeCall(probeRequest[:])) // a write this small is buffered, and does not block
	return errors.Join(err, s.Close()) == nil
}
