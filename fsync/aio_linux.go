package fsync

import (
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aioWrite is the kernel's struct iocb for a write.
type aioWrite struct {
	id     uint64
	_      [2]uint32
	opcode uint16
	_      int16
	fd     uint32
	buf    uint64
	n      uint64
	off    int64
	_      [2]uint64
}

// aioOpcodeWrite is IOCB_CMD_PWRITE.
const aioOpcodeWrite = 1

// aioResult is the kernel's struct io_event.
type aioResult struct {
	id uint64
	_  uint64
	n  int64 // bytes written, or a negated errno
	_  int64
}

// aioContext runs up to batchWritesMax asynchronous writes. It needs no descriptor. One goroutine uses it at a time.
type aioContext struct {
	id      uintptr
	writes  [batchWritesMax]aioWrite
	queued  []*aioWrite
	results [batchWritesMax]aioResult
}

// queue adds a write for submit. The caller keeps fd open until submit returns, and p alive until the write's result.
func (c *aioContext) queue(id, fd int, p []byte, off int64) {
	w := &c.writes[len(c.queued)]
	*w = aioWrite{
		id: uint64(id), opcode: aioOpcodeWrite, fd: uint32(fd),
		buf: uint64(uintptr(unsafe.Pointer(&p[0]))), n: uint64(len(p)), off: off,
	}
	c.queued = append(c.queued, w)
}

// submit starts the queued writes in order, and returns how many the kernel has accepted.
func (c *aioContext) submit() int {
	list := c.queued
	if c.queued = list[:0]; len(list) == 0 {
		return 0
	}
	n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, c.id, uintptr(len(list)), uintptr(unsafe.Pointer(&list[0])))
	if errno != 0 {
		return 0
	}
	return int(n)
}

// wait returns the results of n writes, or of those that end within timeout. They are valid until the next call.
func (c *aioContext) wait(n int, timeout time.Duration) ([]aioResult, error) {
	limit := unix.NsecToTimespec(int64(timeout))
	got, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, c.id, uintptr(n), uintptr(n),
		uintptr(unsafe.Pointer(&c.results)), uintptr(unsafe.Pointer(&limit)), 0)
	switch errno {
	case 0:
		return c.results[:got], nil
	case unix.EINTR:
		return nil, nil
	default:
		return nil, errno
	}
}

func (c *aioContext) destroy() error {
	if _, _, errno := unix.Syscall(unix.SYS_IO_DESTROY, c.id, 0, 0); errno != 0 {
		return NewError("io_destroy", "", errno)
	}
	return nil
}

func (r aioResult) written() (int, error) {
	if r.n < 0 {
		return 0, syscall.Errno(-r.n)
	}
	return int(r.n), nil
}

// aioPool keeps contexts for reuse, because the kernel takes milliseconds to destroy one.
type aioPool struct {
	mu     sync.Mutex
	idle   []*aioContext
	closed bool // get returns nil
}

// get returns a context, or nil if the pool is closed or the kernel has ever refused one.
func (p *aioPool) get() *aioContext {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	if last := len(p.idle) - 1; last >= 0 {
		c := p.idle[last]
		p.idle = p.idle[:last]
		return c
	}
	c := new(aioContext)
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, batchWritesMax, uintptr(unsafe.Pointer(&c.id)), 0); errno != 0 {
		p.closed = true
		return nil
	}
	return c
}

// put takes back a context that runs no write.
func (p *aioPool) put(c *aioContext) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
}

// close destroys the idle contexts. One that still runs a write ends with the process.
func (p *aioPool) close() (err error) {
	p.mu.Lock()
	idle := p.idle
	p.idle, p.closed = nil, true
	p.mu.Unlock()
	for _, c := range idle {
		if failed := c.destroy(); failed != nil {
			err = failed
		}
	}
	return err
}
