package fsync

import (
	"cmp"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// unixStat is what os.FileInfo.Sys holds.
type unixStat = syscall.Stat_t

// osFile is an open regular file.
type osFile struct {
	f       *os.File
	name    string
	dev     deviceID
	direct  directFile
	volume  volumeRef
	renewed renewal
	synced  atomic.Bool // Sync has been called
}

func (o *osFile) ReadAt(p []byte, off int64) (int, error) {
	if err := o.direct.enter(o, true); err != nil {
		return 0, err
	}
	defer o.direct.leave()
	n, err := o.f.ReadAt(p, off)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err // io.EOF stays bare, as io.ReaderAt asks
	}
	return n, osError("read", o.name, err)
}

func (o *osFile) WriteAt(p []byte, off int64) (int, error) {
	if err := o.direct.enter(o, false); err != nil {
		return 0, err
	}
	defer o.direct.leave()
	n, err := o.f.WriteAt(p, off)
	return n, osError("write", o.name, err)
}

// Path is the name the file was opened by.
func (o *osFile) Path() string { return o.name }

func (o *osFile) Close() error {
	err := o.volume.close()
	if o.direct.markClosed() {
		err = cmp.Or(o.f.Close(), err)
	}
	return osError("close", o.name, err)
}

// Truncate is what Cut calls.
func (o *osFile) Truncate(size int64) error { return osError("truncate", o.name, o.f.Truncate(size)) }

func (o *osFile) Size() (int64, error) {
	info, err := o.f.Stat()
	if err != nil {
		return 0, osError("stat", o.name, err)
	}
	return info.Size(), nil
}

func (o *osFile) Allocate(off, n int64) error {
	err := control(o.f, "fallocate", o.name, func(fd int) error { return unix.Fallocate(fd, 0, off, n) })
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	size, err := o.Size()
	if err != nil || size >= off+n {
		return err
	}
	return osError("truncate", o.name, o.f.Truncate(off+n))
}

func (o *osFile) StartWrite(off, n int64) error {
	return control(o.f, "sync_file_range", o.name, func(fd int) error {
		return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
	})
}

func (o *osFile) DropCache(off, n int64) error {
	// The kernel skips partly covered pages, so round the range to whole pages.
	page := int64(os.Getpagesize())
	limit := off + n
	off -= off % page
	if n > 0 {
		n = (limit - off + page - 1) / page * page
	}
	return control(o.f, "fadvise", o.name, func(fd int) error {
		return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED)
	})
}

// osDir is an open directory. It also represents a held lock, which uses only Close.
type osDir struct {
	f      *os.File
	name   string
	dev    deviceID
	volume volumeRef
	shared sharedFlush
}

func (o *osDir) call(op string, call func(fd int) error) error {
	return control(o.f, op, o.name, call)
}

// Path is the name the directory was opened by.
func (o *osDir) Path() string { return o.name }

func (o *osDir) Close() error {
	err := o.volume.close()
	return osError("close", o.name, cmp.Or(o.f.Close(), err))
}
