package virtual

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Latency is the time from a write until the other side can read it. Without it, the clock would stand still while a
// client sends one request after another.
const Latency = 500 * time.Microsecond

// network is the host of one test, with its ports. It implements socket.Network.
type network struct {
	host          netip.Addr
	lastPort      atomic.Uint32
	datagramMax   atomic.Int64 // see LimitDatagrams
	datagramBytes atomic.Int64

	mu  sync.Mutex
	udp map[netip.AddrPort]*udpSocket   // guarded by mu
	tcp map[netip.AddrPort]*tcpListener // guarded by mu

	datagrams map[route]int // guarded by mu
}

type route struct{ from, to netip.AddrPort }

func newNetwork(host netip.Addr) *network {
	return &network{
		host: host, udp: map[netip.AddrPort]*udpSocket{}, tcp: map[netip.AddrPort]*tcpListener{},
		datagrams: map[route]int{},
	}
}

func (n *network) freeAddr() netip.AddrPort {
	return netip.AddrPortFrom(n.host, uint16(1023+n.lastPort.Add(1)))
}

// bind adds the socket that open returns to ports, which is n.udp or n.tcp.
func bind[S comparable](n *network, ports map[netip.AddrPort]S, addr netip.AddrPort, open func(netip.AddrPort) S) (
	socket S, err error,
) {
	if addr.Addr() != n.host {
		return socket, syscall.EADDRNOTAVAIL
	}
	if addr.Port() == 0 {
		addr = n.freeAddr()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, taken := ports[addr]; taken {
		return socket, syscall.EADDRINUSE
	}
	ports[addr] = open(addr)
	return ports[addr], nil
}

// unbind removes a socket from ports, unless another one has taken its address.
func unbind[S comparable](n *network, ports map[netip.AddrPort]S, addr netip.AddrPort, socket S) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ports[addr] == socket {
		delete(ports, addr)
	}
}

// packet is a datagram, or one write to a TCP connection.
type packet struct {
	arrives time.Time
	from    netip.AddrPort
	data    []byte
}

// buffer holds the packets that were sent to a socket.
type buffer struct {
	mu      sync.Mutex
	changed sync.Cond // L is &mu

	// These are guarded by mu.
	packets       []packet
	bytes, limit  int
	readerClosed  bool
	writerClosed  bool
	reset         time.Time // when the writer learns that the reader has closed
	readDeadline  time.Time
	writeDeadline time.Time
}

func newBuffer(limit int) *buffer {
	b := &buffer{limit: limit}
	b.changed.L = &b.mu
	return b
}

// update changes the buffer under its lock, and wakes the goroutines that wait for it.
func (b *buffer) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	b.changed.Broadcast()
}

// add appends a copy of data. The caller holds the lock.
func (b *buffer) add(from netip.AddrPort, data []byte) {
	b.packets = append(b.packets, packet{time.Now().Add(Latency), from, append([]byte(nil), data...)})
	b.bytes += len(data)
	if len(b.packets) == 1 {
		b.changed.Broadcast()
	}
}

// hurry makes all packets arrive now. A writer then waits only for the reader and not for the clock, which matters
// because client libraries hold a mutex while they write. The caller holds the lock.
func (b *buffer) hurry() {
	if last := len(b.packets) - 1; !passed(b.packets[last].arrives) {
		for i := range b.packets {
			b.packets[i].arrives = time.Now()
		}
		b.changed.Broadcast()
	}
}

// first waits until the first packet has arrived. It returns nil if no more can come. The caller holds the lock.
func (b *buffer) first() (*packet, error) {
	for {
		until := b.readDeadline
		switch {
		case b.readerClosed:
			return nil, net.ErrClosed
		case passed(b.readDeadline):
			return nil, os.ErrDeadlineExceeded
		case len(b.packets) == 0 && b.writerClosed:
			return nil, nil
		case len(b.packets) == 0:
		case passed(b.packets[0].arrives):
			return &b.packets[0], nil
		case until.IsZero() || b.packets[0].arrives.Before(until):
			until = b.packets[0].arrives
		}
		b.wait(until)
	}
}

// remove removes n bytes from the first packet, and the packet if it is then empty. The caller holds the lock.
func (b *buffer) remove(n int) {
	b.bytes -= n
	if b.packets[0].data = b.packets[0].data[n:]; len(b.packets[0].data) == 0 {
		b.packets[0] = packet{}
		b.packets = b.packets[1:]
	}
}

// wait returns after a change, or at a time that is not zero. The caller holds the lock.
func (b *buffer) wait(until time.Time) {
	if !until.IsZero() {
		defer time.AfterFunc(time.Until(until), func() { b.update(func() {}) }).Stop()
	}
	b.changed.Wait()
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
