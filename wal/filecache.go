package wal

import (
	"container/list"
	"slices"
	"sync"
)

// fileCache bounds the files that the logs of one store keep open. When it is full, a log that needs a file closes the
// oldest one that no reader or flush uses. If there is none, an append has to wait. A read proceeds, because a reader
// holds its file only briefly.
type fileCache struct {
	limit int // 0 for none

	mu    sync.Mutex
	files list.List // of *handle; guarded by mu
}

// evictScan bounds the files that one call of makeSpace skips.
const evictScan = 32

// add counts an open file of ss. ss.mu is held.
func (c *fileCache) add(ss *segmentSet, h *handle) *handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.set, h.slot = ss, c.files.PushBack(h)
	return h
}

// remove stops counting a file. h.set.mu is held.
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

// halfFull reports whether more than half of the limit is in use.
func (c *fileCache) halfFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.limit > 0 && c.files.Len() > c.limit/2
}

// makeSpace closes idle files until one more fits, and reports whether it does. If it does not, one file in use is
// marked to be given up, so that logs which append without pause cannot keep all files. The mutex of caller is held.
func (c *fileCache) makeSpace(caller *segmentSet) bool {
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
func (c *fileCache) shed(caller *segmentSet) (closed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range min(c.files.Len(), evictScan) {
		closed = c.evictOldest(caller, false) || closed
	}
	return closed
}

// evictOldest closes the oldest file if it is idle. Otherwise that file becomes the newest, and is marked if mark is
// set.
func (c *fileCache) evictOldest(caller *segmentSet, mark bool) bool {
	slot := c.files.Front()
	c.files.MoveToBack(slot)
	h := slot.Value.(*handle)
	ss := h.set
	if ss != caller {
		if !ss.mu.TryLock() {
			return false
		}
		defer ss.mu.Unlock()
	}
	if h.users > 0 || ss.flush.busy(h.f) {
		h.wanted = h.wanted || mark
		return false
	}
	if h.seg != nil && h.seg.h == h {
		h.seg.h = nil
	} else {
		ss.retired = slices.DeleteFunc(ss.retired, func(r *handle) bool { return r == h })
	}
	c.files.Remove(slot)
	ss.closeFile(h.f)
	return true
}

// semaphore bounds how many goroutines do something at a time. A nil semaphore has no bound.
type semaphore chan struct{}

// enter waits for a slot and returns the function that frees it.
func (s semaphore) enter() (leave func()) {
	if s == nil {
		return func() {}
	}
	s <- struct{}{}
	return func() { <-s }
}
