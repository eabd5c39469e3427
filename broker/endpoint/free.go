package endpoint

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
)

// The range of FreePorts: above the well-known ports, and below the ephemeral ones.
const (
	freeLow  = 10_000
	freeHigh = 32_768
)

// FreePorts finds n different loopback ports that are free for both UDP and TCP. They are not ephemeral ports, so the
// system does not give one to another program while its node is stopped.
func FreePorts(n int) (ports []int, err error) {
	var held []io.Closer
	defer func() {
		for _, c := range held {
			_ = c.Close() // the socket was never used
		}
	}()
	for tries := 0; len(ports) < n; tries++ {
		port := freeLow + rand.IntN(freeHigh-freeLow)
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		udp, uerr := net.ListenPacket("udp", addr)
		if uerr == nil {
			held = append(held, udp)
		}
		tcp, terr := net.Listen("tcp", addr)
		if terr == nil {
			held = append(held, tcp)
		}
		switch {
		case uerr == nil && terr == nil:
			ports = append(ports, port)
		case tries > 100*n:
			return nil, fmt.Errorf("no free ports from %d to %d on 127.0.0.1: %w", freeLow, freeHigh-1, errors.Join(uerr, terr))
		}
	}
	return ports, nil
}
