//go:build full

package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"weida/fsync"
)

// repeats is how often each kind of flush is counted at each age of the journal.
const repeats = 20

// TestInGuest makes every kind of flush on every disk, while the journals' 32-bit transaction ids go once around.
func TestInGuest(t *testing.T) {
	if !inGuest() {
		t.Skip("TestFlushesReachTheDisk runs this test in its guest")
	}
	startGuest(t)
	var stores []*store
	for i := range disks {
		stores = append(stores, newStore(t, mountDisk(t, i)))
	}
	plain, err := os.Create(filepath.Join(stores[0].dir, "plain"))
	must(t, err)
	// The second step is longer than half of the ids, so no renewal before it helps.
	for step, commits := range []uint32{0, 1 << 30, 5 << 29, 1 << 30} {
		age(t, commits)
		t.Logf("step %d: an overwrite and a plain fdatasync make %d flushes", step, stores[0].plainFlushes(t, plain))
		for _, s := range stores {
			t.Run(fmt.Sprintf("%s/step-%d", s.name, step), s.check)
		}
	}
	for _, s := range stores {
		t.Run(s.name+"/cost", s.checkCost)
	}
}

// store has the files of a node that runs for a long time.
type store struct {
	mounted
	flusher *fsync.Flusher
	writer  *fsync.Writer
	busy    []*busyLog
	open    []fsync.File // that stay open and are only overwritten
	created int          // files so far
}

func newStore(t *testing.T, m mounted) *store {
	root, err := fsync.OS().OpenDir(m.dir)
	must(t, err)
	s := &store{mounted: m, flusher: fsync.NewFlusher(fsync.Options{Root: root})}
	s.writer = s.flusher.NewWriter()
	s.writer.Start()
	for range 6 {
		s.busy = append(s.busy, newBusyLog(s.flusher.NewTarget("busy", nil), s.create(t)))
	}
	for range 4 {
		s.open = append(s.open, s.create(t))
	}
	for range 3 {
		f := s.create(t)
		must(t, f.Close())
	}
	return s
}

// create returns a flushed file whose first block is written.
func (s *store) create(t *testing.T) fsync.File {
	f, err := fsync.OS().Create(s.path(s.created))
	must(t, err)
	s.created++
	must(t, f.Allocate(0, 1<<20))
	overwrite(t, f)
	must(t, f.Sync())
	return f
}

func (s *store) path(file int) string { return filepath.Join(s.dir, fmt.Sprint(file)) }

func overwrite(t *testing.T, f fsync.File) {
	_, err := f.WriteAt([]byte("message"), 0)
	must(t, err)
}

func syncReadOnly(t *testing.T, name string) {
	f, err := fsync.OS().Open(name, fsync.ReadOnly)
	must(t, err)
	must(t, f.Sync())
	must(t, f.Close())
}

// flushOf returns a function that overwrites files and flushes them in one round.
func (s *store) flushOf(t *testing.T, files ...fsync.File) func() {
	return func() {
		var dirty []fsync.Syncer
		for _, f := range files {
			overwrite(t, f)
			dirty = append(dirty, f)
		}
		must(t, s.flusher.Flush("log", dirty...))
	}
}

func (s *store) check(t *testing.T) {
	for range 20 { // until the appends are overwrites
		s.busyRound(t)
	}
	deviceRounds := s.flusher.Stats().DeviceRounds
	s.expectFlushes(t, "a round of busy logs", func() { s.busyRound(t) })
	if s.name == "ext4" && s.flusher.Stats().DeviceRounds-deviceRounds < repeats {
		t.Error("the rounds of busy logs did more than flush the device, so that flush is not tested")
	}
	s.expectFlushes(t, "a round of one old file", s.flushOf(t, s.open[0]))
	s.expectFlushes(t, "a round of three old files", s.flushOf(t, s.open[1:]...))

	// The inode of a closed file stays in the kernel's cache.
	idle := len(s.busy) + len(s.open)
	s.expectFlushes(t, "a log that was idle", func() {
		f, err := fsync.OS().Open(s.path(idle), fsync.ReadWrite)
		must(t, err)
		s.flushOf(t, f)()
		must(t, f.Close())
	})
	s.expectFlushes(t, "a file that another process wrote", func() {
		written, err := fsync.OS().Open(s.path(idle+1), fsync.ReadWrite)
		must(t, err)
		overwrite(t, written)
		must(t, written.Close())
		syncReadOnly(t, s.path(idle+1))
	})
	syncReadOnly(t, s.path(idle+2)) // never written again, so it needs no flush; the kernel must survive

	growing, end := s.create(t), int64(0)
	s.expectFlushes(t, "an append to a new block", func() {
		end += 4096
		_, err := growing.WriteAt([]byte("message"), end)
		must(t, err)
		must(t, growing.Sync())
	})
	must(t, growing.Close())

	dir, err := fsync.OS().OpenDir(s.dir)
	must(t, err)
	from, to := s.path(s.created-1), s.path(s.created-1)+".renamed"
	names := s.mounted
	if s.externalJournal() {
		names.device = deviceName(len(disks))
	}
	names.expectFlushes(t, "a rename", func() {
		must(t, fsync.OS().Rename(from, to))
		must(t, dir.Sync())
		from, to = to, from
	})
	must(t, dir.Close())
}

// expectFlushes fails the test unless every call of confirm flushes the device.
func (m mounted) expectFlushes(t *testing.T, what string, confirm func()) {
	t.Helper()
	missing := 0
	for range repeats {
		if m.flushes(t, confirm) == 0 {
			missing++
		}
	}
	if missing > 0 {
		t.Errorf("%s: %d of %d were confirmed without a flush of the device", what, missing, repeats)
	}
}

// checkCost compares the flushes of Sync with those of a plain fdatasync. It takes the least of several counts, which
// leaves out the renewals.
func (s *store) checkCost(t *testing.T) {
	plain, err := os.Create(filepath.Join(s.dir, "cost"))
	must(t, err)
	dir, err := os.Open(s.dir)
	must(t, err)
	base, own := 1000, 1000
	for range repeats {
		// A fast commit leaves the transaction running. Until this commits it, each flush of its files costs more.
		must(t, dir.Sync())
		base = min(base, s.plainFlushes(t, plain))
		own = min(own, s.flushes(t, s.flushOf(t, s.open[0])))
	}
	must(t, dir.Close())
	if own > max(base, 1)+s.extra || s.name == "fast-commit" && own == base {
		t.Errorf("Sync makes %d flushes and fdatasync %d; want %d more", own, base, s.extra)
	}
}

func (s *store) plainFlushes(t *testing.T, f *os.File) int {
	return s.flushes(t, func() {
		_, err := f.WriteAt([]byte("message"), 0)
		must(t, err)
		must(t, unix.Fdatasync(int(f.Fd())))
	})
}

// busyLog appends through a Writer, which writes directly where it can.
type busyLog struct {
	next    fsync.Append
	job     fsync.WriteJob
	written chan error
}

func newBusyLog(target *fsync.Target, f fsync.File) *busyLog {
	l := &busyLog{next: fsync.Append{Target: target, File: f, Data: []byte("message")}, written: make(chan error, 1)}
	wrote := func(err error) (again bool) {
		l.written <- err
		return false
	}
	l.job = fsync.WriteJob{
		Take:    func() (fsync.Append, bool) { return l.next, true },
		Release: func() {},
		Wrote:   wrote,
		Run: func() bool {
			_, err := f.WriteAt(l.next.Data, l.next.At)
			target.Dirty(f)
			return wrote(err)
		},
	}
	return l
}

// busyRound appends to every busy log, and returns when all appends are confirmed as flushed.
func (s *store) busyRound(t *testing.T) {
	for _, l := range s.busy {
		s.writer.Add(&l.job)
		s.writer.Kick()
		must(t, <-l.written)
		l.next.At += int64(len(l.next.Data))
		l.next.Target.Request(uint64(l.next.At))
	}
	s.flusher.Step()
	for _, l := range s.busy {
		if l.next.Target.Flushed() != uint64(l.next.At) {
			t.Fatalf("an append was not confirmed: %v, %v", l.next.Target.Err(), s.flusher.Err())
		}
	}
}
