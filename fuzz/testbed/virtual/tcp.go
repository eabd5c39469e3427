package virtual

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// tcpBuffer is how many unread bytes a connection holds in each direction. A write beyond it waits.
	tcpBuffer = 1 << 20
	// backlog is how many connections wait to be accepted. Further ones are refused.
	backlog = 4096
)

// tcpListener implements net.Listener.
type tcpListener struct {
	network *network
	addr    netip.AddrPort
	waiting chan *tcpConn // is closed with the listener; sends hold network.mu
	closing sync.Once
}

func (n *network) ListenTCP(addr netip.AddrPort) (net.Listener, error) {
	l, err := bind(n, n.tcp, addr, func(addr netip.AddrPort) *tcpListener {
		return &tcpListener{network: n, addr: addr, waiting: make(chan *tcpConn, backlog)}
	})
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
	}
	return l, nil
}

func (n *network) DialTCP(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	failed := &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: syscall.ECONNREFUSED}
	time.Sleep(2 * Latency)
	if ctx.Err() != nil {
		failed.Err = ctx.Err()
		return nil, failed
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.tcp[to]
	if l == nil || len(l.waiting) == backlog {
		return nil, failed
	}
	from, up, down := n.freeAddr(), newBuffer(tcpBuffer), newBuffer(tcpBuffer)
	l.waiting <- &tcpConn{local: to, remote: from, in: up, out: down}
	return &tcpConn{local: from, remote: to, in: down, out: up}, nil
}

func (l *tcpListener) Accept() (net.Conn, error) {
	if c, open := <-l.waiting; open {
		return c, nil
	}
	return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
}

func (l *tcpListener) Close() error {
	l.closing.Do(func() {
		unbind(l.network, l.network.tcp, l.addr, l)
		close(l.waiting)
		for c := range l.waiting {
			_ = c.Close() // never fails
		}
	})
	return nil
}

func (l *tcpListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// tcpConn is one end of a connection. It implements net.Conn.
type tcpConn struct {
	local, remote netip.AddrPort
	in, out       *buffer
}

func (c *tcpConn) Read(into []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	p, err := c.in.first()
	if err != nil {
		return 0, c.failed("read", err)
	}
	if p == nil {
		return 0, io.EOF
	}
	n := copy(into, p.data)
	c.in.remove(n)
	c.in.changed.Broadcast()
	return n, nil
}

func (c *tcpConn) Write(data []byte) (written int, _ error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	for written < len(data) {
		switch {
		case c.out.writerClosed:
			return written, c.failed("write", net.ErrClosed)
		case passed(c.out.writeDeadline):
			return written, c.failed("write", os.ErrDeadlineExceeded)
		case passed(c.out.reset):
			return written, c.failed("write", syscall.EPIPE)
		case c.out.readerClosed:
			return len(data), nil
		case c.out.bytes >= c.out.limit:
			c.out.hurry()
			c.out.wait(c.out.writeDeadline)
		default:
			n := min(len(data)-written, c.out.limit-c.out.bytes)
			c.out.add(c.local, data[written:written+n])
			written += n
		}
	}
	return written, nil
}

func (c *tcpConn) failed(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// SetReadBuffer limits the bytes that the other end can write ahead of this end's reads.
func (c *tcpConn) SetReadBuffer(bytes int) error {
	c.in.update(func() { c.in.limit = bytes })
	return nil
}

// CloseWrite makes the other end read io.EOF after the data so far.
func (c *tcpConn) CloseWrite() error {
	c.out.update(func() { c.out.writerClosed = true })
	return nil
}

func (c *tcpConn) Close() error {
	c.in.update(func() { c.in.readerClosed, c.in.reset = true, time.Now().Add(2*Latency) })
	return c.CloseWrite()
}

func (c *tcpConn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *tcpConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *tcpConn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // never fails
	return c.SetWriteDeadline(t)
}

func (c *tcpConn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.readDeadline = t })
	return nil
}

func (c *tcpConn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeDeadline = t })
	return nil
}
