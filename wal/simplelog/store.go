package simplelog

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// Store is a directory with any number of logs, which share their flushes. One process at a time has it open.
type Store struct {
	flusher *fsync.Flusher
	files   *wal.Store
	closing chan struct{}
	close   func() error

	opening sync.RWMutex // held for reading while a log opens, and for writing while the store closes

	mu   sync.Mutex
	logs map[uint64]*Log // guarded by mu; those that are open
}

// Open opens the log in a directory. It creates both if they are missing, and refuses a directory with other files.
// The log is number 1 of a [Store] of its own.
func Open(dir string) (*Log, error) {
	s, err := OpenStore(dir)
	if err != nil {
		return nil, err
	}
	l, err := s.Log(1)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	l.ownsStore = true
	return l, nil
}

// OpenStore opens a directory for several logs. It creates the directory if it is missing, and refuses one with other
// files. The error is wal.ErrInUse if it is open already.
func OpenStore(dir string) (*Store, error) {
	if dir == "" {
		return nil, errors.New("simplelog: the name of the directory is empty")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := fsync.CheckKernel(); err != nil {
		return nil, err
	}
	if err := fsync.MkdirAll(fsync.OS(), dir); err != nil {
		return nil, err
	}
	boot, err := fsync.BootID(dir)
	if err != nil {
		return nil, err
	}
	descriptors, err := fsync.DescriptorLimit()
	if err != nil {
		return nil, err
	}
	return openStore(fsync.OS(), dir, wal.Options{Boot: boot, OpenFiles: max(descriptors/3, 8)})
}

// openStore opens a directory that exists. It sets the Flusher of o.
func openStore(fs fsync.FS, dir string, o wal.Options) (*Store, error) {
	root, err := fs.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	o.Flusher = fsync.NewFlusher(fsync.Options{Root: root})
	o.Flusher.Start()
	files, err := wal.OpenStore(fs, dir, o)
	if err != nil {
		return nil, errors.Join(err, o.Flusher.Close())
	}
	s := &Store{flusher: o.Flusher, files: files, closing: make(chan struct{}), logs: make(map[uint64]*Log)}
	s.close = sync.OnceValue(s.closeAll)
	go s.watchDisk()
	return s, nil
}

// watchDisk ends the waits of all logs if the disk fails as a whole, because no flush ends after that.
func (s *Store) watchDisk() {
	select {
	case <-s.closing:
	case <-s.flusher.Failed():
		for _, l := range s.openLogs() {
			l.wake()
		}
	}
}

func (s *Store) openLogs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.logs))
}

// Log opens the log with a number from 1 on, and creates it if it is missing. The error is wal.ErrOpen if it is open
// already.
func (s *Store) Log(number uint64) (*Log, error) {
	if number == 0 {
		return nil, errors.New("simplelog: the numbers of logs begin at 1")
	}
	s.opening.RLock()
	defer s.opening.RUnlock()
	select {
	case <-s.closing:
		return nil, ErrClosed
	default:
	}
	files, err := s.files.OpenLog(segment.GroupID(number))
	if err != nil {
		return nil, fmt.Errorf("simplelog: open log %d: %w", number, err)
	}
	l, err := newLog(s, number, files)
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs[number] = l
	return l, nil
}

// forget removes a log that has closed its files. Its number may have been opened again since.
func (s *Store) forget(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[l.number] == l {
		delete(s.logs, l.number)
	}
}

// Close flushes and closes every open log, and releases the directory. Further calls return the same result.
func (s *Store) Close() error { return s.close() }

func (s *Store) closeAll() error {
	s.opening.Lock()
	defer s.opening.Unlock()
	logs := s.openLogs()
	errs := make([]error, len(logs))
	var group sync.WaitGroup
	for i, l := range logs {
		group.Go(func() { errs[i] = l.close() })
	}
	group.Wait()
	close(s.closing)
	return errors.Join(append(errs, s.files.Close(), s.flusher.Close())...)
}
