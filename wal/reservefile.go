package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"weida/fsync"
	"weida/wal/internal/format"
)

const (
	// reserveName is a name that every release removes at a start. An older one would quarantine an unknown file.
	reserveName = format.LockName + format.TmpSuffix
	// reserveShare limits the reserve file to 1/reserveShare of the file system.
	reserveShare = 40
)

// reserveFile keeps disk space from other programs. A log has to write a snapshot and a manifest before it can remove a
// segment, so it cannot free anything on a disk without a free block. The file has no content and is never flushed.
type reserveFile struct {
	mu   sync.Mutex
	size int64 // 0 while there is no file
}

// HoldReserve creates the reserve file, if Options.ReserveFile is set and as much space again stays free. The file has
// the size of a segment, or less on a small file system. It must not be called during or after Close.
func (s *Store) HoldReserve() error {
	r := &s.reserveFile
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.o.ReserveFile || r.size > 0 {
		return nil
	}
	space, err := s.Space()
	size := min(s.o.SegmentBytes, space.Total/reserveShare)
	if err != nil || size == 0 || space.Free < 2*size {
		return err
	}
	if err := allocateFile(s.fs, s.reservePath(), size); err != nil {
		return fmt.Errorf("wal: create the reserve file: %w", errors.Join(err, format.RemoveIfExists(s.fs, s.reservePath())))
	}
	r.size = size
	return nil
}

// ReleaseReserve removes the reserve file, if less space is free than it holds.
func (s *Store) ReleaseReserve() {
	r := &s.reserveFile
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.size == 0 {
		return
	}
	if space, err := s.Space(); err == nil && space.Free < r.size && s.removeReserve() {
		r.size = 0
		s.o.Event(Event{Kind: EventDiskFull, Path: s.reservePath(), Detail: "the reserve file was removed to make room"})
	}
}

// removeReserve reports whether the reserve file is gone. One that stays only wastes space.
func (s *Store) removeReserve() bool {
	if !s.o.ReserveFile {
		return true
	}
	err := format.RemoveIfExists(s.fs, s.reservePath())
	if err != nil {
		s.o.Event(Event{Kind: EventNotRemoved, Path: s.reservePath(), Err: err})
	}
	return err == nil
}

func (s *Store) reservePath() string { return filepath.Join(s.dir, reserveName) }

func allocateFile(fs fsync.FS, path string, size int64) error {
	f, err := fs.Create(path)
	if err != nil {
		return err
	}
	return format.JoinClose(f.Allocate(0, size), f)
}
