package simplelog

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal"
)

const (
	testDir      = "/data"
	segmentBytes = 512 << 10
	largestEntry = segment.DataMax - 4 // near the size above which a record gets its own file
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func errorOf[T uint64 | []byte | *Log | *Store](_ T, err error) error { return err }

func newDisk(t *testing.T) *memfs.FS {
	t.Helper()
	disk := memfs.New()
	must(t, fsync.MkdirAll(disk, testDir))
	return disk
}

// storeOn opens the store of a disk, through fs.
func storeOn(fs fsync.FS, disk *memfs.FS) (*Store, error) {
	return openStore(fs, testDir, wal.Options{Boot: disk.BootID(), SegmentBytes: segmentBytes})
}

func logOn(t *testing.T, fs fsync.FS, disk *memfs.FS) *Log {
	t.Helper()
	s, err := storeOn(fs, disk)
	must(t, err)
	l, err := s.Log(1)
	must(t, err)
	l.ownsStore = true
	t.Cleanup(func() { _ = l.Close() }) // some tests have broken the disk
	return l
}

// recordFor returns a record whose bytes depend on its index and its size.
func recordFor(index uint64, size int) []byte {
	return bytes.Repeat([]byte{byte(index), byte(size), 7}, size/3+1)[:size]
}

func TestRecordsOfEverySize(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "log")
	sizes := []int{0, 1, 3 << 20}
	for n := range 12 {
		sizes = append(sizes, largestEntry-6+n)
	}
	l, err := Open(dir + "/")
	must(t, err)
	for i, size := range sizes {
		must(t, errorOf(l.AppendWritten(recordFor(uint64(i+1), size))))
	}
	must(t, l.Close())
	l, err = Open(dir)
	must(t, err)
	var got []int
	must(t, l.Scan(l.First(), func(index uint64, record []byte) error {
		got = append(got, len(record))
		if read, err := l.Read(index); !bytes.Equal(read, record) || !bytes.Equal(read, recordFor(index, len(read))) {
			t.Errorf("record %d differs: %v", index, err)
		}
		return nil
	}))
	if must(t, l.Close()); !slices.Equal(got, sizes) {
		t.Errorf("the records have %v bytes, want %v", got, sizes)
	}
}

func TestMistakesGetTheirErrors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := OpenStore(dir)
	must(t, err)
	l, err := s.Log(7)
	must(t, err)
	must(t, errorOf(l.Append(nil)))
	must(t, errors.Join(l.Trim(0), l.Trim(1), l.Trim(1)))
	if l.First() != 2 || l.Last() != 1 {
		t.Errorf("an empty log goes from %d to %d", l.First(), l.Last())
	}
	wantError(t, errorOf(l.Read(1)), ErrTrimmed)
	wantError(t, l.Scan(1, nil), ErrTrimmed)
	for _, index := range []uint64{0, 2, math.MaxUint64} {
		wantError(t, errorOf(l.Read(index)), ErrAbsent)
	}
	wantError(t, l.Trim(2), ErrAbsent)
	wantError(t, errorOf(s.Log(7)), wal.ErrOpen)
	wantError(t, errorOf(Open(dir)), wal.ErrInUse)
	if errorOf(s.Log(0)) == nil || errorOf(Open("")) == nil {
		t.Error("the number 0 or an empty name was accepted")
	}
	must(t, errors.Join(l.Close(), l.Close()))
	for _, err := range []error{
		errorOf(l.Append(nil)), errorOf(l.Append(make([]byte, 1<<20))), errorOf(l.Read(1)), l.Flush(), l.Trim(1),
	} {
		wantError(t, err, ErrClosed)
	}
	must(t, errorOf(s.Log(7)))
	must(t, errors.Join(s.Close(), s.Close()))
	wantError(t, errorOf(s.Log(8)), ErrClosed)

	foreign := t.TempDir()
	must(t, os.WriteFile(filepath.Join(foreign, "notes.txt"), nil, 0o600))
	wantError(t, errorOf(Open(foreign)), wal.ErrNotStore)
}

func TestTrimFreesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(t)
		l := logOn(t, disk, disk)
		for i := range 60 {
			must(t, errorOf(l.AppendWritten(make([]byte, []int{100 << 10, 100 << 10, 300 << 10}[i%3]))))
		}
		must(t, l.Trim(58))
		synctest.Wait()
		if used := disk.Used(); used > 4*segmentBytes {
			t.Errorf("2 records take %d bytes", used)
		}
		must(t, errorOf(l.Read(60)))
	})
}

// While one flush is held up, every log gets appends. They all end after a few more flushes.
func TestLogsShareFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs, appenders = 20, 5
		disk := newDisk(t)
		fs := faultfs.New(disk)
		fs.Count(faultfs.OpSync, faultfs.OpSyncFS)
		s, err := storeOn(fs, disk)
		must(t, err)
		var all []*Log
		for number := range uint64(logs) {
			l, err := s.Log(number + 1)
			must(t, err)
			must(t, errorOf(l.Append(nil)))
			all = append(all, l)
		}
		synctest.Wait()
		before, gate := fs.Ops(), fs.Gate(faultfs.Match{Op: faultfs.OpSync})
		var group sync.WaitGroup
		for i := range logs * appenders {
			group.Go(func() { wantError(t, errorOf(all[i%logs].Append(nil)), nil) })
			synctest.Wait()
		}
		gate.Open()
		group.Wait()
		if flushes := fs.Ops() - before; flushes > 4 {
			t.Errorf("%d appends to %d logs took %d flushes", logs*appenders, logs, flushes)
		}
		must(t, s.Close())
	})
}

func TestEveryCallAtOnce(t *testing.T) {
	t.Parallel()
	disk := newDisk(t)
	l := logOn(t, disk, disk)
	var confirmed sync.Map
	var group sync.WaitGroup
	for worker := range 8 {
		group.Go(func() {
			for i := 0; ; i++ {
				record := recordFor(uint64(worker), []int{10, 60 << 10, 270 << 10}[i%3])
				index, err := l.Append(record)
				if err != nil {
					wantError(t, err, ErrClosed)
					return
				}
				confirmed.Store(index, record)
				got, err := l.Read(index)
				if err == nil && index%16 == 0 {
					err = l.Trim(index - 8)
				}
				if err == nil && index >= 200 {
					err = l.Close()
				}
				if !errors.Is(err, ErrTrimmed) && !errors.Is(err, ErrClosed) && (err != nil || !bytes.Equal(got, record)) {
					t.Errorf("record %d: %v", index, err)
				}
			}
		})
	}
	group.Wait()
	disk.PowerCut(memfs.KeepNone, nil)
	l = logOn(t, disk, disk)
	if _, stored := confirmed.Load(l.Last() + 1); stored || l.Last() < 200 {
		t.Errorf("the log ends at %d", l.Last())
	}
	must(t, l.Scan(l.First(), func(index uint64, record []byte) error {
		if want, ok := confirmed.Load(index); !ok || !bytes.Equal(record, want.([]byte)) {
			t.Errorf("record %d was not confirmed, or differs", index)
		}
		return nil
	}))
}

func TestFullDiskRefusesAppendsUntilThereIsSpace(t *testing.T) {
	t.Parallel()
	for _, size := range []int{50 << 10, 300 << 10} {
		for capacity := int64(700 << 10); capacity < 1500<<10; capacity += 44 << 10 {
			disk := newDisk(t)
			l := logOn(t, disk, disk)
			disk.SetCapacity(capacity)
			var last uint64
			for {
				index, err := l.Append(make([]byte, size))
				if err != nil {
					wantError(t, err, fsync.ErrDiskFull)
					break
				}
				last = index
			}
			disk.SetCapacity(0)
			if index, err := l.Append(make([]byte, size)); err != nil || index != last+1 {
				t.Errorf("with %d bytes, the append after record %d gives %d, %v", capacity, last, index, err)
			}
			must(t, l.Close())
		}
	}
}

func TestFailedFlushIsNeverConfirmed(t *testing.T) {
	t.Parallel()
	disk := newDisk(t)
	fs := faultfs.New(disk)
	l := logOn(t, fs, disk)
	must(t, errorOf(l.Append([]byte("kept"))))
	fs.Fail(faultfs.Match{Op: faultfs.OpSync}, 1, 1, syscall.EIO)
	for _, err := range []error{errorOf(l.Append(nil)), errorOf(l.AppendWritten(nil)), l.Flush()} {
		wantError(t, err, fsync.ErrPoisoned)
	}
	if record, err := l.Read(1); string(record) != "kept" || l.Close() == nil {
		t.Errorf("the first record is %q (%v), or Close has reported nothing", record, err)
	}
	must(t, errorOf(logOn(t, disk, disk).Append(nil)))
}

func TestStalledDiskEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(t)
		fs := faultfs.New(disk)
		l := logOn(t, fs, disk)
		must(t, errorOf(l.Append(nil)))
		synctest.Wait()
		gate := fs.Gate(faultfs.Match{Op: faultfs.OpSync})
		defer gate.Open()
		wantError(t, errorOf(l.Append(nil)), fsync.ErrStalled)
	})
}

func TestDamageIsNeverReturned(t *testing.T) {
	t.Parallel()
	for suffix, size := range map[string]int{".seg": 50 << 10, ".body": 300 << 10} {
		disk := newDisk(t)
		l := logOn(t, disk, disk)
		must(t, errorOf(l.Append(make([]byte, size))))
		files := disk.Files()
		damaged := files[slices.IndexFunc(files, func(name string) bool { return strings.HasSuffix(name, suffix) })]
		must(t, disk.FlipBit(damaged, int64(size)-100, 0))
		if _, corrupt := errors.AsType[*segment.CorruptError](errorOf(l.Read(1))); !corrupt {
			t.Errorf("the damage in %s was not found", damaged)
		}
	}
}
