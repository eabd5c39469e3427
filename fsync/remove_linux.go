package fsync

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// freeStep is how many bytes of a removed file are freed at a time. The flushes of other files may wait for a step,
// above all on a file system that discards freed blocks.
const freeStep = 2 << 20

func (osFS) Remove(name string) error {
	var st unix.Stat_t
	if unix.Lstat(name, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size > 2*freeStep {
		if fd, err := unix.Open(name, unix.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
			defer freeInSteps(fd)
		}
	}
	return osError("remove", name, os.Remove(name))
}

// freeInSteps closes a file. It first shortens it step by step, if it has no name and is open nowhere else.
func freeInSteps(fd int) {
	defer func() { _ = unix.Close(fd) }() // this frees what is left
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Nlink > 0 || !isOnlyDescriptor(fd) {
		return
	}
	for size := st.Size - freeStep; size > 0 && unix.Ftruncate(fd, size) == nil; {
		size -= freeStep
	}
}

// isOnlyDescriptor asks for a write lease, which the kernel grants only for a file that is open nowhere else.
func isOnlyDescriptor(fd int) bool {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK)
	if err == nil {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK)
	}
	return err == nil
}

// openNamed is openFile for a file that may be removed meanwhile. It does not return one that freeInSteps shortens.
func openNamed(name string, flag int) (*os.File, error) {
	f, err := openFile(name, flag, 0)
	var st unix.Stat_t
	switch {
	case errors.Is(err, unix.EWOULDBLOCK): // the lease
	case err == nil && unix.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 0:
		_ = f.Close() // it was not used
	default:
		return f, err
	}
	return openFile(name, flag, 0)
}
