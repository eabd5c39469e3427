//go:build !linux

package fsync

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
)

// Outside Linux, OS serves clients: it reads and writes keys, context files and backups. It cannot hold a store.

// errNeedsLinux is the error of every call that only a store makes.
var errNeedsLinux = fmt.Errorf("a node's store needs Linux, and this is %s: %w", runtime.GOOS, errors.ErrUnsupported)

// OS returns the file system of the operating system. All callers share one.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) Create(name string) (File, error) {
	f, err := createPrivate(name)
	if err != nil {
		return nil, osError("create", name, err)
	}
	return osFile{f}, nil
}

func (osFS) Open(name string, access Access) (File, error) {
	flag := os.O_RDONLY
	if access == ReadWrite {
		flag = os.O_RDWR
	}
	info, err := os.Lstat(name)
	if err == nil && !info.Mode().IsRegular() {
		err = ErrNotRegular
	}
	if err != nil {
		return nil, osError("open", name, err)
	}
	f, err := os.OpenFile(name, flag, 0)
	if err != nil {
		return nil, osError("open", name, err)
	}
	return osFile{f}, nil
}

func (osFS) OpenDir(name string) (Dir, error) {
	info, err := os.Stat(name)
	if err == nil && !info.IsDir() {
		err = errors.New("not a directory")
	}
	if err != nil {
		return nil, osError("opendir", name, err)
	}
	return osDir(name), nil
}

func (osFS) Mkdir(name string) error { return osError("mkdir", name, os.Mkdir(name, 0o700)) }

func (osFS) Rename(oldName, newName string) error {
	return osError("rename", oldName, os.Rename(oldName, newName))
}

func (osFS) Remove(name string) error { return osError("remove", name, os.Remove(name)) }

func (osFS) List(name string) ([]Entry, error) { return nil, NewError("list", name, errNeedsLinux) }

func (osFS) Lock(name string) (io.Closer, error) { return nil, NewError("lock", name, errNeedsLinux) }

func (osFS) Space(name string) (Space, error) {
	return Space{}, NewError("statfs", name, errNeedsLinux)
}

// osFile is an open regular file.
type osFile struct{ f *os.File }

func (o osFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.f.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		return n, err // io.EOF stays bare, as io.ReaderAt asks
	}
	return n, osError("read", o.f.Name(), err)
}

func (o osFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := o.f.WriteAt(p, off)
	return n, osError("write", o.f.Name(), err)
}

func (o osFile) Close() error { return osError("close", o.f.Name(), o.f.Close()) }

func (o osFile) Sync() error { return osError("fsync", o.f.Name(), o.f.Sync()) }

func (o osFile) Size() (int64, error) {
	info, err := o.f.Stat()
	if err != nil {
		return 0, osError("stat", o.f.Name(), err)
	}
	return info.Size(), nil
}

func (o osFile) Allocate(int64, int64) error { return NewError("fallocate", o.f.Name(), errNeedsLinux) }

func (osFile) StartWrite(int64, int64) error { return nil }

func (osFile) DropCache(int64, int64) error { return nil }

// osDir is the path of a directory.
type osDir string

func (osDir) Close() error { return nil }

func (o osDir) Sync() error {
	if runtime.GOOS == "windows" {
		return nil // package os cannot flush a directory there
	}
	f, err := os.Open(string(o))
	if err != nil {
		return osError("opendir", string(o), err)
	}
	return errors.Join(osError("fsync", string(o), f.Sync()), osError("close", string(o), f.Close()))
}

func (o osDir) SyncFS() error { return NewError("syncfs", string(o), errNeedsLinux) }

// Mode returns the mode of a file or directory, without following a symbolic link. Windows has no permission bits for
// group and others, so they are reported as unset there.
func Mode(name string) (fs.FileMode, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return 0, osError("stat", name, err)
	}
	if runtime.GOOS == "windows" {
		return info.Mode() &^ 0o077, nil
	}
	return info.Mode(), nil
}

// CheckKernel returns an error, because a store needs Linux.
func CheckKernel() error { return fmt.Errorf("fsync: %w", errNeedsLinux) }

// Held needs Linux.
func Held(name string) (bool, error) { return false, NewError("lock", name, errNeedsLinux) }

// BootID needs Linux.
func BootID(dir string) ([16]byte, error) { return [16]byte{}, NewError("statx", dir, errNeedsLinux) }

// DetectMethod needs Linux.
func DetectMethod(dir string) (Method, error) {
	return Method{}, NewError("statfs", dir, errNeedsLinux)
}

// DescriptorLimit needs Linux.
func DescriptorLimit() (int, error) { return 0, CheckKernel() }

// KeepDescriptors needs Linux.
func KeepDescriptors(int) error { return CheckKernel() }

// SharedMemory needs Linux, and returns nil.
func SharedMemory(string) Memory { return nil }

// CheckSharedMemory needs Linux.
func CheckSharedMemory(dir string) error { return NewError("statfs", dir, errNeedsLinux) }
