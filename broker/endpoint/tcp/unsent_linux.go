package tcp

import (
	"net"

	"golang.org/x/sys/unix"
)

// unsentMax is how many bytes may wait in a socket for the receiver's window.
const unsentMax = 128 << 10

func limitUnsent(l *net.TCPListener) {
	raw, err := l.SyscallConn()
	if err != nil {
		return
	}
	// Accepted sockets inherit the option. Without it, they work as well and buffer more.
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentMax)
	})
}
