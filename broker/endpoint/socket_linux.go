package endpoint

import (
	"net"

	"golang.org/x/sys/unix"
)

// The reader and the writer of Linux make raw system calls, which the Go scheduler does not see. That is safe, because
// the socket never blocks. An ordinary call wakes the runtime's monitor thread, which may then move the processor to
// another thread. Both cost more than a small packet does.

// useOffload installs the reader and the writer of Linux, and asks the kernel to coalesce received datagrams. The
// socket stays portable if the kernel refuses.
func (s *socket) useOffload(buffers int) {
	raw, err := s.SyscallConn()
	if err != nil {
		return
	}
	var refused error
	err = raw.Control(func(fd uintptr) { refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, 1) })
	if err != nil || refused != nil {
		return
	}
	local, ok := s.LocalAddr().(*net.UDPAddr)
	s.reader = newCoalescedReader(raw, buffers)
	s.writer = &rawWriter{udp: s.UDPConn, raw: raw, ipv4: ok && len(local.IP) == net.IPv4len}
}
