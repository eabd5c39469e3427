//go:build !linux

package endpoint

import "net"

// useOffload does nothing: only Linux has UDP_GRO.
func (s *socket) useOffload(int) {}

func droppedDatagrams(*net.UDPConn) uint64 { return 0 }
