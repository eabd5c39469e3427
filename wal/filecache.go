package wal

import (
	"container/list"
	"slices"
	"sync"
)

// fileCache bounds the files that the logs of one store keep open. When it is full, a log that needs a file closes one
// that nobody reads and no flush waits for, the oldest first. If there is none, an append has to wait and a read goes
// ahead, because a reader holds its file only briefly.
//
// A log's mutex is taken before the cache's. The cache therefore only tries the mutex of another log.
type fileCache struct {
	limit int // 0 for none

	mu    sync.Mutex
	files list.List // of *handle; guarded by mu
}

// evictScan bounds the files that one call of makeRoom passes over.
const evictScan = 32

// add counts an open file of l. Log.mu is held.
func (c *fileCache) add(l *Log, h *handle) *handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.log, h.slot = l, c.files.PushBack(h)
	return h
}

// remove stops counting a file. The mutex of its log is held.
func (c *fileCache) remove(h *handle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files.Remove(h.slot)
}

// full reports whether another file would exceed the limit.
func (c *fileCache) full() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fullLocked()
}

func (c *fileCache) fullLocked() bool { return c.limit > 0 && c.files.Len() >= c.limit }

// makeRoom closes idle files until one more fits, and reports whether it does. If it does not, one file in use is
// marked to be given up, so that logs which append without pause cannot keep all files. The mutex of caller is held.
func (c *fileCache) makeRoom(caller *Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for kept := 0; c.fullLocked(); {
		last := kept == evictScan
		if c.evictOldest(caller, last) {
			continue
		}
		if last {
			return false
		}
		kept++
	}
	return true
}

// shed closes some idle files whatever the limit, after the system had no descriptor left. It reports whether it closed
// any. The mutex of caller is held.
func (c *fileCache) shed(caller *Log) (closed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range min(c.files.Len(), evictScan) {
		closed = c.evictOldest(caller, false) || closed
	}
	return closed
}

// evictOldest closes the oldest file if it is idle. Otherwise that file becomes the newest, and is marked if mark is
// set.
func (c *fileCache) evictOldest(caller *Log, mark bool) bool {
	slot := c.files.Front()
	c.files.MoveToBack(slot)
	h := slot.Value.(*handle)
	l := h.log
	if l != caller {
		if !l.mu.TryLock() {
			return false
		}
		defer l.mu.Unlock()
	}
	if h.users > 0 || l.busy(h.f) {
		h.wanted = h.wanted || mark
		return false
	}
	if h.seg != nil && h.seg.h == h {
		h.seg.h = nil
	} else {
		l.retired = slices.DeleteFunc(l.retired, func(r *handle) bool { return r == h })
	}
	c.files.Remove(slot)
	l.closeFile(h.f)
	return true
}

// semaphore bounds how many goroutines do something at a time; nil bounds nothing.
type semaphore chan struct{}

// enter waits for a place and returns the function that gives it back.
func (s semaphore) enter() (leave func()) {
	if s == nil {
		return func() {}
	}
	s <- struct{}{}
	return func() { <-s }
}
