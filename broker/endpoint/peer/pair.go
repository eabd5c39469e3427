package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// pair is the two connections of a link while both are up. The send queues belong to the pair and end with it, so
// nothing that was meant for one incarnation reaches another.
type pair struct {
	link    *link
	process process // the peer's
	conn    [kinds]*endpoint.Conn
	ctx     context.Context
	cancel  context.CancelFunc
	over    chan struct{} // closed after Receiver.PeerDown

	suspected  chan struct{} // capacity 1; asks for a probe
	portClosed atomic.Bool   // a probe got no answer

	exchanges exchanges
	arrivals  arrivals
	beats     beats

	// Semaphores. The incoming ones are twice as large, because the peer releases its slot before this node does.
	places, serving    chan struct{} // outgoing and incoming transfers
	calling, answering chan struct{} // outgoing and incoming calls

	shardsMax int // limit of len(shards)
	shardsMu  sync.Mutex
	shards    []*shardQueue // guarded by shardsMu
	shut      bool          // guarded by shardsMu

	gate sync.RWMutex // held for reading while the receiver is called
	dead bool         // guarded by gate
}

func newPair(k *link, conn [kinds]*endpoint.Conn, h [kinds]hello) *pair {
	p := &pair{
		link: k, process: h[kindRaft].process, conn: conn, over: make(chan struct{}), suspected: make(chan struct{}, 1),
		places: make(chan struct{}, StreamsMax), serving: make(chan struct{}, 2*StreamsMax),
		calling: make(chan struct{}, CallsMax), answering: make(chan struct{}, 2*CallsMax),
	}
	p.ctx, p.cancel = context.WithCancel(k.ctx)
	p.exchanges.open(p, &h[kindRaft])
	p.arrivals.open(p)
	p.beats.p = p
	p.shardsMax = payloadStreams(&h[kindPayload])
	return p
}

// start begins to accept the peer's streams.
func (p *pair) start() {
	o := &p.link.links.work
	o.Go(p.probeWhenSuspected)
	o.Go(p.acceptExchanges)
	o.Go(func() { p.acceptUni(kindRaft, p.serveRaftUni) })
	o.Go(p.acceptTransfers)
	o.Go(func() { p.acceptUni(kindPayload, p.servePayload) })
}

// end stops all delivery to the receiver and drops the queues. A running ReceiveStream reads an error.
func (p *pair) end() {
	p.gate.Lock()
	p.dead = true
	p.gate.Unlock()
	p.cancel()
	p.exchanges.end()
	p.arrivals.end()
	p.beats.end()
	p.shardsMu.Lock()
	p.shut = true
	for _, q := range p.shards {
		q.end()
	}
	p.shardsMu.Unlock()
	for kind, c := range p.conn {
		s := c.ConnectionStats()
		p.link.count.wire[kind].Add(s.BytesSent + s.BytesReceived)
	}
}

// ended returns the reason why the pair ended. Both connections must be closed.
func (p *pair) ended() error {
	if p.portClosed.Load() {
		return fmt.Errorf("peer: node %d is down: %w", p.link.id, errPortClosed)
	}
	for _, c := range p.conn {
		err := context.Cause(c.Context())
		var said *quic.ApplicationError
		var silent *quic.IdleTimeoutError
		switch {
		case errors.As(err, &said) && !said.Remote: // closed here; the other connection may know the cause
		case errors.As(err, &said):
			return &EndedError{Node: p.link.id, Why: Why(said.ErrorCode)}
		case errors.As(err, &silent):
			return fmt.Errorf("peer: node %d was silent for %v: %w", p.link.id, endpoint.PeerIdleMax, err)
		default:
			return fmt.Errorf("peer: the link with node %d ended: %w", p.link.id, err)
		}
	}
	return fmt.Errorf("peer: the link with node %d was closed by this node", p.link.id)
}

// fail ends the pair. The caller must hold no lock.
func (p *pair) fail(why Why) {
	p.link.mu.Lock()
	if p.link.pair.Load() == p {
		p.link.drop(why)
	}
	p.link.mu.Unlock()
	p.link.notify()
}

// failIfMalformed ends the pair if err is a protocol violation. It ignores network errors.
func (p *pair) failIfMalformed(err error) {
	var format *formatError
	if !errors.As(err, &format) {
		return
	}
	p.link.reportRefused(&RefusedError{
		Peer: p.link.key, Node: p.link.id, Addr: p.conn[kindRaft].RemoteAddr().String(), Why: Malformed, Err: err,
	})
	p.fail(Malformed)
}

// enter reports whether the receiver may be called. If so, the caller must call leave afterwards.
func (p *pair) enter() bool {
	p.gate.RLock()
	if p.dead {
		p.gate.RUnlock()
		return false
	}
	return true
}

func (p *pair) leave() { p.gate.RUnlock() }

func (p *pair) receiver() raftstore.Receiver { return p.link.links.receiver }

// acceptUni serves the unidirectional streams of a connection, each on a goroutine of its own.
func (p *pair) acceptUni(kind int, serve func(*quic.ReceiveStream) error) {
	for {
		s, err := p.conn[kind].AcceptUniStream(p.ctx)
		if err != nil {
			return
		}
		p.link.links.work.Go(func() {
			defer s.ReleaseStreamCredit()
			if err := serve(s); err != nil {
				s.CancelRead(0)
				p.failIfMalformed(err)
			}
		})
	}
}

// grow reads n bytes into buf. It enlarges buf only as data arrives, so a false length cannot exhaust memory.
func grow(r io.Reader, buf []byte, n int) ([]byte, error) {
	buf = buf[:0]
	for len(buf) < n {
		if len(buf) == cap(buf) {
			size := min(n, max(chunkMax, 2*cap(buf)))
			buf = append(make([]byte, 0, size), buf...)
		}
		m, err := r.Read(buf[len(buf):min(cap(buf), n)])
		buf = buf[:len(buf)+m]
		if err != nil && len(buf) < n {
			return buf, cutShort(err)
		}
	}
	return buf, nil
}

// chunkMax is the most that is allocated for a length from the wire before any data has arrived.
const chunkMax = 64 << 10
