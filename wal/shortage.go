package wal

import (
	"fmt"

	"weida/fsync"
)

// A shortage (fsync.IsShortage) is a call that failed for want of descriptors or memory. It leaves the disk in a known
// state, so it never poisons a log and is never reported as damage.

// TakeShortage returns the shortage that made an append or a job fail since the last call, or nil. The owner then
// repeats the append, or asks for the job again, after a pause. Owner only.
func (l *Log) TakeShortage() error {
	err := l.shortage
	l.shortage = nil
	return err
}

// notWritten is the error of an append that failed before anything of it counted. A shortage is also ErrNotReady.
func (l *Log) notWritten(err error) error {
	if fsync.IsShortage(err) {
		l.shortage = err
		return fmt.Errorf("%w: group %d: append: %w; nothing was written", ErrNotReady, uint64(l.group), err)
	}
	return fmt.Errorf("wal: group %d: append: %w; nothing was written", uint64(l.group), err)
}

// watchedFile remembers a read that failed with a shortage, for code that takes an unreadable copy for a damaged one.
type watchedFile struct {
	fsync.File
	shortage error
}

// ReadAt implements io.ReaderAt.
func (f *watchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if fsync.IsShortage(err) {
		f.shortage = err
	}
	return n, err
}
