package udp

import (
	"encoding/binary"
	"net"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// coalescedMax holds the largest UDP payload.
	coalescedMax = 64 << 10
	// controlMax holds the control messages of a datagram: ECN, the local address in both families, and UDP_GRO. It is
	// the size of quic-go's buffer for them.
	controlMax = 128
)

// mmsghdr is the kernel's struct of that name.
type mmsghdr struct {
	unix.Msghdr
	length uint32
}

// receiveBuffer is what one mmsghdr points to.
type receiveBuffer struct {
	vector  unix.Iovec
	from    unix.RawSockaddrInet6 // or a RawSockaddrInet4
	control [controlMax]byte
}

// coalescedReader reads from a socket with UDP_GRO. The kernel returns a run of datagrams from one sender as one
// message, and the reader splits it. Only one goroutine may read.
type coalescedReader struct {
	raw     syscall.RawConn
	receive func(fd uintptr) bool // recvmmsg, bound once so that a read does not allocate
	headers []mmsghdr
	buffers []receiveBuffer
	data    []byte // coalescedMax for each header
	senders senderCache

	errno       syscall.Errno // of the last system call
	next, count int           // the headers from next to count are unread
	run         datagramRun
}

// datagramRun is the unread part of a message. All its datagrams have one size, but the last may be shorter.
type datagramRun struct {
	data, control []byte
	size          int
	from          *net.UDPAddr
}

func newCoalescedReader(raw syscall.RawConn, buffers int) *coalescedReader {
	r := &coalescedReader{
		raw: raw, headers: make([]mmsghdr, buffers), buffers: make([]receiveBuffer, buffers),
		data: make([]byte, buffers*coalescedMax),
	}
	r.receive = r.recvmmsg
	for i := range r.headers {
		h, b := &r.headers[i], &r.buffers[i]
		b.vector.Base = &r.data[i*coalescedMax]
		b.vector.SetLen(coalescedMax)
		h.Name, h.Iov, h.Control = (*byte)(unsafe.Pointer(&b.from)), &b.vector, &b.control[0]
		h.SetIovlen(1)
	}
	return r
}

// ReadBatch blocks until it can return at least one datagram. A datagram is truncated to its message's buffer.
func (r *coalescedReader) ReadBatch(messages []ipv4.Message, _ int) (n int, err error) {
	for n < len(messages) {
		switch {
		case len(r.run.data) > 0:
			r.run.pop(&messages[n])
			n++
		case r.next < r.count:
			r.run = r.runAt(r.next)
			r.next++
		case n > 0:
			return n, nil
		default:
			if err := r.fill(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

func (r *coalescedReader) fill() error {
	if err := r.raw.Read(r.receive); err != nil {
		return err
	}
	if r.errno != 0 {
		// quic-go continues after a temporary error only if it is a net.Error.
		return &net.OpError{Op: "read", Net: "udp", Err: os.NewSyscallError("recvmmsg", r.errno)}
	}
	return nil
}

// recvmmsg returns false if the socket has no data.
func (r *coalescedReader) recvmmsg(fd uintptr) bool {
	for i := range r.headers {
		r.headers[i].Namelen = unix.SizeofSockaddrInet6
		r.headers[i].SetControllen(controlMax)
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&r.headers[0])),
		uintptr(len(r.headers)), unix.MSG_DONTWAIT, 0, 0)
	r.next, r.count, r.errno = 0, 0, errno
	if errno == 0 {
		r.count = int(n)
	}
	return errno != unix.EAGAIN
}

func (r *coalescedReader) runAt(i int) datagramRun {
	h, b := &r.headers[i], &r.buffers[i]
	run := datagramRun{
		data: r.data[i*coalescedMax:][:h.length], control: b.control[:h.Controllen], size: int(h.length),
		from: r.senders.address(&b.from),
	}
	for rest := run.control; len(rest) >= unix.SizeofCmsghdr; {
		head, body, more, err := unix.ParseOneSocketControlMessage(rest)
		if err != nil {
			break
		}
		if head.Level == unix.IPPROTO_UDP && head.Type == unix.UDP_GRO && len(body) >= 4 {
			run.size = max(1, int(binary.NativeEndian.Uint32(body)))
		}
		rest = more
	}
	return run
}

// pop copies the first datagram into m, with the control messages of the whole run.
func (d *datagramRun) pop(m *ipv4.Message) {
	size := min(d.size, len(d.data))
	m.N, m.NN, m.Addr = copy(m.Buffers[0], d.data[:size]), copy(m.OOB, d.control), d.from
	d.data = d.data[size:]
}

// sendersMax limits a senderCache, which is emptied when it is full.
const sendersMax = 1024

// senderCache converts socket addresses, and allocates only for a new sender. Nobody may change a returned address.
type senderCache struct {
	known map[unix.RawSockaddrInet6]*net.UDPAddr
	zones map[uint32]string // the names of interfaces, by index
}

func (c *senderCache) address(from *unix.RawSockaddrInet6) *net.UDPAddr {
	key := *from
	if key.Family == unix.AF_INET { // the IPv4 address is where Flowinfo is, and the rest is stale
		key.Addr, key.Scope_id = [16]byte{}, 0
	}
	if a := c.known[key]; a != nil {
		return a
	}
	if c.known == nil || len(c.known) == sendersMax {
		c.known = make(map[unix.RawSockaddrInet6]*net.UDPAddr)
	}
	port := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, key.Port))
	a := &net.UDPAddr{Port: int(port), Zone: c.zone(key.Scope_id)}
	if key.Family == unix.AF_INET {
		a.IP = binary.NativeEndian.AppendUint32(nil, key.Flowinfo)
	} else {
		a.IP = append(a.IP, key.Addr[:]...)
	}
	c.known[key] = a
	return a
}

// zone returns the zone of a link-local address, as package net writes it.
func (c *senderCache) zone(index uint32) string {
	if index == 0 || c.zones[index] != "" {
		return c.zones[index]
	}
	link, err := net.InterfaceByIndex(int(index))
	if err != nil {
		return strconv.Itoa(int(index))
	}
	if c.zones == nil {
		c.zones = make(map[uint32]string)
	}
	c.zones[index] = link.Name
	return link.Name
}
