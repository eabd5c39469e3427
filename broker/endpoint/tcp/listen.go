// Package tcp opens ports whose sockets buffer little for a client that does not read.
package tcp

import (
	"context"
	"net"

	"weida/internal/host/socket"
)

// Listen is net.Listen for TCP. Linux would otherwise keep megabytes for each client that does not read, and charge
// them to the node's container. The bytes in flight are not limited, so a long path keeps its speed.
func Listen(addr string) (net.Listener, error) {
	if network, at := socket.Simulated(addr); network != nil {
		return network.ListenTCP(at)
	}
	var config net.ListenConfig
	config.SetMultipathTCP(false) // the sockets of such a listener do not inherit the limit
	l, err := config.Listen(context.Background(), "tcp", addr)
	if port, ok := l.(*net.TCPListener); ok {
		limitUnsent(port)
	}
	return l, err
}
