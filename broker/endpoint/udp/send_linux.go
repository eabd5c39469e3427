package udp

import (
	"encoding/binary"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// rawWriter sends without the lock of package net, so the connections of a socket do not wait for each other. It leaves
// the rare cases to package net: an address with a zone, a closed socket and a full send buffer.
type rawWriter struct {
	udp  *net.UDPConn
	raw  syscall.RawConn
	ipv4 bool // the socket's family is AF_INET
}

// sendCall holds the arguments and the result of one sendmsg.
type sendCall struct {
	send   func(fd uintptr) // sendmsg, bound once so that a write does not allocate
	header unix.Msghdr
	vector unix.Iovec
	to4    unix.RawSockaddrInet4
	to6    unix.RawSockaddrInet6
	errno  syscall.Errno
}

var sendCalls sync.Pool

// WriteMsgUDP is that of net.UDPConn.
func (w *rawWriter) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	c, ok := sendCalls.Get().(*sendCall)
	if !ok {
		c = new(sendCall)
		c.send = c.sendmsg
	}
	c.vector.Base, c.header.Iov, c.header.Control = unsafe.SliceData(b), &c.vector, unsafe.SliceData(oob)
	c.vector.SetLen(len(b))
	c.header.SetIovlen(1)
	c.header.SetControllen(len(oob))
	called := c.address(to, w.ipv4) && w.raw.Control(c.send) == nil
	errno := c.errno
	c.vector.Base, c.header.Control = nil, nil
	sendCalls.Put(c)
	switch {
	case !called || errno == unix.EAGAIN || errno == unix.EINTR:
		return w.udp.WriteMsgUDP(b, oob, to)
	case errno != 0: // the kernel reports an ICMP error only once, so a second call would hide it
		err := os.NewSyscallError("sendmsg", errno)
		return 0, 0, &net.OpError{Op: "write", Net: "udp", Source: w.udp.LocalAddr(), Addr: to, Err: err}
	}
	return len(b), len(oob), nil
}

// address sets the destination, and reports whether it could.
func (c *sendCall) address(to *net.UDPAddr, ipv4 bool) bool {
	target := to.AddrPort()
	ip := target.Addr().Unmap()
	if !ip.IsValid() || ip.IsUnspecified() || to.Zone != "" || ipv4 && !ip.Is4() {
		return false
	}
	var bytes [2]byte
	binary.BigEndian.PutUint16(bytes[:], target.Port())
	port := binary.NativeEndian.Uint16(bytes[:])
	if ipv4 {
		c.to4 = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: port, Addr: ip.As4()}
		c.header.Name, c.header.Namelen = (*byte)(unsafe.Pointer(&c.to4)), unix.SizeofSockaddrInet4
	} else {
		c.to6 = unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: port, Addr: ip.As16()}
		c.header.Name, c.header.Namelen = (*byte)(unsafe.Pointer(&c.to6)), unix.SizeofSockaddrInet6
	}
	return true
}

func (c *sendCall) sendmsg(fd uintptr) {
	_, _, c.errno = unix.RawSyscall(unix.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&c.header)), unix.MSG_DONTWAIT)
}
