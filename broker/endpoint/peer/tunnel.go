package peer

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// Two nodes that cannot reach each other link through a tunnel, which a third node passes on. Nothing above the link
// can tell the difference, so no leader has to move. The dialler keeps trying the direct path, whose connections then
// replace those in the tunnel.

// A tunnel begins like a transfer whose head length is tunnelMark, followed by the ID of the node at its end. That node
// responds with streamTaken.
const tunnelMark = math.MaxUint16 - 2

// errTunnel is returned by readStreamHead for a stream that is a tunnel.
var errTunnel = errors.New("peer: a tunnel")

// Tunnel returns the tunnel that carries the link to a node. It is nil if the link is direct, or down.
func (l *Links) Tunnel(node raftstore.NodeID) *endpoint.Tunnel {
	return l.pairTo(node, 0).tunnel()
}

// tunnel returns nil for a nil pair too.
func (p *pair) tunnel() *endpoint.Tunnel {
	if p == nil {
		return nil
	}
	return p.conn[kindRaft].Tunnel()
}

// direct returns the pair, unless the link is down or in a tunnel. k may be nil.
func (k *link) direct() *pair {
	if k == nil {
		return nil
	}
	if p := k.pair.Load(); p.tunnel() == nil {
		return p
	}
	return nil
}

// needsTunnel reports whether a direct attempt has failed without any sign of the peer.
func (k *link) needsTunnel(err error) bool {
	_, refused := errors.AsType[*RefusedError](err)
	k.mu.Lock()
	defer k.mu.Unlock()
	return !refused && !errors.Is(err, context.Canceled) && k.seenAt == "" && k.links.o.Tunnels()
}

// dialThroughOthers links through the first node that reaches the peer.
func (k *link) dialThroughOthers() {
	for _, other := range k.links.all() {
		if via := other.direct(); via != nil && k.dialThrough(via) == nil {
			return
		}
	}
}

func (k *link) dialThrough(via *pair) error {
	s, err := via.openTunnel(k.id)
	if err != nil {
		return err
	}
	t, err := k.links.listener.OpenTunnel(s, uint64(via.link.id))
	if err != nil {
		return err
	}
	k.links.work.Go(t.Serve)
	attempt := k.links.attempts.Add(1)
	p, err := k.joinPair(func(kind int) (*endpoint.Conn, hello, error) {
		c, err := t.DialPeer(k.ctx, protocols[kind], k.key)
		if err != nil {
			return nil, hello{}, err
		}
		h, err := k.links.exchangeHellos(c, k, attempt)
		if err != nil {
			refused := k.reject(c, err)
			k.report(refused)
			return nil, h, refused
		}
		return c, h, nil
	})
	k.links.work.Go(func() {
		if p != nil {
			<-p.over
		}
		t.Close()
	})
	return err
}

// openTunnel returns a stream that ends at a node, once that node has responded.
func (p *pair) openTunnel(to raftstore.NodeID) (*quic.Stream, error) {
	s, err := p.conn[kindPayload].OpenStream()
	if err != nil {
		return nil, err
	}
	var answer [1]byte
	err = s.SetDeadline(time.Now().Add(dialEachTimeout))
	if err == nil {
		_, err = s.Write(be.AppendUint64(be.AppendUint16(nil, tunnelMark), uint64(to)))
	}
	if err == nil {
		_, err = io.ReadFull(s, answer[:])
	}
	if err == nil && answer[0] != streamTaken {
		err = &DownError{to}
	}
	if err = errors.Join(err, s.SetDeadline(time.Time{})); err != nil {
		resetStream(s)
		return nil, err
	}
	return s, nil
}

// serveTunnel is the end of a tunnel, or passes it on. It returns when the tunnel has ended.
func (p *pair) serveTunnel(s *quic.Stream) error {
	var id [8]byte
	if _, err := io.ReadFull(s, id[:]); err != nil {
		return err
	}
	if err := s.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	if to := raftstore.NodeID(be.Uint64(id[:])); to != p.link.links.o.Node {
		return p.passTunnel(s, to)
	}
	if _, err := s.Write([]byte{streamTaken}); err != nil {
		return err
	}
	t, err := p.link.links.listener.OpenTunnel(s, uint64(p.link.id))
	if err == nil {
		t.Serve()
	}
	return err
}

// passTunnel joins a stream to one that ends at another node. It needs a direct link, so tunnels never nest.
func (p *pair) passTunnel(s *quic.Stream, to raftstore.NodeID) error {
	next := p.link.links.link(to).direct()
	if next == nil {
		return &DownError{to}
	}
	onward, err := next.openTunnel(to)
	if err != nil {
		return err
	}
	if _, err := s.Write([]byte{streamTaken}); err != nil {
		resetStream(onward)
		return err
	}
	p.link.links.work.Go(func() { passPackets(onward, s) })
	passPackets(s, onward)
	return nil
}

// passPackets copies one direction of a tunnel. The ends notice its end, whatever the cause.
func passPackets(to, from *quic.Stream) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	from.CancelRead(0)
}
