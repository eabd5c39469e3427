package fsync

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// DescriptorLimit returns how many descriptors the process may have open.
func DescriptorLimit() (int, error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 0, fmt.Errorf("fsync: read the limit of open files: %w", err)
	}
	return int(min(limit.Cur, math.MaxInt32)), nil
}

// spare holds descriptors in reserve, so that the store can still open files when clients have used up all others.
// Without them, a vote or an append that needs a new file would fail as if the disk were broken.
var spare struct {
	mu   sync.Mutex
	want int
	held []*os.File // guarded by mu
}

// KeepDescriptors reserves n descriptors for the files of OS. One is released when an open fails with EMFILE or ENFILE,
// and reserved again when possible. A call replaces the earlier reserve; 0 releases all. An error means that fewer than
// n were available, and those are kept.
func KeepDescriptors(n int) error {
	spare.mu.Lock()
	defer spare.mu.Unlock()
	spare.want = n
	var err error
	for len(spare.held) > n {
		err = errors.Join(err, releaseSpare())
	}
	if more := refill(); more != nil {
		err = fmt.Errorf("fsync: keep %d descriptors: only %d are available: %w", n, len(spare.held), more)
	}
	return err
}

// releaseSpare closes one reserved descriptor. The caller holds the lock, and the reserve is not empty.
func releaseSpare() error {
	last := len(spare.held) - 1
	f := spare.held[last]
	spare.held = spare.held[:last]
	return f.Close()
}

// refill restores the reserve as far as possible. The caller holds the lock.
func refill() error {
	for len(spare.held) < spare.want {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return err
		}
		spare.held = append(spare.held, f)
	}
	return nil
}

// withSpare calls open, and releases a reserved descriptor if none is free. Another goroutine may take the released one
// first, so it retries until the reserve is empty.
func withSpare[T any](open func() (T, error)) (T, error) {
	x, err := open()
	for none(err) {
		spare.mu.Lock()
		if len(spare.held) == 0 {
			spare.mu.Unlock()
			return x, err
		}
		closed := releaseSpare()
		spare.mu.Unlock()
		if x, err = open(); closed != nil {
			err = errors.Join(err, closed)
		}
	}
	if err == nil {
		spare.mu.Lock()
		if len(spare.held) < spare.want {
			_ = refill() // on failure, the next open tries again
		}
		spare.mu.Unlock()
	}
	return x, err
}

func none(err error) bool { return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) }

// openFile is os.OpenFile with the descriptor reserve. It also avoids the five system calls with which os.OpenFile
// discovers that a file cannot be polled.
func openFile(name string, flag int, perm uint32) (*os.File, error) {
	return withSpare(func() (*os.File, error) {
		for {
			fd, err := unix.Open(name, flag|unix.O_CLOEXEC, perm)
			if err == nil {
				return os.NewFile(uintptr(fd), name), nil
			}
			if !errors.Is(err, unix.EINTR) {
				return nil, err
			}
		}
	})
}
