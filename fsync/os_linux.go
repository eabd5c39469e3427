package fsync

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sort"
	"time"

	"golang.org/x/sys/unix"
)

// OS returns the file system of the operating system. All callers share one.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) Create(name string) (File, error) {
	now := time.Now()
	f, err := openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, osError("create", name, err)
	}
	o := &osFile{f: f, name: name}
	o.renewed.record(now)
	return o, nil
}

func (osFS) Open(name string, access Access) (File, error) {
	flag := os.O_RDONLY
	if access == ReadWrite {
		flag = os.O_RDWR
	}
	// O_NONBLOCK keeps the open from blocking if the name is a pipe.
	f, err := openNamed(name, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.EISDIR) {
		return nil, NewError("open", name, ErrNotRegular)
	}
	if err != nil {
		return nil, osError("open", name, err)
	}
	if err := regular(f); err != nil {
		return nil, errors.Join(osError("open", name, err), f.Close())
	}
	return &osFile{f: f, name: name}, nil
}

// regular refuses everything that is not a plain file.
func regular(f *os.File) error {
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = ErrNotRegular
	}
	return err
}

func (osFS) OpenDir(name string) (Dir, error) {
	f, err := openFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, osError("opendir", name, err)
	}
	return &osDir{f: f, name: name}, nil
}

func (osFS) Mkdir(name string) error {
	return osError("mkdir", name, os.Mkdir(name, 0o700))
}

func (osFS) Rename(oldName, newName string) error {
	return osError("rename", oldName, os.Rename(oldName, newName))
}

func (osFS) List(name string) ([]Entry, error) {
	des, err := withSpare(func() ([]os.DirEntry, error) { return os.ReadDir(name) })
	if err != nil {
		return nil, osError("list", name, err)
	}
	list := make([]Entry, 0, len(des))
	for _, de := range des {
		if de.IsDir() { // reading the inodes of 100,000 logs would delay a start
			list = append(list, Entry{Name: de.Name(), Kind: Directory})
			continue
		}
		info, err := de.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed since the directory was read
		}
		if err != nil {
			return nil, osError("list", name, err)
		}
		list = append(list, entryOf(info))
	}
	sort.Slice(list, func(i, j int) bool { return list[i].Name < list[j].Name })
	return list, nil
}

func entryOf(info fs.FileInfo) Entry {
	e := Entry{Name: info.Name(), Kind: Other}
	switch {
	case info.Mode().IsRegular():
		e.Kind, e.Size = Regular, info.Size()
	case info.IsDir():
		e.Kind = Directory
	}
	if st, ok := info.Sys().(*unixStat); ok {
		e.Allocated = st.Blocks * 512
	}
	return e
}

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := openFile(name, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, osError("lock", name, err)
	}
	d := &osDir{f: f, name: name}
	if err = osError("lock", name, regular(f)); err == nil {
		err = d.call("lock", func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = NewError("lock", name, ErrLocked)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return osLock{d}, nil
}

// osLock is a file that this process has locked.
type osLock struct{ *osDir }

// Close unlocks the file first. Closing alone would not end the lock while a child process that is being started has a
// copy of the descriptor.
func (l osLock) Close() error {
	_ = l.call("unlock", unlock) // it fails only if the file is closed, which Close reports
	return l.osDir.Close()
}

func unlock(fd int) error { return unix.Flock(fd, unix.LOCK_UN) }

func (osFS) Space(name string) (Space, error) {
	var st unix.Statfs_t
	for {
		err := unix.Statfs(name, &st)
		if err == nil {
			break
		}
		if !errors.Is(err, unix.EINTR) {
			return Space{}, NewError("statfs", name, err)
		}
	}
	return Space{Free: int64(st.Bavail) * st.Bsize, Total: int64(st.Blocks) * st.Bsize}, nil
}

// control runs one system call on the descriptor of f and retries it on EINTR. The descriptor stays valid during the
// call even if f is closed.
func control(f *os.File, op, name string, call func(fd int) error) error {
	rc, err := f.SyscallConn()
	if err != nil {
		return osError(op, name, err)
	}
	var callErr error
	err = rc.Control(func(fd uintptr) {
		for {
			callErr = call(int(fd))
			if !errors.Is(callErr, unix.EINTR) {
				return
			}
		}
	})
	if err != nil {
		return NewError(op, name, fmt.Errorf("%w: %w", fs.ErrClosed, err)) // its only failure
	}
	return osError(op, name, callErr)
}

// Held reports whether the lock of FS.Lock is held on name. It does not create the file, and a missing file is not
// held. Held takes a shared lock for an instant, so a concurrent Lock may fail; a concurrent Held does not.
func Held(name string) (held bool, err error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, osError("lock", name, err)
	}
	defer func() { err = errors.Join(err, osError("close", name, f.Close())) }()
	err = control(f, "lock", name, func(fd int) error { return unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	return false, control(f, "unlock", name, unlock) // see osLock.Close
}

// Mode returns the mode of a file or directory, without following a symbolic link. Callers use it to check the
// permissions of files that hold secrets.
func Mode(name string) (fs.FileMode, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return 0, NewError("stat", name, err)
	}
	return info.Mode(), nil
}
