package wal

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
)

// backgroundRig is a log with a stepped Writer. It begins with entry 1 flushed and 4 MiB allocated.
type backgroundRig struct {
	*process
	t      *testing.T
	disk   *memfs.FS
	fs     *faultfs.FS
	writer *fsync.Writer
	bg     *Background
	wakes  int
}

var (
	segmentWrites      = faultfs.Match{Op: faultfs.OpWrite, Path: "*.seg"}
	segmentAllocations = faultfs.Match{Op: faultfs.OpAllocate, Path: "*.seg"}
)

func newBackgroundRig(t *testing.T) *backgroundRig {
	r := &backgroundRig{t: t, disk: memfs.New()}
	r.fs = faultfs.New(r.disk)
	var err error
	r.process, err = openProcess(r.fs, processOptions{boot: r.disk.BootID()})
	must(t, err)
	must(t, r.append(numbered(1, 100)))
	must(t, r.log.Reserve(3<<20))
	must(t, r.flush())
	r.writer = r.fl.NewWriter()
	r.bg = InBackground(r.log, r.writer, func() { r.wakes++ })
	return r
}

// numbered is entry i with one body of n bytes, whose sequence is i too.
func numbered(i segment.Index, n int) *Append { return oneEntry(i, 1, uint64(i), n) }

func (r *backgroundRig) write() {
	r.t.Helper()
	r.writer.Step()
	must(r.t, r.log.Advance())
}

func (r *backgroundRig) marks(last, written, flushed segment.Index) {
	r.t.Helper()
	if l := r.log; l.Last().Index != last || l.Written().Index != written || l.Flushed().Index != flushed {
		r.t.Fatalf("last %v, written %v, flushed %v; want %d, %d, %d", l.Last(), l.Written(), l.Flushed(), last, written,
			flushed)
	}
}

// survivesKill checks which entry is the last after a kill of the process now.
func (r *backgroundRig) survivesKill(last segment.Index) {
	r.t.Helper()
	image := r.disk.Clone()
	image.Kill()
	if got := mustProcess(r.t, image, processOptions{}).log.Last().Index; got != last {
		r.t.Fatalf("the log ends at %d after a kill, want %d", got, last)
	}
}

func (r *backgroundRig) reads(i segment.Index, n int) {
	r.t.Helper()
	ref := segment.BodyRef{Term: 1, Seq: uint64(i)}
	if !bytes.Equal(readAll(r.t, r.log, commitOf(ref, n, false)), payload(ref, n)) {
		r.t.Fatalf("body %d differs", i)
	}
}

// Buffered batches can be read, share one write, and are neither written nor flushed before it.
func TestBufferedBatches(t *testing.T) {
	r := newBackgroundRig(t)
	r.fs.Count(faultfs.OpWrite)
	writes := r.fs.Ops()
	for i := segment.Index(2); i <= 4; i++ {
		must(t, r.log.Append(numbered(i, 100)))
		must(t, r.flush())
	}
	r.marks(4, 1, 1)
	r.survivesKill(1)
	for i := range segment.Index(4) {
		r.reads(i+1, 100)
	}
	checkEntries(t, r.log)
	if err := r.log.Park(); !errors.Is(err, ErrNotReady) {
		t.Fatalf("park with unwritten batches: %v", err)
	}
	r.write()
	r.marks(4, 4, 1)
	r.survivesKill(4)
	if n := r.fs.Ops() - writes; n != 1 {
		t.Errorf("%d writes", n)
	}
	r.fl.Step() // the write has requested it
	must(t, r.log.Advance())
	r.marks(4, 4, 4)
	must(t, r.log.Append(numbered(5, 100)))
	must(t, r.log.Close())
	r.survivesKill(5)
}

func TestTruncationLowersWritten(t *testing.T) {
	r := newBackgroundRig(t)
	must(t, r.log.Append(numbered(2, 100)))
	must(t, r.log.Append(numbered(3, 100)))
	r.write()
	must(t, r.log.Append(numbered(4, 100)))
	a := oneEntry(3, 2, 1, 100)
	a.Truncate = 3
	must(t, r.log.Append(a))
	r.marks(3, 2, 1)
	r.write()
	if got := r.log.Written(); got != (Mark{Term: 2, Index: 3}) {
		t.Errorf("written %v", got)
	}
}

func TestFullBufferPushesBack(t *testing.T) {
	r := newBackgroundRig(t)
	next, size := segment.Index(2), numbered(2, segment.InlineMax).Size()
	for r.log.Append(numbered(next, segment.InlineMax)) == nil {
		next++
	}
	if held := int64(next-2) * size; held < bufferBytesMax || held >= bufferBytesMax+size {
		t.Errorf("the buffer took %d bytes", held)
	}
	if err := r.log.Reserve(1); !errors.Is(err, ErrNotReady) {
		t.Fatalf("reserve: %v", err)
	}
	if r.write(); r.wakes != 1 || !r.bg.Woken() {
		t.Errorf("%d wake-ups", r.wakes)
	}
	must(t, r.log.Append(numbered(next, segment.InlineMax)))
}

// A buffered batch that meets a full disk is kept and written later. Its partial write leaves no damage.
func TestBufferedBatchOnAFullDisk(t *testing.T) {
	r := newBackgroundRig(t)
	r.fs.ShortWrite(segmentWrites, 1, 5000, syscall.ENOSPC)
	must(t, r.log.Append(numbered(2, 9000)))
	r.log.RequestFlush()
	r.write()
	if err := r.log.Append(numbered(3, 1)); !errors.Is(err, fsync.ErrDiskFull) || r.bg.Refused() == nil {
		t.Fatalf("append after a refused write: %v", err)
	}
	if r.writer.Step() {
		t.Error("the write is repeated without a pause")
	}
	must(t, r.flush()) // its Advance has the write repeated
	r.marks(2, 1, 1)
	r.survivesKill(1)
	r.reads(2, 9000)
	r.write()
	must(t, r.bg.Refused())
	must(t, r.flush())
	r.marks(2, 2, 2)
	r.survivesKill(2)
}

func TestFailedBackgroundWritePoisons(t *testing.T) {
	r := newBackgroundRig(t)
	r.fs.Fail(segmentWrites, 1, 1, syscall.EIO)
	must(t, r.log.Append(numbered(2, 100)))
	r.log.RequestFlush()
	for range 2 {
		r.writer.Step()
		r.fl.Step()
		if err := r.log.Advance(); !errors.Is(err, fsync.ErrPoisoned) || r.wakes == 0 {
			t.Fatalf("%v after %d wake-ups", err, r.wakes)
		}
	}
	r.marks(2, 1, 1)
	r.survivesKill(1)
}

// A begun batch counts only when it is written, and not at all if the disk is full.
func TestBegunBatch(t *testing.T) {
	r := newBackgroundRig(t)
	r.fs.ShortWrite(segmentWrites, 1, 5000, syscall.ENOSPC)
	for _, want := range []error{fsync.ErrDiskFull, nil} {
		must(t, r.bg.Begin(numbered(2, 9000)))
		must(t, r.log.Advance())
		r.marks(1, 1, 1)
		r.survivesKill(1)
		if err := r.log.Append(&Append{}); !errors.Is(err, ErrNotReady) {
			t.Fatalf("append during the write: %v", err)
		}
		if over, _ := r.bg.End(); over {
			t.Fatal("it ends before the write")
		}
		r.write()
		if over, err := r.bg.End(); !over || !errors.Is(err, want) {
			t.Fatalf("over %v with %v, want %v", over, err, want)
		}
	}
	r.marks(2, 2, 1)
	r.survivesKill(2)
	must(t, r.flush())
	r.marks(2, 2, 2)
}

func TestBackgroundAllocation(t *testing.T) {
	r := newBackgroundRig(t)
	r.fs.Fail(segmentAllocations, 1, 1, syscall.ENOSPC)
	for _, want := range []error{fsync.ErrDiskFull, nil} {
		must(t, r.log.Advance())
		if err := r.log.Reserve(5 << 20); !errors.Is(err, ErrNotReady) {
			t.Fatalf("before the allocation: %v", err)
		}
		r.write()
		for range 2 {
			if err := r.log.Reserve(5 << 20); !errors.Is(err, want) {
				t.Fatalf("after the allocation: %v, want %v", err, want)
			}
		}
	}
	if r.wakes != 2 {
		t.Errorf("%d wake-ups", r.wakes)
	}
}

// A flush that was requested while a begun batch waited covers the earlier entries, even if that batch is refused.
func TestRefusedBatchKeepsEarlierFlush(t *testing.T) {
	r := newBackgroundRig(t)
	must(t, r.bg.Begin(numbered(2, 100)))
	r.write()
	if over, err := r.bg.End(); !over || err != nil {
		t.Fatalf("over %v with %v", over, err)
	}
	r.fs.ShortWrite(segmentWrites, 1, 5000, syscall.ENOSPC)
	must(t, r.bg.Begin(numbered(3, 9000)))
	r.log.RequestFlush()
	r.write()
	if over, err := r.bg.End(); !over || !errors.Is(err, fsync.ErrDiskFull) {
		t.Fatalf("over %v with %v", over, err)
	}
	r.fl.Step()
	must(t, r.log.Advance())
	r.marks(2, 2, 2)
	must(t, r.log.Close())
}

// A scrub does not take the zeros in the place of unwritten batches for damage.
func TestScrubReadsUnwrittenBatches(t *testing.T) {
	r := newBackgroundRig(t)
	must(t, r.log.Append(numbered(2, 100)))
	must(t, r.log.Append(numbered(3, 100)))
	r.marks(3, 1, 1)
	if list, _ := scrubAll(t, r.log, 1<<20); len(list) != 0 {
		t.Errorf("damage in an intact log: %+v", list)
	}
}
