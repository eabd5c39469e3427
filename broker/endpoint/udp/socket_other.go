//go:build !linux

package udp

import (
	"net"
	"net/netip"
)

// useOffload does nothing: only Linux has UDP_GRO.
func (s *Socket) useOffload(int) {}

// DroppedDatagrams returns zero: only Linux counts the drops of a socket.
func DroppedDatagrams(*net.UDPConn) uint64 { return 0 }

// ReportUnreachable does nothing: only Linux has IP_RECVERR.
func (s *Socket) ReportUnreachable(func(netip.AddrPort)) {}
