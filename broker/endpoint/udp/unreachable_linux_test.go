package udp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// closedPort returns an address for which the kernel reports "port unreachable". The test keeps the port, on a socket
// that accepts only the datagrams of another.
func closedPort(t *testing.T, ip string) *net.UDPAddr {
	t.Helper()
	c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip)}, openSocket(t, ip, 1).at(ip))
	check(t, err)
	t.Cleanup(func() { check(t, c.Close()) })
	return net.UDPAddrFromAddrPort(netip.MustParseAddrPort(c.LocalAddr().String()))
}

// The error of one address is reported, whether a send or a receive meets it. It fails neither, and costs no datagram.
func TestUnreachablePortIsReported(t *testing.T) {
	for _, c := range []struct{ name, listen, ip string }{
		{"IPv4", "127.0.0.1", "127.0.0.1"},
		{"IPv6", "::1", "::1"},
		{"IPv4 on a socket of both families", "", "127.0.0.1"},
		{"IPv6 on a socket of both families", "", "::1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, other, dead := openSocket(t, c.listen, 1), openSocket(t, c.ip, 1), closedPort(t, c.ip)
			reports := 0
			s.ReportUnreachable(func(addr netip.AddrPort) {
				if reports++; addr != dead.AddrPort() {
					t.Errorf("%v is reported, not %v", addr, dead)
				}
			})
			send := func(from *Socket, to *net.UDPAddr) {
				_, _, err := from.WriteMsgUDP([]byte{1}, nil, to)
				check(t, err)
			}
			for reports < 20 {
				send(s, dead)
				send(s, other.at(c.ip))
				readDatagrams(t, other, 1)
			}
			for reports < 40 {
				send(s, dead)
				send(other, s.at(c.ip))
				readDatagrams(t, s, 1)
			}
		})
	}
}

// failing fails its first calls with an error.
type failing struct {
	err          error
	times, calls int
}

func (f *failing) next() error {
	if f.calls++; f.calls <= f.times {
		return &net.OpError{Err: f.err}
	}
	return nil
}

func (f *failing) ReadBatch([]ipv4.Message, int) (int, error) { return 0, f.next() }

func (f *failing) WriteMsgUDP([]byte, []byte, *net.UDPAddr) (n, oobn int, err error) {
	return 0, 0, f.next()
}

// No stream of ICMP errors reaches quic-go, which would close its connections. The socket's own errors do.
func TestOnlyOwnErrorsAreReturned(t *testing.T) {
	type result struct {
		err         error
		read, write bool // the call returns err
	}
	cases := []result{
		{unix.EMSGSIZE, false, true},
		{unix.ENOBUFS, true, false},
		{unix.EIO, true, true}, // quic-go then turns segmentation off
		{errors.New("not pollable"), false, true},
		{net.ErrClosed, true, true},
		{os.ErrDeadlineExceeded, true, true},
	}
	for _, errno := range icmpErrors {
		if errno != unix.EMSGSIZE {
			cases = append(cases, result{err: errno})
		}
	}
	for _, c := range cases {
		s := openSocket(t, "127.0.0.1", 1)
		s.reader, s.writer = &failing{err: c.err, times: 10}, &failing{err: c.err, times: 10}
		s.ReportUnreachable(func(netip.AddrPort) {})
		if _, err := s.ReadBatch(nil, 0); (err != nil) != c.read {
			t.Errorf("a read that meets %q returns %v", c.err, err)
		}
		if _, _, err := s.WriteMsgUDP([]byte{1}, nil, s.at("127.0.0.1")); (err != nil) != c.write {
			t.Errorf("a write that meets %q returns %v", c.err, err)
		}
	}
}
