package main

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// terminal reports whether f is a console that understands escape sequences, and turns them on.
func terminal(f *os.File) bool {
	var mode uint32
	h := windows.Handle(f.Fd())
	return windows.GetConsoleMode(h, &mode) == nil &&
		(f == os.Stdin || windows.SetConsoleMode(h, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil)
}

// nameFile gives a file a name that must not exist, and waits until the name is on the disk. renamed reports whether
// the old name is gone.
func nameFile(from, to string) (renamed bool, err error) {
	oldName, oldErr := windows.UTF16PtrFromString(from)
	newName, newErr := windows.UTF16PtrFromString(to)
	if err = errors.Join(oldErr, newErr); err == nil {
		err = windows.MoveFileEx(oldName, newName, windows.MOVEFILE_WRITE_THROUGH)
	}
	if err != nil {
		return false, &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return true, nil
}

// syncPath flushes a file, which Windows allows only with write access. It skips a directory; see nameFile.
func syncPath(path string) error {
	if info, err := os.Stat(path); err != nil || info.IsDir() {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(syncFile(f), f.Close())
}

// ownProcessGroup returns the attributes of a child process that the console's Ctrl-C does not reach.
func ownProcessGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
