package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// An interrupted call is retried. Any other error is returned.
func TestControlRepeatsInterruptedCalls(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "a"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	calls := 0
	err = control(f, "op", "a", func(int) error {
		if calls++; calls < 3 {
			return unix.EINTR
		}
		return nil
	})
	if err != nil || calls != 3 {
		t.Fatalf("%d calls, %v", calls, err)
	}
	err = control(f, "op", "a", func(int) error { return unix.EIO })
	if fe, ok := errors.AsType[*Error](err); !ok || !errors.Is(err, unix.EIO) || fe.Op != "op" {
		t.Fatal(err)
	}
}

func TestErrorConditions(t *testing.T) {
	for errno, want := range map[syscall.Errno]error{
		unix.ENOSPC: ErrDiskFull, unix.EDQUOT: ErrDiskFull, unix.EROFS: ErrReadOnlyFS,
	} {
		err := error(NewError("write", "/a", errno))
		if !errors.Is(err, want) || !errors.Is(err, errno) {
			t.Errorf("%v is not %v", err, want)
		}
	}
	inner := NewError("write", "/a", unix.EIO)
	if NewError("flush", "b", inner) != inner {
		t.Error("an error was wrapped twice")
	}
	if got, want := inner.Error(), "write /a: input/output error"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Held reports the state of a lock without creating its file or keeping the lock.
func TestHeld(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	if held, err := Held(name); held || err != nil {
		t.Fatalf("absent: %v, %v", held, err)
	}
	if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the look made the file: %v", err)
	}
	lock, err := OS().Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if held, err := Held(name); !held || err != nil {
		t.Errorf("held: %v, %v", held, err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if held, err := Held(name); held || err != nil {
		t.Errorf("given back: %v, %v", held, err)
	}
	lock, err = OS().Lock(name)
	if err != nil {
		t.Errorf("the look kept the lock: %v", err)
	} else if err := lock.Close(); err != nil {
		t.Error(err)
	}
}

// A child process has a copy of every descriptor between its fork and its exec.
func TestLockEndsAtCloseDespiteACopyOfItsDescriptor(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "LOCK")
	for range 2 {
		l, err := OS().Lock(name)
		if err != nil {
			t.Fatal(err)
		}
		copied, err := unix.FcntlInt(l.(osLock).f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(copied) })
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
