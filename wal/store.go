package wal

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// ErrOpen means that the group's log is open already.
var ErrOpen = errors.New("the log is open already")

// IncarnationsKept is how many earlier incarnations a data directory remembers.
const IncarnationsKept = format.IncarnationsKept

// Store is a data directory that this process has locked. It holds the node's identity and one log per group. Any
// goroutine may call its methods.
//
// Peers can restore everything on a disk except that identity, so it has a copy in the file spare. Two copies in one
// file would not survive a truncation. The node does not ask the cluster for its identity, because a restored copy of
// the directory could ask too.
type Store struct {
	fs   fsync.FS
	dir  string
	o    Options
	lock io.Closer
	id   Identity

	watermarks  *watermarkFile           // nil without Options.Watermarks
	redo        *fsync.Redo              // nil without a ring
	kept        map[segment.GroupID]bool // the groups whose records the start could not replay
	files       fileCache
	reserveFile reserveFile
	opening     semaphore    // of logs being opened or removed, each of which needs a few descriptors
	recentBytes atomic.Int64 // that the logs keep in their recentBodies

	mu     sync.Mutex
	closed bool
	known  map[segment.GroupID]bool // groups that have a directory
	// held are the groups that were not closed cleanly the last time they were open, whatever the clean marker says of the
	// store.
	held map[segment.GroupID]bool
	// broken are those among them that this process has closed so. The ring may have records beyond their ends.
	broken map[segment.GroupID]bool
	logs   map[segment.GroupID]*Log // nil while it is being opened
	asides map[Aside]bool
	// flushed are the groups whose files the start has flushed after a crash, and that have not been opened since.
	flushed map[segment.GroupID]bool

	temporary map[segment.GroupID]bool // the known groups with Origin.Temporary
}

// OpenStore opens the data directory dir, and creates it first if it is missing or empty (see InitStore). When it
// returns, the incarnation is durably incremented and the clean marker removed.
//
// The errors are ErrInUse with fsync.ErrLocked, ErrNotStore, a *segment.CorruptError or *segment.VersionError for an
// identity file, and I/O errors. A failed call leaves at most an unfinished new directory.
func OpenStore(fs fsync.FS, dir string, o Options) (*Store, error) {
	if o.Flusher == nil {
		panic("bug: wal: Options.Flusher is required")
	}
	o = o.withDefaults()
	dir = filepath.Clean(dir)
	if err := InitStore(fs, dir, o.Rand); err != nil {
		return nil, err
	}
	lock, err := lockStore(fs, dir)
	if err != nil {
		return nil, err
	}
	s := &Store{
		fs: fs, dir: dir, o: o, lock: lock,
		known: make(map[segment.GroupID]bool),
		held:  make(map[segment.GroupID]bool),
		logs:  make(map[segment.GroupID]*Log),

		kept:      make(map[segment.GroupID]bool),
		broken:    make(map[segment.GroupID]bool),
		asides:    make(map[Aside]bool),
		temporary: make(map[segment.GroupID]bool),
	}
	if o.OpenFiles > 0 {
		s.files.limit, s.opening = o.OpenFiles, make(semaphore, max(1, o.OpenFiles/16))
	}
	if err := s.open(); err != nil {
		s.watermarks.close(true)
		return nil, format.JoinClose(err, lock)
	}
	return s, nil
}

// open reads before it writes, in these steps:
//
//  1. Flush the directory's own name, because the first start may have crashed before that.
//  2. Read the identity and the clean marker.
//  3. After an unclean stop, flush everything in the directory. This process will act on what the last one wrote and
//     renamed, so a power cut must not undo it.
//  4. Replay the redo file.
//  5. Increment the incarnation, which invalidates the marker and the redo file, and write the spare.
//  6. Remove the remains of interrupted operations, and quarantine unknown files.
//  7. Create the next redo file.
func (s *Store) open() error {
	if err := fsync.MkdirAll(s.fs, s.dir); err != nil {
		return fmt.Errorf("wal: open %s: %w", s.dir, err)
	}
	id, held, repair, err := format.ReadIdentity(s.fs, s.dir)
	if err != nil {
		return err
	}
	s.id = id
	s.watermarks = openWatermarks(&s.o, s.dir, &id)
	if !id.CleanStop {
		if err := fsync.SyncTree(s.fs, s.dir); err != nil {
			s.watermarks.close(format.Harmless(err) || off.watermarkRevoke)
			return fmt.Errorf("wal: open %s: flush the previous process's writes: %w; nothing was changed and flushed "+
				"data is not affected; check the disk and start again", s.dir, err)
		}
	}
	s.removeReserve() // left by a crash; the start may need its space
	if err := s.recoverRedo(); err != nil {
		return fmt.Errorf("wal: open %s: replay the redo file: %w; its records stay; check the disk and start again",
			s.dir, err)
	}
	if err := s.raiseIncarnation(); err != nil {
		return err
	}
	if err := format.WriteSpare(s.fs, s.dir, s.id); err != nil {
		return fmt.Errorf("wal: open %s: %w", s.dir, err)
	}
	if err := s.repairIdentity(repair); err != nil {
		return err
	}
	if err := s.tidyTop(); err != nil {
		return err
	}
	if err := s.tidyGroups(); err != nil {
		return err
	}
	s.watermarks.keepOnly(s.known)
	for _, g := range held {
		s.held[g] = true
	}
	if !s.id.CleanStop {
		maps.Copy(s.held, s.known)
		s.flushed = maps.Clone(s.known)
	}
	if err := s.startRedo(); err != nil {
		return fmt.Errorf("wal: open %s: %w", s.dir, err)
	}
	return nil
}

func (s *Store) raiseIncarnation() error {
	var nonce [16]byte
	if _, err := io.ReadFull(s.o.Rand, nonce[:]); err != nil {
		return fmt.Errorf("wal: open %s: draw a nonce: %w", s.dir, err)
	}
	return s.watermarks.handOver(ownerOf(s.id.Disk, s.id.Incarnation+1, nonce), func() error {
		return format.RaiseIncarnation(s.fs, s.dir, &s.id, nonce)
	})
}

func (s *Store) repairIdentity(names []string) error {
	for _, name := range names {
		if name == format.DiskName { // the others are rewritten at every start
			if err := format.WriteDisk(s.fs, s.dir, s.id.Disk); err != nil {
				return fmt.Errorf("wal: open %s: %w", s.dir, err)
			}
		}
		s.o.Event(Event{Kind: EventCopyRepaired, Path: filepath.Join(s.dir, name)})
	}
	return nil
}

// Identity returns the identity of the disk and of this incarnation.
func (s *Store) Identity() Identity { return s.id }

// ChangeDisk durably gives the directory another disk id, so that its earlier copies no longer pass for it. No other
// call may run meanwhile.
func (s *Store) ChangeDisk(disk [16]byte) error {
	id := s.id
	id.Disk = disk
	err := format.WriteDisk(s.fs, s.dir, disk)
	if err == nil {
		err = format.WriteSpare(s.fs, s.dir, id)
	}
	if err != nil {
		return fmt.Errorf("wal: change the disk id of %s: %w", s.dir, err)
	}
	s.id = id
	s.watermarks.rebind(disk, ownerOf(disk, id.Incarnation, id.Nonce))
	return nil
}

// Space returns the size and free space of the data directory's file system.
func (s *Store) Space() (fsync.Space, error) {
	space, err := s.fs.Space(s.dir)
	if err != nil {
		return space, fmt.Errorf("wal: read the free space: %w", err)
	}
	return space, nil
}

// Dir is the data directory.
func (s *Store) Dir() string { return s.dir }

// FS is the file system that the store uses.
func (s *Store) FS() fsync.FS { return s.fs }

// Flusher is the one given in Options.
func (s *Store) Flusher() *fsync.Flusher { return s.o.Flusher }

// Groups returns the groups that have a log here, in order.
func (s *Store) Groups() ([]segment.GroupID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.known)), nil
}

// HasLog reports whether the group has a log here.
func (s *Store) HasLog(g segment.GroupID) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known[g], nil
}

func (s *Store) groupDir(g segment.GroupID) string {
	return filepath.Join(s.dir, groupsName, groupName(g))
}

// cleanStop reports whether the group's log was closed cleanly the last time it was open.
func (s *Store) cleanStop(g segment.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.held[g]
}

// OpenLog recovers the log of a group, or creates it durably if the group has none. The error is ErrOpen if the log is
// already open, a *segment.CorruptError for damage, and a *segment.VersionError for another format version. Other
// groups are not affected, and may be opened concurrently.
func (s *Store) OpenLog(g segment.GroupID) (*Log, error) { return s.OpenLogFrom(g, nil) }

// OpenLogFrom is OpenLog, except that a new log begins with o and with a segment to append to. A crash leaves all of
// that or no log. An existing log is opened as it is.
func (s *Store) OpenLogFrom(g segment.GroupID, o *Origin) (*Log, error) {
	if g == 0 {
		panic("bug: wal: group 0 is invalid")
	}
	defer s.opening.enter()()
	known, err := s.reserve(g)
	if err != nil {
		return nil, fmt.Errorf("wal: open group %d: %w", uint64(g), err)
	}
	var l *Log
	flushed := s.takeFlushed(g)
	switch err = s.replayKept(g); {
	case err != nil:
	case known:
		l, err = s.recoverLog(g, flushed)
	default:
		l, err = s.createLog(g, o)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		delete(s.logs, g)
		return nil, fmt.Errorf("wal: open group %d: %w", uint64(g), err)
	}
	s.logs[g] = l
	l.onClose = func() { s.forgetClosed(l) }
	s.held[g] = true // until it is closed cleanly
	delete(s.broken, g)
	return l, nil
}

// reserve gives the caller exclusive use of the group, and reports whether it has a directory.
func (s *Store) reserve(g segment.GroupID) (known bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false, fsync.ErrClosed
	}
	if l, ok := s.logs[g]; ok {
		if l == nil || !l.segs.isClosed() {
			return false, ErrOpen
		}
		s.settleLocked(g, l)
	}
	s.logs[g] = nil
	return s.known[g], nil
}

// forgetClosed frees the memory of a log that was closed cleanly, and of whatever its wakers refer to.
func (s *Store) forgetClosed(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && s.logs[l.group] == l && l.closedCleanly.Load() {
		s.settleLocked(l.group, l)
	}
}

// settleLocked forgets a closed log and notes whether it was closed cleanly.
func (s *Store) settleLocked(g segment.GroupID, l *Log) {
	delete(s.logs, g)
	if l.closedCleanly.Load() {
		delete(s.held, g)
	} else if l.redo != nil {
		s.broken[g] = true
	}
}

func (s *Store) isBroken(g segment.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.broken[g]
}

// unreserve ends the reservation of an operation that ended with err, unless err says that reserve failed.
func (s *Store) unreserve(g segment.GroupID, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(err, ErrOpen) && !errors.Is(err, fsync.ErrClosed) {
		delete(s.logs, g)
	}
}

// Close closes every open log, flushes everything and writes the clean marker. The Flusher must still be running. If
// the disk has failed, Close returns the error and writes no marker, so the next start recovers as after a crash. The
// lock is released in any case.
func (s *Store) Close() error {
	logs, ok := s.shut()
	if !ok {
		return nil
	}
	s.removeReserve()
	var errs []error
	for _, g := range slices.Sorted(maps.Keys(logs)) {
		if !logs[g].segs.isClosed() {
			errs = append(errs, logs[g].Close())
		}
	}
	err := errors.Join(append(errs, s.mark(logs), s.abandonRedo())...)
	s.closeWatermarks()
	if err = format.JoinClose(err, s.lock); err != nil {
		return fmt.Errorf("wal: close %s: %w", s.dir, err)
	}
	return nil
}

// shut refuses further calls and returns the logs.
func (s *Store) shut() (logs map[segment.GroupID]*Log, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, false
	}
	s.closed = true
	for g, l := range s.logs {
		if l == nil {
			panic(fmt.Sprintf("bug: wal: the store is closed while group %d is being opened", uint64(g)))
		}
	}
	return s.logs, true
}

// mark writes the clean marker unless the disk has failed. The marker lists the groups that were not closed cleanly.
func (s *Store) mark(logs map[segment.GroupID]*Log) error {
	if err := s.o.Flusher.Err(); err != nil {
		return err
	}
	if err := fsync.SyncTree(s.fs, s.dir); err != nil {
		return err
	}
	if err := s.closeRedo(); err != nil {
		return err
	}
	s.mu.Lock()
	for g, l := range maps.Clone(logs) {
		s.settleLocked(g, l)
	}
	held := slices.DeleteFunc(slices.Collect(maps.Keys(s.held)), func(g segment.GroupID) bool { return s.temporary[g] })
	s.mu.Unlock()
	return format.WriteClean(s.fs, s.dir, s.id, held)
}

// Abandon releases the lock and does nothing else, so the next start finds what a crash would have left. It is for a
// node whose disk failed, and for tests. The logs must not be used afterwards.
func (s *Store) Abandon() error {
	if _, ok := s.shut(); !ok {
		return nil
	}
	err := s.abandonRedo()
	s.closeWatermarks()
	return format.JoinClose(err, s.lock)
}

// closeWatermarks keeps the watermark file only if a log still needs it and the disk has not failed.
func (s *Store) closeWatermarks() {
	err := s.o.Flusher.Err()
	s.watermarks.close(err == nil || errors.Is(err, fsync.ErrClosed))
}
