//go:build !linux

package udp

import "net"

// useOffload does nothing: only Linux has UDP_GRO.
func (s *Socket) useOffload(int) {}

// DroppedDatagrams returns zero: only Linux counts the drops of a socket.
func DroppedDatagrams(*net.UDPConn) uint64 { return 0 }
