//go:build !linux

package endpoint

// useOffload does nothing: only Linux has UDP_GRO.
func (s *socket) useOffload(int) {}
