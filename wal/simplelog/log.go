package simplelog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// Errors that callers test with errors.Is.
var (
	// ErrTrimmed means that Trim has removed the record.
	ErrTrimmed = errors.New("simplelog: the record is trimmed")
	// ErrAbsent means that no record has had the index yet.
	ErrAbsent = errors.New("simplelog: no such record")
	// ErrClosed means that the log or its store is closed.
	ErrClosed = errors.New("simplelog: closed")
)

// Log is a sequence of records on a disk. It is safe for concurrent use.
type Log struct {
	store     *Store
	number    uint64
	ownsStore bool
	close     func() error
	// term rises with each open. With a number from bodies, it gives each large record a name that is never used again.
	term   segment.Term
	bodies atomic.Uint64

	// Whoever holds mu is the owner of files, in the sense of package wal.
	mu       sync.Mutex
	changed  sync.Cond     // is signalled when a flush or a job has ended
	files    *wal.Log      // guarded by mu
	trimmed  segment.Index // guarded by mu; the last index that Trim has removed
	flushed  segment.Index // guarded by mu
	working  bool          // guarded by mu; a job of files is running, or Trim writes its snapshot
	failures int           // guarded by mu; the number of jobs that have failed
	jobErr   error         // guarded by mu; the error of the last of those
	err      error         // guarded by mu; why no flush will end any more
	closed   bool          // guarded by mu
}

func newLog(s *Store, number uint64, files *wal.Log) (*Log, error) {
	found := files.Recovered()
	l := &Log{
		store: s, number: number, files: files, term: found.HardState.Term + 1,
		trimmed: max(found.Snapshot.Index, found.First-1), flushed: files.Flushed().Index,
	}
	l.changed.L, l.close = &l.mu, sync.OnceValue(l.closeFiles)
	if err := files.SetHardState(wal.HardState{Term: l.term}); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	files.SetWaker((*waker)(l))
	files.DropUnnamed(l.term)
	files.Trim() // a crash may have interrupted the last one
	l.startJob()
	return l, nil
}

// Append adds a record, and returns its index once it is flushed. The log keeps no reference to the record.
func (l *Log) Append(record []byte) (index uint64, err error) {
	if index, err = l.AppendWritten(record); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.awaitFlush(segment.Index(index)); err != nil {
		return 0, err
	}
	return index, nil
}

// AppendWritten is Append, but returns once the record is written. The next Append, Flush, Trim or Close flushes it.
func (l *Log) AppendWritten(record []byte) (index uint64, err error) {
	batch, err := l.batchOf(record)
	if err != nil {
		return 0, err
	}
	if index, err = l.write(batch); err != nil && batch.Large != nil {
		err = errors.Join(err, batch.Large[0].Abort())
	}
	return index, err
}

// write gives the only entry of a batch its index, and appends the batch.
func (l *Log) write(batch *wal.Append) (index uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := &batch.Entries[0]
	for failures := l.failures; ; l.changed.Wait() {
		switch {
		case l.closed:
			return 0, ErrClosed
		case l.err != nil:
			return 0, l.err
		}
		entry.Index = l.files.Last().Index + 1
		err = l.files.Append(batch)
		l.startJob()
		switch {
		case err == nil:
			return uint64(entry.Index), nil
		case !errors.Is(err, wal.ErrNotReady) || fsync.IsShortage(err):
			return 0, err
		case l.failures > failures: // the next segment could not be created
			return 0, l.jobErr
		}
		l.files.RequestFlush()
	}
}

// Flush returns once all records so far are flushed.
func (l *Log) Flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	return l.awaitFlush(l.files.Last().Index)
}

func (l *Log) awaitFlush(index segment.Index) error {
	if l.flushed < index && !l.closed {
		l.files.RequestFlush()
	}
	for l.flushed < index {
		if l.err != nil {
			return l.err
		}
		l.changed.Wait()
	}
	return nil
}

// First returns the index of the oldest record. It is Last()+1 if the log is empty.
func (l *Log) First() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(l.trimmed) + 1
}

// Last returns the index of the newest record, even if that is trimmed. It is 0 in a new log.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(l.files.Last().Index)
}

// Trim removes the records up to and including an index. When it returns, no crash brings them back. Their space is
// freed in the background, in steps of 16 MiB. The error is ErrAbsent for an index above Last.
func (l *Log) Trim(through uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	index := segment.Index(through)
	if index > l.files.Last().Index {
		return fmt.Errorf("%w: index %d is above the last one, %d", ErrAbsent, index, l.files.Last().Index)
	}
	if err := l.awaitFlush(index); err != nil {
		return err
	}
	for l.working {
		l.changed.Wait()
	}
	switch {
	case l.closed:
		return ErrClosed
	case index <= l.trimmed:
		return nil
	}
	term, err := l.files.Term(index)
	if err != nil {
		return err
	}
	l.files.Committed(index)
	l.working = true
	l.mu.Unlock()
	err = writeEmptySnapshot(l.files, wal.Mark{Term: term, Index: index})
	l.mu.Lock()
	l.working = false
	if err == nil {
		l.trimmed = index
		l.files.Trim()
	}
	l.advance()
	l.startJob()
	return err
}

// writeEmptySnapshot stores where a log begins. Package wal removes only what a snapshot covers.
func writeEmptySnapshot(files *wal.Log, at wal.Mark) error {
	w, err := files.NewSnapshot(at)
	if err != nil {
		return err
	}
	return w.Commit()
}

// Close flushes and closes the log. It also closes the store if the log is from [Open]. Further calls return the same
// result.
func (l *Log) Close() error {
	if l.ownsStore {
		return l.store.Close()
	}
	return l.close()
}

func (l *Log) closeFiles() error {
	defer l.store.forget(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for l.working {
		l.changed.Wait()
	}
	err := errors.Join(l.files.Close(), l.store.flusher.Err())
	if err == nil && l.err == nil {
		l.flushed = l.files.Last().Index
	}
	if l.err == nil {
		l.err = errors.Join(ErrClosed, err)
	}
	l.changed.Broadcast()
	return err
}
