package udp

import (
	"net"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The reader and the writer of Linux make raw system calls, which the Go scheduler does not see. That is safe, because
// the socket never blocks. An ordinary call wakes the runtime's monitor thread, which may then move the processor to
// another thread. Both cost more than a small packet does.

// useOffload installs the reader and the writer of Linux, and asks the kernel to coalesce received datagrams. The
// socket stays portable if the kernel refuses.
func (s *Socket) useOffload(buffers int) {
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

// DroppedDatagrams reads the kernel's count of drops. It returns zero for a closed socket.
func DroppedDatagrams(udp *net.UDPConn) uint64 {
	raw, err := udp.SyscallConn()
	if err != nil {
		return 0
	}
	var info [unix.SK_MEMINFO_VARS]uint32
	var errno unix.Errno
	err = raw.Control(func(fd uintptr) {
		size := uint32(unsafe.Sizeof(info))
		_, _, errno = unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	if err != nil || errno != 0 {
		return 0
	}
	return uint64(info[unix.SK_MEMINFO_DROPS])
}
