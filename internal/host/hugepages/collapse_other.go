//go:build !linux

package hugepages

// Collapse does nothing on this system.
func Collapse() {}
