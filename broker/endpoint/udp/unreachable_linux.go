package udp

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// With IP_RECVERR, the kernel queues each ICMP error for the socket, with the address that the datagram was sent to.
// The option also changes the results of ordinary calls:
//
//   - The next receive or send fails with the error's number, whatever its own address. Such a send sends nothing.
//   - A send fails with ENOBUFS if the interface's queue drops the datagram.
//   - Go's poller fails a read if the socket has an error and a full send buffer.
//
// quic-go closes a connection after a failed send, and all connections after a failed receive. errorQueue therefore
// hides these errors from it.

// icmpErrors are the numbers that the kernel gives to ICMP and ICMPv6 errors.
var icmpErrors = []syscall.Errno{
	unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH, unix.EHOSTDOWN, unix.ENONET, unix.ENOPROTOOPT,
	unix.EOPNOTSUPP, unix.EPROTO, unix.EACCES, unix.EMSGSIZE,
}

const (
	// sendAttempts is how often a datagram is sent while the calls report ICMP errors.
	sendAttempts = 3
	// drainMax limits the errors that one call takes from the queue. If more remain, the kernel fails the next call too.
	drainMax = 64
	// pollerPause is the pause before a read that the poller has failed is repeated.
	pollerPause = time.Millisecond
)

// errorQueue reads and writes a socket that has IP_RECVERR.
type errorQueue struct {
	reader      batchReader
	writer      messageWriter
	raw         syscall.RawConn
	unreachable func(netip.AddrPort)
}

// ReportUnreachable makes the socket call report with each address at which an ICMP error says that nobody listens.
// Anyone can forge such an error. report must not block. Call ReportUnreachable before the socket is used.
func (s *Socket) ReportUnreachable(report func(netip.AddrPort)) {
	raw, err := s.SyscallConn()
	if err != nil {
		return
	}
	// An IPv6 socket needs both options for both families. An IPv4 socket refuses the second. Without them, timeouts find
	// a dead peer.
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_RECVERR, 1)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVERR, 1)
	})
	q := &errorQueue{reader: s.reader, writer: s.writer, raw: raw, unreachable: report}
	s.reader, s.writer = q, q
}

// ReadBatch implements batchReader.
func (q *errorQueue) ReadBatch(messages []ipv4.Message, flags int) (int, error) {
	for {
		n, err := q.reader.ReadBatch(messages, flags)
		if err == nil {
			return n, nil
		}
		errno, fromKernel := errors.AsType[syscall.Errno](err)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return 0, err
		case !fromKernel: // the poller's error is not exported, and lasts until the socket's next event
			time.Sleep(pollerPause)
		case !slices.Contains(icmpErrors, errno):
			return 0, err
		}
		q.drain()
	}
}

// WriteMsgUDP implements messageWriter. A datagram that only meets the errors of others counts as sent and lost.
func (q *errorQueue) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	for attempt := 1; ; attempt++ {
		if n, oobn, err = q.writer.WriteMsgUDP(b, oob, to); err == nil {
			return n, oobn, nil
		}
		errno, _ := errors.AsType[syscall.Errno](err)
		if errno == unix.ENOBUFS {
			return len(b), len(oob), nil
		}
		if !slices.Contains(icmpErrors, errno) {
			return n, oobn, err
		}
		if q.drain(); attempt < sendAttempts {
			continue
		}
		if errno == unix.EMSGSIZE || errors.Is(routeError(to), errno) { // quic-go takes EMSGSIZE for a loss
			return n, oobn, err
		}
		return len(b), len(oob), nil
	}
}

// routeError returns the error of looking up the route to an address. It sends nothing.
func routeError(to *net.UDPAddr) error {
	c, err := net.DialUDP("udp", nil, to)
	if err != nil {
		return err
	}
	return c.Close()
}

// drain empties the error queue, which uses the memory of the receive buffer.
func (q *errorQueue) drain() {
	var closed []netip.AddrPort
	_ = q.raw.Control(func(fd uintptr) { // fails only if the socket is closed
		// The extended error follows the control messages that quic-go has asked for.
		var data [1]byte
		var control [4 * controlMax]byte
		for range drainMax {
			_, n, _, to, err := unix.Recvmsg(int(fd), data[:], control[:], unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT)
			if err != nil {
				return
			}
			if saysPortUnreachable(control[:n]) {
				closed = append(closed, addrPortOf(to))
			}
		}
	})
	for _, addr := range slices.Compact(closed) {
		q.unreachable(addr)
	}
}

// saysPortUnreachable reads the number in a sock_extended_err, which is its first field.
func saysPortUnreachable(control []byte) bool {
	list, _ := unix.ParseSocketControlMessage(control) // empty after an error
	return slices.ContainsFunc(list, func(m unix.SocketControlMessage) bool {
		extended := m.Header.Level == unix.IPPROTO_IP && m.Header.Type == unix.IP_RECVERR ||
			m.Header.Level == unix.IPPROTO_IPV6 && m.Header.Type == unix.IPV6_RECVERR
		return extended && len(m.Data) >= 4 && binary.NativeEndian.Uint32(m.Data) == uint32(unix.ECONNREFUSED)
	})
}

// addrPortOf returns an address without a zone, and an IPv4 address in its short form.
func addrPortOf(a unix.Sockaddr) netip.AddrPort {
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}
