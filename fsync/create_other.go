//go:build !linux && !windows

package fsync

import "os"

// createPrivate creates a file that only its owner may use.
func createPrivate(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}
