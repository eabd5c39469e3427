package peer

import (
	"context"
	"errors"
	"io"
	"math"
	"net/netip"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/internal/udp"
	"weida/internal/host/wait"
)

// A bulk connection takes payload frames and transfers off the payload connection, in one direction. It has larger
// packets, and goroutines of its own at both ends. A link does not depend on it: while it is down, the payload
// connection carries its share. The sender asks for it on a stream of the payload connection:
//
//	sender                      receiver
//	  |-- bulkMark --------------->| opens a socket
//	  |<------------------- port --|
//	  |-- helloGo ---------------->|
//	  |<========== dials ==========|
//
// Either side ends the connection by resetting that stream, which works also if the connection's own path does not.
const bulkMark = math.MaxUint16 - 1

const (
	// bulksMax limits the bulk connections in one direction of a link.
	bulksMax = 8
	// A bulk connection is requested after bulkAfterBytes in writes of at least bulkWriteMin.
	bulkAfterBytes, bulkWriteMin = 1 << 20, 16 << 10
	// bulkPause follows the end of a bulk connection, and bulkRetry a request that has failed with every packet size.
	bulkPause, bulkRetry = 5 * time.Second, time.Minute
)

// bulkPacketSizes are tried in turn. The first is quic-go's largest, and the second fits an MTU of 1400.
var bulkPacketSizes = [...]uint16{udp.FullPacketSize, 1352, udp.PacketSize}

// errBulk is returned by readStreamHead for a stream that requests a bulk connection.
var errBulk = errors.New("peer: a request for a bulk connection")

// bulk is the sender's side of one bulk connection, over all its attempts.
type bulk struct {
	conn     atomic.Pointer[endpoint.Conn] // nil while it is down
	expected atomic.Pointer[expectedBulk]  // nil unless the peer is dialling
	demand   atomic.Int64                  // bytes of large writes; see bulkAfterBytes
}

// expectedBulk is a connection that the peer has announced.
type expectedBulk struct {
	from    netip.AddrPort
	arrived chan *endpoint.Conn // capacity 1; whoever takes the expectedBulk out of its bulk sends on it
}

// bulkCount returns how many bulk connections this node may request from the sender of a hello. Each holds one of the
// streams that the hello allows.
func bulkCount(h *hello, o *Options) int {
	if h.features&^o.hooks.lacks&featureBulk == 0 || h.window < endpoint.PeerWindow {
		return 0
	}
	return min(max(runtime.GOMAXPROCS(0)/2, o.hooks.bulks, 1), bulksMax, int(h.streams/8))
}

// bodyConn returns the connection for the nth payload stream or transfer.
func (p *pair) bodyConn(nth uint) *endpoint.Conn {
	if len(p.bulks) > 0 {
		if c := p.bulks[nth%uint(len(p.bulks))].conn.Load(); c != nil && c.Context().Err() == nil {
			return c
		}
	}
	return p.conn[kindPayload]
}

// noteWrite counts a write of the nth payload stream or transfer, and requests its bulk connection once that pays.
func (p *pair) noteWrite(nth uint, bytes int) {
	if len(p.bulks) == 0 || bytes < bulkWriteMin {
		return
	}
	b := &p.bulks[nth%uint(len(p.bulks))]
	if sum := b.demand.Add(int64(bytes)); sum < bulkAfterBytes || sum-int64(bytes) >= bulkAfterBytes {
		return
	}
	if p.enter() { // no goroutine may start after Links.Close
		defer p.leave()
		p.link.links.work.Go(func() { p.runBulk(b) })
	}
}

// runBulk runs one bulk connection with the largest packets that the path carries.
func (p *pair) runBulk(b *bulk) {
	pause := bulkRetry
	for _, size := range bulkPacketSizes {
		if p.tryBulk(b, size) {
			pause = bulkPause
			break
		}
	}
	wait.Sleep(p.ctx, pause)
	b.demand.Store(0)
}

// tryBulk requests a bulk connection, and returns when it has ended. It reports whether the connection was up.
func (p *pair) tryBulk(b *bulk, packetSize uint16) bool {
	request, err := p.conn[kindPayload].OpenStreamSync(p.ctx)
	if err != nil {
		return false
	}
	defer resetStream(request)
	c := p.awaitBulk(b, request, packetSize)
	if c == nil {
		return false
	}
	defer p.closeBulk(c)
	defer context.AfterFunc(request.Context(), c.Close)()
	probes, err := c.OpenStream()
	if err != nil {
		return false
	}
	p.bulkWire.add(c)
	b.conn.Store(c)
	defer b.conn.Store(nil)
	p.watchBulk(c, probes)
	return true
}

// awaitBulk sends a request, and returns the connection that the peer dials, or nil.
func (p *pair) awaitBulk(b *bulk, request *quic.Stream, packetSize uint16) *endpoint.Conn {
	var port [2]byte
	if ask(request, be.AppendUint16(nil, bulkMark), port[:]) != nil {
		return nil
	}
	host := udp.PlainAddr(p.conn[kindPayload].RemoteAddr()).Addr()
	e := &expectedBulk{from: netip.AddrPortFrom(host, be.Uint16(port[:])), arrived: make(chan *endpoint.Conn, 1)}
	defer p.link.links.listener.ExpectBulk(e.from, packetSize)()
	b.expected.Store(e)
	_, _ = request.Write([]byte{helloGo}) // a failure ends the wait
	select {
	case c := <-e.arrived:
		return c
	case <-request.Context().Done():
	case <-time.After(helloTimeout):
	}
	if b.expected.Swap(nil) == nil {
		return <-e.arrived
	}
	return nil
}

// ask writes a question and reads its whole answer.
func ask(s *quic.Stream, question, answer []byte) error {
	if err := s.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	if _, err := s.Write(question); err != nil {
		return err
	}
	_, err := io.ReadFull(s, answer)
	return err
}

// acceptBulk passes a connection to the request that expects it. It reports false if there is none.
func (l *Links) acceptBulk(c *endpoint.Conn) bool {
	l.mu.RLock()
	k := l.byKey[c.Peer()]
	l.mu.RUnlock()
	if k == nil {
		return false
	}
	p, from := k.pair.Load(), udp.PlainAddr(c.RemoteAddr())
	if p == nil {
		return false
	}
	for i := range p.bulks {
		if e := p.bulks[i].expected.Load(); e != nil && e.from == from && p.bulks[i].expected.CompareAndSwap(e, nil) {
			e.arrived <- c
			return true
		}
	}
	return false
}

// serveBulk dials the bulk connection that the peer requests, and reads it until it ends.
func (p *pair) serveBulk(request *quic.Stream) {
	defer resetStream(request)
	defer p.servedBulks.Add(-1)
	if p.servedBulks.Add(1) > 2*bulksMax { // the peer may ask again before this node has closed the last one
		return
	}
	c, err := p.link.links.listener.DialBulk(request.Context(), p.conn[kindPayload], func(port uint16) error {
		return ask(request, be.AppendUint16(nil, port), make([]byte, 1))
	})
	if err != nil {
		return
	}
	p.bulkWire.add(c)
	defer p.closeBulk(c)
	defer context.AfterFunc(request.Context(), func() { refuse(c, Stopping) })()
	work := &p.link.links.work
	work.Go(func() { p.acceptUni(c, p.servePayload) })
	if probes, err := c.AcceptStream(p.ctx); err == nil {
		work.Go(func() { p.acceptTransfers(c) })
		answerProbes(probes)
	}
}

func (p *pair) closeBulk(c *endpoint.Conn) {
	c.Close()
	p.link.count.wire[kindPayload].Add(p.bulkWire.remove(c))
}
