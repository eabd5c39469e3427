package fsync

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// directLog is one file on the real file system, with a started Writer and a stepped Flusher.
type directLog struct {
	t      *testing.T
	w      *Writer
	job    WriteJob
	next   Append
	want   []byte // all that was appended
	mark   uint64
	direct chan bool // says how the append was written
}

const directLogBytes = 2 << 20

// newDirectLogs returns n logs whose next small append can be direct. It skips the test where none can be.
func newDirectLogs(t *testing.T, n int) (*Flusher, []*directLog) {
	dir := t.TempDir()
	root, err := OS().OpenDir(dir)
	noError(t, err)
	f := NewFlusher(Options{Root: root})
	t.Cleanup(func() { noError(t, f.Close()) })
	w := f.NewWriter()
	w.Start()
	var logs []*directLog
	for i := range n {
		file, err := OS().Create(filepath.Join(dir, string(rune('a'+i))))
		noError(t, err)
		t.Cleanup(func() { noError(t, file.Close()) })
		noError(t, file.Allocate(0, directLogBytes))
		if _, ok := directSize(file.(*osFile).f); !ok || MethodOf(root).Strategy != Whole {
			t.Skip("the temporary directory takes no direct writes")
		}
		l := &directLog{t: t, w: w, next: Append{Target: f.NewTarget("log", nil), File: file}, direct: make(chan bool, 1)}
		l.job = WriteJob{
			Run:     l.run,
			Take:    func() (Append, bool) { return l.next, true },
			Release: func() {},
			Wrote:   func(err error) bool { return l.ended(true, err) },
		}
		logs = append(logs, l)
	}
	f.noteRound(crowdedTargets)
	f.noteRound(crowdedTargets)
	for _, l := range logs {
		l.expect(smallAppendsMin, 100, false)
	}
	return f, logs
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *directLog) run() bool {
	_, err := l.next.File.WriteAt(l.next.Data, l.next.At)
	l.next.Target.Dirty(l.next.File)
	return l.ended(false, err)
}

func (l *directLog) ended(direct bool, err error) bool {
	if err != nil {
		l.t.Error(err)
	}
	l.direct <- direct
	return false
}

// append writes n bytes, and reports whether the write was direct.
func (l *directLog) append(n int) bool {
	l.next.At, l.next.Data = int64(len(l.want)), make([]byte, n)
	for i := range l.next.Data {
		l.next.Data[i] = byte(1 + (len(l.want)+i)%251)
	}
	l.want = append(l.want, l.next.Data...)
	l.w.Add(&l.job)
	l.w.Kick()
	return <-l.direct
}

func (l *directLog) expect(appends, n int, direct bool) {
	l.t.Helper()
	for i := range appends {
		if l.append(n) != direct {
			l.t.Fatalf("append %d of %d bytes: direct is %v", i, n, !direct)
		}
	}
}

// check reads the file through another descriptor. It must hold the appends, then zeros, and must not have grown.
func (l *directLog) check() {
	l.t.Helper()
	got, err := os.ReadFile(pathOf(l.next.File))
	noError(l.t, err)
	if !bytes.Equal(got, append(bytes.Clone(l.want), make([]byte, directLogBytes-len(l.want))...)) {
		l.t.Fatalf("the file differs from the %d bytes that were appended", len(l.want))
	}
}

func TestDirectAppendSizes(t *testing.T) {
	f, logs := newDirectLogs(t, 1)
	l := logs[0]
	for _, n := range []int{1, directBlock - 1601, directBlock, 1, directBlock - 2, 2, directBytesMax} {
		l.expect(1, n, true)
		l.check()
	}
	if got := f.Stats().Overwrites; got != 6 {
		t.Errorf("%d overwrites, want all but the first of 7 direct writes", got)
	}
	l.expect(1, directBytesMax+1, false)
	l.expect(smallAppendsMin, 100, false)
	l.expect((directLogBytes-len(l.want))/directBytesMax, directBytesMax, true)
	l.expect(1, directLogBytes-len(l.want), true)
	l.check()
	l.expect(1, 1, false) // it grows the file
}

func TestReadKeepsAppendsInTheCache(t *testing.T) {
	_, logs := newDirectLogs(t, 1)
	l := logs[0]
	l.expect(3, 100, true)
	for _, c := range []struct{ reads, buffered int }{{1, appendsPerRead}, {100, appendsAfterReads}} {
		for range c.reads {
			got := make([]byte, 150)
			_, err := l.next.File.ReadAt(got, int64(len(l.want)-len(got)))
			if err != nil || !bytes.HasSuffix(l.want, got) {
				t.Fatalf("read %x, %v", got, err)
			}
		}
		l.expect(c.buffered, 100, false)
		l.expect(3, 100, true)
	}
	l.check()
}

func TestFewLogsWriteBuffered(t *testing.T) {
	f, logs := newDirectLogs(t, 1)
	for range crowdedRounds {
		logs[0].expect(1, 100, true)
		f.noteRound(crowdedTargets - 1)
	}
	logs[0].expect(3, 100, false)
	for range 3 { // as with a background flush of many written logs
		f.noteRound(crowdedTargets)
		logs[0].expect(2*smallAppendsMin, 100, false)
		for range crowdedWithin {
			f.noteRound(1)
		}
	}
	logs[0].check()
}

func TestWritesAreBufferedWithoutAIO(t *testing.T) {
	f, logs := newDirectLogs(t, 1)
	logs[0].expect(3, 100, true)
	noError(t, f.aio.close())
	logs[0].expect(3, 100, false)
	logs[0].check()
}

func TestDeviceRoundHoldsOnlyOverwrites(t *testing.T) {
	f, logs := newDirectLogs(t, 3)
	if !f.o.Root.(*osDir).overwritesInPlace() {
		t.Skip("the temporary directory is not on ext4")
	}
	round := func(what string, lastBytes int, device bool) {
		t.Helper()
		before := f.Stats().DeviceRounds
		for i, l := range logs {
			l.append([]int{100, 100, lastBytes}[i])
			l.mark++
			l.next.Target.Request(l.mark)
		}
		f.Step()
		if got := f.Stats().DeviceRounds > before; got != device || logs[2].next.Target.Flushed() != logs[2].mark {
			t.Errorf("%s: device round is %v, flushed %d", what, got, logs[2].next.Target.Flushed())
		}
	}
	round("first zeros", 100, false)
	round("overwrites", 100, true)
	logs[2].expect(zeroAhead/directBytesMax+1, directBytesMax, true)
	round("more zeros", 100, false)
	round("overwrites of those", 100, true)
	round("one buffered write", directBytesMax+1, false)
}

// A read clears O_DIRECT at any point of a direct write.
func TestDirectAppendsBesideReads(t *testing.T) {
	f, logs := newDirectLogs(t, 1)
	l, file := logs[0], logs[0].next.File.(*osFile)
	l.append(1000) // for the first read
	for i := range 400 {
		file.direct.mu.Lock()
		file.direct.small = smallAppendsMin
		file.direct.mu.Unlock()
		want, read := l.want, make(chan struct{})
		go func() {
			defer close(read)
			if i%4 != 0 {
				return
			}
			got := make([]byte, 1000)
			if _, err := file.ReadAt(got, int64(len(want)-len(got))); err != nil || !bytes.HasSuffix(want, got) {
				t.Errorf("the read before append %d is wrong: %v", i, err)
			}
		}()
		l.append(1 + rand.IntN(4000))
		<-read
	}
	if l.check(); f.Stats().Overwrites == 0 {
		t.Error("no append was an overwrite")
	}
}

// A descriptor that was closed during a submission could be that of another file when the kernel reads it.
func TestCloseLeavesAPinnedDescriptorOpen(t *testing.T) {
	file, err := OS().Create(filepath.Join(t.TempDir(), "log"))
	noError(t, err)
	o := file.(*osFile)
	o.pin()
	noError(t, o.Close())
	_, err = o.Size()
	noError(t, err)
	o.unpin()
	if _, err := o.Size(); err == nil {
		t.Error("the file is open after the submission")
	}
	if _, open := o.pin(); open {
		t.Error("a closed file is pinned")
	}
}

func TestFewLogsAreFlushedSideBySide(t *testing.T) {
	f, logs := newDirectLogs(t, fewLogs+1)
	var parts []part
	for _, l := range logs {
		parts = append(parts, part{syncers: []Syncer{l.next.File}})
	}
	creation := part{syncers: []Syncer{parts[0].syncers[0], parts[1].syncers[0], parts[2].syncers[0]}}
	if f.wholePays(parts[:fewLogs]) || !f.wholePays(parts) || !f.wholePays([]part{creation}) {
		t.Error("SyncFS is chosen for few logs, or not for many logs or for the files of one")
	}
}
