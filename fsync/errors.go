package fsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// Conditions that callers test with errors.Is. An *Error wraps them together with the system's own
// error.
var (
	// ErrDiskFull means the file system or a quota has no free space (ENOSPC, EDQUOT). An append that fails with it
	// stored nothing, and may succeed once space is freed.
	ErrDiskFull = errors.New("disk full")
	// ErrReadOnlyFS means the file system refuses writes (EROFS), usually after the kernel met an
	// error of its own.
	ErrReadOnlyFS = errors.New("file system is read-only")
	// ErrLocked means that this or another process holds the lock.
	ErrLocked = errors.New("already locked")
	// ErrPoisoned means an earlier flush of this target failed. It is permanent: unflushed bytes may be lost although
	// reads still return them, and no later flush restores them.
	ErrPoisoned = errors.New("poisoned by a failed flush")
	// ErrClosed means the target or flusher was closed.
	ErrClosed = errors.New("closed")
	// ErrNotRegular means a name that should be a file is a link, a directory, a device or a socket.
	ErrNotRegular = errors.New("not a regular file")
	// ErrTooLarge means a file is longer than its reader's bound; nothing of it was read.
	ErrTooLarge = errors.New("file is larger than allowed")
	// ErrStalled means a flush did not return within Options.StallAfter.
	ErrStalled = errors.New("disk does not answer")
	// ErrUnclaimed means the file system reported lost writes but no open file did.
	ErrUnclaimed = errors.New("lost writes of an unknown file")
)

// Error is a failed file system call.
type Error struct {
	Op   string // the call: "create", "write", "fdatasync", …
	Path string
	Err  error // the system's error; wraps one of the conditions above where one applies
}

func (e *Error) Error() string { return fmt.Sprintf("%s %s: %v", e.Op, e.Path, e.Err) }

// Unwrap returns the system's error.
func (e *Error) Unwrap() error { return e.Err }

// DeviceFailed reports whether err is EIO, with which a device or a file system reports its own failure.
func DeviceFailed(err error) bool { return errors.Is(err, syscall.EIO) }

// NewError wraps a system error and its matching condition in an *Error. It is for implementations of FS. If err
// already is or wraps an *Error, that one is returned. err must not be nil.
func NewError(op, path string, err error) *Error {
	if err == nil {
		panic("bug: fsync: NewError without an error")
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	cond := condition(err)
	if cond != nil && !errors.Is(err, cond) {
		err = fmt.Errorf("%w (%w)", cond, err)
	}
	return &Error{Op: op, Path: path, Err: err}
}

// condition returns the sentinel that matches a system error, or nil.
func condition(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ErrDiskFull
	case errors.Is(err, syscall.EROFS):
		return ErrReadOnlyFS
	}
	return nil
}

// osError turns an error of package os into an *Error, nil into nil.
func osError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	} else if le, ok := errors.AsType[*os.LinkError](err); ok {
		err = le.Err
	}
	return NewError(op, name, err)
}

// ErrShortage means that a budget of descriptors is used up. The same call may succeed later.
var ErrShortage = errors.New("too many files are in use")

// IsShortage reports whether a call failed only because the process or the system lacked descriptors or memory. Such an
// error says nothing about the disk, and the call can be repeated. A failed flush is never a shortage, whatever its
// cause.
func IsShortage(err error) bool {
	if err == nil || errors.Is(err, ErrPoisoned) || DeviceFailed(err) {
		return false
	}
	for _, cause := range []error{
		ErrShortage, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EAGAIN,
	} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}
