package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// logEnv is what all parts of one log share: its directory, its settings and its failure state.
type logEnv struct {
	fs         fsync.FS
	fl         *fsync.Flusher
	redo       *fsync.Redo // nil if the log is flushed only in place
	group      segment.GroupID
	dir        string
	boot       segment.Boot
	onClose    func() // nil unless the store lists the log
	clean      bool   // the log was last closed cleanly, so nothing in it may be torn
	temporary  bool   // see Origin.Temporary
	rand       io.Reader
	event      func(Event)
	segBytes   int64
	firstBytes int64
	watermarks *watermarkFile

	poisoned atomic.Pointer[error]
	shortage error // the last one since TakeShortage; owner only
	stalled  bool  // a job failed, and none is offered until the next append or trim; owner only
}

func (e *logEnv) path(name string) string { return filepath.Join(e.dir, name) }

func (e *logEnv) segPath(n segment.Number) string { return e.path(format.SegmentName(n)) }

// quarantinePath returns an unused path in quarantine/ for a file of this log.
func (e *logEnv) quarantinePath(name string) (string, error) {
	return quarantinePath(e.fs, filepath.Dir(filepath.Dir(e.dir)), groupName(e.group), name)
}

func (e *logEnv) emit(ev Event) {
	ev.Group = e.group
	e.event(ev)
}

// errorf returns an error that names the group.
func (e *logEnv) errorf(text string, args ...any) error {
	return fmt.Errorf("wal: group %d: %w", uint64(e.group), fmt.Errorf(text, args...))
}

// failure returns why the log is poisoned, or nil.
func (e *logEnv) failure() error {
	if p := e.poisoned.Load(); p != nil {
		return *p
	}
	return nil
}

// poison makes the log refuse all further appends. The first cause is kept. Any goroutine.
func (e *logEnv) poison(cause error) {
	err := e.errorf("%w", cause)
	if !errors.Is(err, fsync.ErrPoisoned) && !errors.Is(err, fsync.ErrClosed) {
		err = e.errorf("%w: %w; data that was not confirmed as flushed may be lost, although reads may still return it; "+
			"the log accepts no appends until it is opened again", fsync.ErrPoisoned, cause)
	}
	first := e.poisoned.CompareAndSwap(nil, &err)
	if errors.Is(cause, fsync.ErrClosed) {
		return
	}
	if !off.watermarkRevoke {
		e.watermarks.revoke(e.group)
	}
	if first {
		e.markLostTail()
	}
}

// markLostTail tells the next recovery that the disk may lack writes of this boot. Once the page cache has dropped
// them, that recovery would otherwise see a hole that no kill explains, and report damage. The mark needs no flush,
// because it matters only in this boot. markLostTail reports whether it has created the mark.
func (e *logEnv) markLostTail() bool {
	f, err := e.fs.Create(e.path(format.LostTailName))
	if err == nil {
		_ = f.Close() // it is empty
	}
	return err == nil
}

// fault wraps the error of a job or of a write in recovery, and poisons the log unless the error is harmless. The
// result then wraps fsync.ErrPoisoned. It returns nil for nil. Any goroutine.
func (e *logEnv) fault(doing string, err error) error {
	if err == nil {
		return nil
	}
	err = e.errorf("%s: %w", doing, err)
	if format.Harmless(err) {
		return err
	}
	e.poison(err)
	if errors.Is(err, fsync.ErrPoisoned) || errors.Is(err, fsync.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w; the log is %w", err, fsync.ErrPoisoned)
}

// diskFull reports and returns the error of an append that found no free space. The log stays usable.
func (e *logEnv) diskFull(err error) error {
	if !errors.Is(err, fsync.ErrDiskFull) {
		err = fmt.Errorf("%w: %w", fsync.ErrDiskFull, err)
	}
	err = e.errorf("not stored: %w; what was stored before is not touched; free some space and retry", err)
	e.emit(Event{Kind: EventDiskFull, Path: e.dir, Err: err})
	return err
}

// notWritten returns the error of an append that failed without any effect. A shortage is also ErrNotReady.
func (e *logEnv) notWritten(err error) error {
	if fsync.IsShortage(err) {
		e.shortage = err
		return fmt.Errorf("%w: group %d: append: %w; nothing was written", ErrNotReady, uint64(e.group), err)
	}
	return e.errorf("append: %w; nothing was written", err)
}

// readError adds the file name to an error from reading a segment.
func (e *logEnv) readError(s *seg, err error) error {
	if err == nil {
		return nil
	}
	if format.IsAbsent(err) && s.trimming.Load() {
		return e.errorf("%w: %w", ErrTrimmed, err)
	}
	return e.errorf("%w", format.WithPath(err, e.segPath(s.file.Segment)))
}

// unlink removes files that the manifest no longer names. A file that stays only wastes space, and the next recovery
// tries again.
func (e *logEnv) unlink(names []string) {
	for _, name := range names {
		path := e.path(name)
		if err := format.RemoveIfExists(e.fs, path); err != nil {
			e.emit(Event{Kind: EventNotRemoved, Path: path, Err: err})
		}
	}
}

// closeFile closes a file without unflushed data, so an error is only reported as an event.
func (e *logEnv) closeFile(f io.Closer) {
	if err := f.Close(); err != nil {
		e.emit(Event{Kind: EventCloseFailed, Path: e.dir, Err: err})
	}
}
