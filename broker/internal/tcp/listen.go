// Package tcp opens ports whose sockets buffer little for a client that does not read.
package tcp

import "net"

// Listen is net.Listen for TCP. Linux would otherwise keep megabytes for each client that does not read, and charge
// them to the node's container. The bytes in flight are not limited, so a long path keeps its speed.
func Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if port, ok := l.(*net.TCPListener); ok {
		limitUnsent(port)
	}
	return l, err
}
