package fsync

import (
	"errors"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// directBlock is the unit of direct writes. It must be the block size of the file system, so that a direct write
	// rewrites the same flushed bytes as write-back from the page cache would.
	directBlock = 4096
	// directBytesMax is the largest append that is written directly. The zeros that precede it double its bytes.
	directBytesMax = 16 << 10
	// zeroAhead is how many bytes of zeros one write puts after the end of a log.
	zeroAhead = 256 << 10
	// A file is written directly after smallAppendsMin small appends in a row, so an idle log never is.
	smallAppendsMin = 4
	// Each read keeps appendsPerRead more appends in the page cache, where the reader finds them, up to appendsAfterReads.
	appendsPerRead    = 4
	appendsAfterReads = 64
)

// writeKind says how an append is written.
type writeKind uint8

const (
	// buffered is a write to the page cache.
	buffered writeKind = iota
	// preparing is a direct write that may block and change metadata: it follows a buffered call, or it also writes zeros
	// after the end of the log.
	preparing
	// overwriting is a direct write to blocks that a preparing write has written. No page of them is dirty.
	overwriting
)

// directFile is the part of an open file that decides on direct writes. The file has one descriptor, whose O_DIRECT
// flag is set for a direct write and cleared for every other read or write. mu is never held during I/O.
type directFile struct {
	mu          sync.Mutex
	unsupported bool
	flagSet     bool   // O_DIRECT
	users       int    // buffered calls that are running
	uses        uint64 // buffered calls so far
	small       int    // small appends in a row; lowered by reads
	end         int64  // of the last direct append
	tail        []byte // the bytes between the last block boundary and end; nil after a buffered call
	zeroed      int64  // the blocks from end to here have been written
	fd          int    // is set with flagSet
	pinned      bool   // a submission uses fd
	closed      bool   // Close was called; if the file was pinned then, unpin closes it
}

// pin keeps the descriptor of a prepared file valid until unpin. It fails if the file is closed.
func (o *osFile) pin() (fd int, open bool) {
	d := &o.direct
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pinned = !d.closed
	return d.fd, d.pinned
}

func (o *osFile) unpin() {
	d := &o.direct
	d.mu.Lock()
	closed := d.closed
	d.pinned = false
	d.mu.Unlock()
	if closed {
		_ = o.f.Close() // its owner has given the file up
	}
}

// markClosed reports whether the caller may close the descriptor now.
func (d *directFile) markClosed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	return !d.pinned
}

// enter begins a buffered call. If it succeeds, leave must follow.
func (d *directFile) enter(o *osFile, reads bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if reads {
		d.small = max(d.small-appendsPerRead, smallAppendsMin-appendsAfterReads)
	}
	d.uses++
	d.tail = nil
	err := d.setFlagLocked(o, false)
	if err == nil {
		d.users++
	}
	return err
}

func (d *directFile) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.users--
}

func (d *directFile) setFlagLocked(o *osFile, set bool) error {
	if d.flagSet == set {
		return nil
	}
	err := control(o.f, "fcntl", o.name, func(fd int) error {
		d.fd = fd
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err == nil {
			_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags^unix.O_DIRECT)
		}
		return err
	})
	if err == nil {
		d.flagSet = set
	}
	return err
}

// directWrite is an Append on its way past the page cache.
type directWrite struct {
	Append
	job    *WriteJob
	file   *osFile
	kind   writeKind
	uses   uint64 // directFile.uses when the write was planned
	zeroed int64  // directFile.zeroed after the write
	blocks []byte // what is written at start
}

func (w *directWrite) start() int64 { return w.At &^ (directBlock - 1) }

func (w *directWrite) end() int64 { return w.At + int64(len(w.Data)) }

func (w *directWrite) limit() int64 { return (w.end() + directBlock - 1) &^ (directBlock - 1) }

// fill makes blocks of the start of buf, which holds the bytes before the append already.
func (w *directWrite) fill(buf []byte, limit int64) {
	w.blocks = buf[:limit-w.start()]
	copy(w.blocks[w.At-w.start():], w.Data)
	clear(w.blocks[w.end()-w.start():])
}

// plan chooses the kind of the write. It builds the blocks of an overwriting one at the start of buf.
func (w *directWrite) plan(buf []byte) {
	d := &w.file.direct
	d.mu.Lock()
	defer d.mu.Unlock()
	if w.At < d.end {
		d.zeroed = 0
	}
	w.uses, w.zeroed = d.uses, d.zeroed
	switch {
	case d.unsupported || d.users > 0:
	case len(w.Data) > directBytesMax:
		d.small = min(d.small, 0)
	case d.small < smallAppendsMin:
		d.small++
	case d.tail == nil || w.At != d.end || w.limit() > d.zeroed:
		w.kind = preparing
	default:
		w.kind = overwriting
		copy(buf, d.tail)
		w.fill(buf, w.limit())
	}
}

// prepare builds the blocks of a preparing write in buf and sets O_DIRECT. It returns false if the append must be
// buffered.
func (w *directWrite) prepare(buf []byte) bool {
	o, d := w.file, &w.file.direct
	size, supported := directSize(o.f)
	if !supported {
		d.refuse()
		return false
	}
	limit := w.limit()
	if limit > w.zeroed {
		w.zeroed = min(limit+zeroAhead, size&^(directBlock-1))
		limit = w.zeroed
	}
	if limit < w.limit() || !w.readTail(buf[:w.At-w.start()]) {
		return false
	}
	w.fill(buf, limit)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.users > 0 {
		return false
	}
	w.uses, d.unsupported = d.uses, d.setFlagLocked(o, true) != nil
	return !d.unsupported
}

// readTail gets the bytes that precede the append in its first block.
func (w *directWrite) readTail(p []byte) bool {
	d := &w.file.direct
	d.mu.Lock()
	known := d.tail != nil && d.end == w.At
	copy(p, d.tail)
	d.mu.Unlock()
	if known {
		return true
	}
	if d.enter(w.file, false) != nil {
		return false
	}
	defer d.leave()
	_, err := w.file.f.ReadAt(p, w.start())
	return err == nil
}

// refuse ends the direct writes to the file.
func (d *directFile) refuse() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsupported, d.tail = true, nil
}

// completed records a successful write, and reports whether it is known to have been direct. It is not if a buffered
// call has cleared O_DIRECT since the write was planned.
func (w *directWrite) completed() (direct bool) {
	d := &w.file.direct
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.uses != w.uses {
		return false
	}
	d.end, d.zeroed = w.end(), w.zeroed
	if d.tail == nil {
		d.tail = make([]byte, 0, directBlock)
	}
	n := w.end() - w.start()
	d.tail = append(d.tail[:0], w.blocks[n&^(directBlock-1):n]...)
	return true
}

// write makes the call of a preparing write.
func (w *directWrite) write() (n int, err error) {
	err = control(w.file.f, "write", w.file.name, func(fd int) (err error) {
		n, err = unix.Pwrite(fd, w.blocks, w.start())
		return err
	})
	return n, err
}

// directSize returns the size of f, and whether f takes direct writes of whole blocks. O_DIRECT alone does not show
// that: ext4 accepts the flag and uses the page cache for some files, such as those with data=journal
// (ext4_dio_write_iter). statx reports the truth from Linux 6.1 on.
func directSize(f *os.File) (size int64, supported bool) {
	var file unix.Statx_t
	var system unix.Statfs_t
	err := control(f, "statx", f.Name(), func(fd int) error {
		if err := unix.Fstatfs(fd, &system); err != nil {
			return err
		}
		return unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_SIZE|unix.STATX_DIOALIGN, &file)
	})
	fits := func(align uint32) bool { return align != 0 && align <= directBlock }
	return int64(file.Size), err == nil && system.Bsize == directBlock && file.Mask&unix.STATX_DIOALIGN != 0 &&
		fits(file.Dio_offset_align) && fits(file.Dio_mem_align) && file.Attributes&unix.STATX_ATTR_DAX == 0
}

// isRefusal reports whether a direct write that ended with err can be repeated as a buffered one. That write then meets
// and handles a full disk or a shortage itself.
//
// The file then stays buffered while it is open.
func isRefusal(err error) bool {
	return IsShortage(err) || errors.Is(err, ErrDiskFull) || errors.Is(err, io.ErrShortWrite) ||
		errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR)
}
