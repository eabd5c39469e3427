package wal

import (
	"container/list"
	"path/filepath"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
)

// seg is one segment. Its fields are written by the owner, with Log.mu held where readers look.
type seg struct {
	index
	file   segment.File
	state  segState
	base   segment.Index
	end    int64 // of the log in it: where the next batch or the footer goes
	size   int64 // of the file, preallocation included
	limit  int64 // a recorded cut; 0 if none
	chain  segment.Chain
	last   Mark // of the whole log at its end
	footer segment.Footer
	kept   refSet            // bodies retained and not released
	live   int64             // count of kept
	pinned bool              // what is live in it could not be counted
	unread []segment.BodyRef // live bodies in it that could not be read to be copied
	copied segment.Position  // end of the last batch with copies of what is in it
	flawed bool              // full, and what is needed in it can't be read: it is sealed when that is mended
	h      *handle
	// trimming is set when a trim job takes the segment. The job removes the file before the owner forgets the segment.
	trimming atomic.Bool
}

// handle is an open file of a segment, shared by readers. Guarded by Log.mu.
type handle struct {
	f      fsync.File
	users  int
	places atomic.Pointer[places] // needs no lock; nil until the file is read out of order

	log    *Log
	seg    *seg          // nil for a body file
	slot   *list.Element // in the store's file cache
	wanted bool          // another log waits for the descriptor: no more appends go through it
}

// sealedOpenMax bounds the descriptors one log keeps open for sealed segments nobody reads just now.
const sealedOpenMax = 2

func (l *Log) segPath(n segment.Number) string { return filepath.Join(l.dir, segmentName(n)) }

// acquire returns the open file of a segment, opening it if needed; release gives it back. Any
// goroutine may read through it; only the owner writes.
func (l *Log) acquire(s *seg) (*handle, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errClosed
	}
	return l.acquireLocked(s)
}

// acquireToAppend is acquire within the limit of the file cache: fsync.ErrShortage if no file can be closed for it.
// Owner only.
func (l *Log) acquireToAppend(s *seg) (*handle, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errClosed
	}
	if l.closing {
		return l.acquireLocked(s)
	}
	if h := s.h; h != nil && h.wanted {
		l.retireLocked(h)
		s.h = nil
		l.RequestFlush()
	}
	if s.h == nil && !l.files.makeRoom(l) {
		return nil, fsync.ErrShortage
	}
	return l.acquireLocked(s)
}

func (l *Log) acquireLocked(s *seg) (*handle, error) {
	if s.h == nil {
		access := fsync.ReadWrite
		if s.state == segSealed {
			access = fsync.ReadOnly
			l.closeSealedLocked(sealedOpenMax - 1)
		}
		l.files.makeRoom(l) // a reader goes ahead also without room
		f, err := l.fs.Open(l.segPath(s.file.Segment), access)
		if fsync.IsShortage(err) && l.files.shed(l) {
			f, err = l.fs.Open(l.segPath(s.file.Segment), access)
		}
		if isAbsent(err) && (s.state != segSealed || s.live > 0) { // no trim took it
			err = &segment.CorruptError{
				Path: l.segPath(s.file.Segment), Group: l.group, At: segment.Position{Segment: s.file.Segment},
				Cause: "the file is missing, but the manifest names it",
			}
		}
		if err != nil {
			return nil, err
		}
		s.h = l.files.add(l, &handle{f: f, seg: s})
	}
	s.h.users++
	return s.h, nil
}

func (l *Log) release(h *handle) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h.users--
	if h.users < 0 {
		panic("bug: wal: a segment's file was given back twice")
	}
	if l.closed && h.users == 0 {
		l.closeHandle(h)
	}
}

// closeSealedLocked closes files of sealed segments that nobody uses until at most keep are open. An
// error at closing a file that was only read means nothing for the data and is reported as an event.
func (l *Log) closeSealedLocked(keep int) {
	open := 0
	for i := len(l.segs) - 1; i >= 0; i-- {
		s := l.segs[i]
		if s.state != segSealed || s.h == nil {
			continue
		}
		if open < keep || s.h.users > 0 {
			open++
			continue
		}
		l.closeHandle(s.h)
		s.h = nil
	}
}

// retireLocked makes a file go as soon as nobody reads it and no flush waits for it.
func (l *Log) retireLocked(h *handle) {
	if h != nil {
		l.retired = append(l.retired, h)
	}
}

// closeRetired closes what may go. Owner only.
func (l *Log) closeRetired() {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept := l.retired[:0]
	for _, h := range l.retired {
		if h.users > 0 || l.busy(h.f) {
			kept = append(kept, h)
			continue
		}
		l.closeHandle(h)
	}
	clear(l.retired[len(kept):])
	l.retired = kept
	if l.dirFile != nil && l.files.full() && !l.busy(l.dirFile) { // the cache does not count it
		l.closeFile(l.dirFile)
		l.dirFile = nil
	}
}

// closeUnused closes all retired files at the end; one that a reader still holds is closed when it is
// given back.
func (l *Log) closeUnused() {
	for _, h := range l.retired {
		if h.users == 0 {
			l.closeHandle(h)
		}
	}
	l.retired = nil
}

// busy reports whether a flush of s is due or running: then it must stay open.
func (l *Log) busy(s fsync.Syncer) bool {
	t := l.sharedTarget.Load()
	return t != nil && t.Err() == nil && t.Busy(s)
}

// closeHandle closes a file that the cache counts. Log.mu is held.
func (l *Log) closeHandle(h *handle) {
	l.files.remove(h)
	l.closeFile(h.f)
}

func (l *Log) closeFile(f interface{ Close() error }) {
	if err := f.Close(); err != nil {
		l.emit(Event{Kind: EventCloseFailed, Path: l.dir, Err: err})
	}
}
