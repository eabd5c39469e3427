package fsync

import (
	"errors"
	"fmt"
	"math"

	"golang.org/x/sys/unix"
)

// ErrShortage means that a budget of descriptors is used up. The same call may succeed later.
var ErrShortage = errors.New("too many files are in use")

// IsShortage reports whether a call failed only because the process or the system lacked descriptors or memory. Such an
// error says nothing about the disk, and the call can be repeated. A failed flush is never a shortage, whatever its
// cause.
func IsShortage(err error) bool {
	if err == nil || errors.Is(err, ErrPoisoned) || DeviceFailed(err) {
		return false
	}
	for _, cause := range []error{ErrShortage, unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ENOBUFS, unix.EAGAIN} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// DescriptorLimit returns how many descriptors the process may have open.
func DescriptorLimit() (int, error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 0, fmt.Errorf("fsync: read the limit of open files: %w", err)
	}
	return int(min(limit.Cur, math.MaxInt32)), nil
}
