package udp

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openSocket opens a socket at a free port. It skips the test if the host lacks the address family or UDP_GRO.
func openSocket(t *testing.T, ip string, buffers int) *Socket {
	t.Helper()
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip)})
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = udp.Close() }) // a test may have closed it
	check(t, udp.SetDeadline(time.Now().Add(time.Minute)))
	s := NewSocket(udp, buffers)
	if _, ok := s.reader.(*coalescedReader); !ok {
		t.Skip("the kernel has no UDP_GRO")
	}
	return s
}

func (s *Socket) at(ip string) *net.UDPAddr {
	return &net.UDPAddr{IP: net.ParseIP(ip), Port: int(netip.MustParseAddrPort(s.LocalAddr().String()).Port())}
}

// segmented returns the control message that makes the kernel send a buffer as datagrams of one size.
func segmented(t *testing.T, size int) []byte {
	t.Helper()
	head := unix.Cmsghdr{Level: unix.IPPROTO_UDP, Type: unix.UDP_SEGMENT}
	head.SetLen(unix.CmsgLen(2))
	b := make([]byte, unix.CmsgSpace(2))
	_, err := binary.Encode(b, binary.NativeEndian, head)
	check(t, err)
	binary.NativeEndian.PutUint16(b[unix.CmsgLen(0):], uint16(size))
	return b
}

// readDatagrams reads n datagrams in batches, as quic-go does.
func readDatagrams(t *testing.T, s *Socket, n int) (list []ipv4.Message) {
	t.Helper()
	for len(list) < n {
		batch := make([]ipv4.Message, 8)
		for i := range batch {
			batch[i] = ipv4.Message{Buffers: [][]byte{make([]byte, 1452)}, OOB: make([]byte, controlMax)}
		}
		read, err := s.ReadBatch(batch, 0)
		check(t, err)
		list = append(list, batch[:read]...)
	}
	return list
}

// Runs of datagrams from two senders arrive one by one, with their sender's address. Oversized ones arrive empty.
func TestRunsOfDatagramsAreSplit(t *testing.T) {
	for _, c := range []struct {
		name, listen, ip string
		buffers          int
		portable         bool
	}{
		{"IPv4", "127.0.0.1", "127.0.0.1", ListenerBuffers, false},
		{"IPv6", "::1", "::1", ListenerBuffers, false},
		{"IPv4 on a socket of both families", "", "127.0.0.1", DiallerBuffers, false},
		{"without UDP_GRO", "127.0.0.1", "127.0.0.1", 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := openSocket(t, c.listen, max(1, c.buffers))
			if c.portable {
				udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(c.listen)})
				check(t, err)
				defer func() { check(t, udp.Close()) }()
				in = portableSocket(udp)
			}
			senders := []*Socket{openSocket(t, c.ip, 1), openSocket(t, c.listen, 1)}
			var want [][]byte
			var from []string
			for i, run := range []struct{ size, total int }{
				{1200, 1},
				{1200, 1200},
				{1200, 1201},
				{1200, 8 * 1200},
				{1200, 17*1200 + 5},
				{100, 950},
				{acceptedPacketMax, 2 * acceptedPacketMax},
				{acceptedPacketMax + 1, 3000},
				{5000, 5000},
				{1200, 30},
			} {
				data := make([]byte, run.total)
				for j := range data {
					data[j] = byte((i + j) % 127) // never the first byte of a long header
				}
				out := senders[i%2]
				_, _, err := out.WriteMsgUDP(data, segmented(t, run.size), in.at(c.ip))
				check(t, err)
				for d := range slices.Chunk(data, run.size) {
					if len(d) > acceptedPacketMax {
						d = nil
					}
					want, from = append(want, d), append(from, out.at(c.ip).String())
				}
			}
			for i, m := range readDatagrams(t, in, len(want)) {
				if !bytes.Equal(m.Buffers[0][:m.N], want[i]) || m.Addr.String() != from[i] {
					t.Errorf("datagram %d has %d bytes from %v, not %d from %v", i, m.N, m.Addr, len(want[i]), from[i])
				}
			}
		})
	}
}

// A node that listens on all addresses must reply from the one that each datagram of a run was sent to.
func TestEveryDatagramKeepsTheLocalAddress(t *testing.T) {
	in, out := openSocket(t, "", 1), openSocket(t, "127.0.0.1", 1)
	check(t, ipv4.NewPacketConn(in.UDPConn).SetControlMessage(ipv4.FlagDst, true))
	to := in.at("127.0.0.2")
	_, _, err := out.WriteMsgUDP(make([]byte, 10*1200), segmented(t, 1200), to)
	check(t, err)
	for i, m := range readDatagrams(t, in, 10) {
		var control ipv4.ControlMessage
		check(t, control.Parse(m.OOB[:m.NN]))
		if !control.Dst.Equal(to.IP) {
			t.Errorf("datagram %d was sent to %v", i, control.Dst)
		}
	}
}

// quic-go tells a datagram that is too large, a deadline and a closed socket apart by their errors.
func TestSocketErrors(t *testing.T) {
	s := openSocket(t, "127.0.0.1", 1)
	self, batch := s.at("127.0.0.1"), []ipv4.Message{{Buffers: [][]byte{make([]byte, 1452)}}}
	if _, _, err := s.WriteMsgUDP(make([]byte, 1<<16), nil, self); !errors.Is(err, unix.EMSGSIZE) {
		t.Errorf("a datagram that is too large: %v", err)
	}
	check(t, s.SetReadDeadline(time.Now().Add(time.Millisecond)))
	if _, err := s.ReadBatch(batch, 0); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read after the deadline: %v", err)
	}
	check(t, s.Close())
	_, readErr := s.ReadBatch(batch, 0)
	_, _, writeErr := s.WriteMsgUDP([]byte{1}, nil, self)
	if !errors.Is(readErr, net.ErrClosed) || !errors.Is(writeErr, net.ErrClosed) {
		t.Errorf("a closed socket: %v, %v", readErr, writeErr)
	}
}

// Every datagram is either read or counted as dropped.
func TestDropsAreCounted(t *testing.T) {
	in, out := openSocket(t, "127.0.0.1", ListenerBuffers), openSocket(t, "127.0.0.1", 1)
	check(t, in.SetReadBuffer(8<<10))
	const sent = 100
	for range sent {
		_, _, err := out.WriteMsgUDP(make([]byte, PacketSize), nil, in.at("127.0.0.1"))
		check(t, err)
	}
	var read, dropped int
	for began := time.Now(); read+dropped < sent && time.Since(began) < time.Minute; {
		check(t, in.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
		n, err := in.ReadBatch([]ipv4.Message{{Buffers: [][]byte{make([]byte, PacketSize)}}}, 0)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			check(t, err)
		}
		read, dropped = read+n, int(DroppedDatagrams(in.UDPConn))
	}
	if read == 0 || dropped == 0 || read+dropped != sent {
		t.Errorf("of %d datagrams, %d were read and %d dropped", sent, read, dropped)
	}
}

func TestSenderCacheIsBounded(t *testing.T) {
	var c senderCache
	for i := range 3 * sendersMax {
		from := unix.RawSockaddrInet6{Family: unix.AF_INET6, Addr: [16]byte{0xfe, 0x80, byte(i >> 8), byte(i)}, Scope_id: 1}
		if a := c.address(&from); !a.IP.Equal(from.Addr[:]) || a.Zone != "lo" || len(c.known) > sendersMax {
			t.Fatalf("sender %d is %v, among %d", i, a, len(c.known))
		}
	}
}

// runCounter counts the writes that hold several packets.
type runCounter struct {
	messageWriter
	runs atomic.Int64
}

func (c *runCounter) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	if len(b) > PacketSize {
		c.runs.Add(1)
	}
	return c.messageWriter.WriteMsgUDP(b, oob, to)
}

// quic-go uses segmentation offload only on a socket that has all the methods it looks for.
func TestPacketsAreSentInRuns(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, key)
	check(t, err)
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		NextProtos:   []string{"test"}, InsecureSkipVerify: true,
	}
	limits := &quic.Config{InitialPacketSize: PacketSize, DisablePathMTUDiscovery: true}
	l, err := quic.Listen(openSocket(t, "127.0.0.1", ListenerBuffers), config, limits)
	check(t, err)
	defer func() { check(t, l.Close()) }()
	s := openSocket(t, "127.0.0.1", DiallerBuffers)
	counter := &runCounter{messageWriter: s.writer}
	s.writer = counter
	transport := &quic.Transport{Conn: s}
	defer func() { check(t, transport.Close()) }()
	here, err := transport.Dial(t.Context(), l.Addr(), config, limits)
	check(t, err)
	there, err := l.Accept(t.Context())
	check(t, err)
	out, err := here.OpenUniStream()
	check(t, err)
	piece := make([]byte, 16<<10)
	var in *quic.ReceiveStream
	for range 20 {
		_, err := out.Write(piece)
		check(t, err)
		if in == nil {
			in, err = there.AcceptUniStream(t.Context())
			check(t, err)
		}
		_, err = io.ReadFull(in, piece)
		check(t, err)
	}
	if counter.runs.Load() == 0 {
		t.Error("every packet had a system call of its own")
	}
}
