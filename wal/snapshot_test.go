package wal

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

var snapMark = Mark{Term: 4, Index: 900}

func writeSnapshot(b *bench, p []byte) (info format.SnapshotInfo, err error) {
	w, err := newSnapshot(b.fs, b.fl, benchDir, fileGroup, snapMark, newFixedRand(byte(len(p))))
	if err != nil {
		return info, err
	}
	w.onCommit = func(i format.SnapshotInfo) error { info = i; return nil }
	for part := range slices.Chunk(p, 10_000) {
		if _, err := w.Write(part); err != nil {
			return info, errors.Join(err, w.Abort())
		}
	}
	return info, w.Commit()
}

func mustWriteSnapshot(t *testing.T, b *bench, p []byte) format.SnapshotInfo {
	t.Helper()
	info, err := writeSnapshot(b, p)
	must(t, err)
	return info
}

func readSnapshot(fs fsync.FS, info format.SnapshotInfo, whole bool) ([]byte, error) {
	r, err := openSnapshot(fs, benchDir, fileGroup, info)
	if err != nil {
		return nil, err
	}
	var got bytes.Buffer
	if whole {
		_, err = r.WriteTo(&got)
	} else {
		_, err = io.CopyBuffer(struct{ io.Writer }{&got}, struct{ io.Reader }{r}, make([]byte, 777))
	}
	return got.Bytes(), errors.Join(err, r.Close())
}

// compressible is content that zstd makes much smaller.
func compressible(n int) []byte {
	return []byte(strings.Repeat("offset, subscription, attempt; ", n/31+1))[:n]
}

func TestSnapshotRoundTrip(t *testing.T) {
	for _, want := range [][]byte{nil, {7}, content(65536, 1), content(500_000, 1), compressible(3 << 20)} {
		b := newDisk(t)
		info := mustWriteSnapshot(t, b, want)
		if info.Mark != snapMark || info.Length != int64(len(want)) {
			t.Fatalf("%+v", info)
		}
		for _, whole := range []bool{false, true} {
			if got, err := readSnapshot(b.fs, info, whole); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%d bytes: read %d, %v", len(want), len(got), err)
			}
		}
		if names := namesIn(t, b.fs, benchDir); !slices.Equal(names, []string{"00000000000000000900.snap"}) {
			t.Fatal(names)
		}
		r, err := openSnapshot(b.fs, benchDir, fileGroup, info)
		must(t, err)
		if r.Mark() != snapMark || r.Length() != int64(len(want)) {
			t.Fatalf("mark %+v, length %d", r.Mark(), r.Length())
		}
		must(t, r.Close())
	}
}

// Package wal starts no goroutine, and its compressor must not either.
func TestSnapshotStartsNoGoroutine(t *testing.T) {
	b := newDisk(t)
	before := runtime.NumGoroutine()
	w, err := newSnapshot(b.fs, b.fl, benchDir, fileGroup, snapMark, newFixedRand(1))
	must(t, err)
	var info format.SnapshotInfo
	w.onCommit = func(i format.SnapshotInfo) error { info = i; return nil }
	_, err = w.Write(compressible(4 << 20))
	must(t, err)
	if n := runtime.NumGoroutine(); n > before {
		t.Errorf("writing: %d goroutines more", n-before)
	}
	must(t, w.Commit())
	r, err := openSnapshot(b.fs, benchDir, fileGroup, info)
	must(t, err)
	_, err = r.Read(make([]byte, 2<<20))
	must(t, err)
	if n := runtime.NumGoroutine(); n > before {
		t.Errorf("reading: %d goroutines more", n-before)
	}
	must(t, r.Close())
}

func TestSnapshotAbort(t *testing.T) {
	b := newDisk(t)
	w, err := newSnapshot(b.fs, b.fl, benchDir, fileGroup, snapMark, newFixedRand(1))
	must(t, err)
	_, err = w.Write(content(200_000, 1))
	must(t, err)
	must(t, w.Abort())
	must(t, w.Abort())
	if names := namesIn(t, b.fs, benchDir); len(names) != 0 {
		t.Fatal(names)
	}
}

// A full disk leaves no file and gives a clear error, and a retry with free space succeeds.
func TestSnapshotDiskFull(t *testing.T) {
	want := content(2<<20, 1)
	for free := int64(0); free < 2<<20; free += 300 << 10 {
		b := newDisk(t)
		b.disk.SetCapacity(b.disk.Used() + free + 4096)
		_, err := writeSnapshot(b, want)
		if !format.Harmless(err) {
			t.Fatalf("%d bytes free: %v", free, err)
		}
		mustSay(t, err, "index 900", "the log is complete without it")
		if names := namesIn(t, b.fs, benchDir); len(names) != 0 {
			t.Fatalf("%d bytes free: %v is left", free, names)
		}
		b.disk.SetCapacity(0)
		mustWriteSnapshot(t, b, want)
	}
}

// If the disk is full when the manifest is saved, the snapshot's file is removed.
func TestSnapshotRemovedIfManifestSaveFails(t *testing.T) {
	b := newDisk(t)
	w, err := newSnapshot(b.fs, b.fl, benchDir, fileGroup, snapMark, newFixedRand(1))
	must(t, err)
	w.onCommit = func(format.SnapshotInfo) error { return fsync.NewError("write", "manifest.tmp", fsync.ErrDiskFull) }
	_, err = w.Write([]byte("state"))
	must(t, err)
	if err := w.Commit(); !format.Harmless(err) {
		t.Fatal(err)
	}
	if names := namesIn(t, b.fs, benchDir); len(names) != 0 {
		t.Fatal(names)
	}
}

// TestSnapshotOneBit flips a bit in every byte of a small snapshot and in many bytes of a larger one. It also truncates
// both at every length.
func TestSnapshotOneBit(t *testing.T) {
	path := under(format.SnapshotName(snapMark.Index))
	for n, step := range map[int]int64{0: 1, 200: 1, 150_000: 149} {
		b := newDisk(t)
		want := content(n, 5)
		info := mustWriteSnapshot(t, b, want)
		for off := int64(0); off < info.Size; off += step {
			flip(t, b.disk, path, off)
			got, err := readSnapshot(b.fs, info, off%2 == 0)
			if err == nil {
				t.Fatalf("%d bytes, byte %d: nothing noticed", n, off)
			}
			if err := checkRead(got, want, err, path); err != nil {
				t.Fatalf("%d bytes, byte %d: %v", n, off, err)
			}
			flip(t, b.disk, path, off)
		}
		for size := info.Size - 1; size >= 0; size -= step {
			must(t, b.disk.Truncate(path, size))
			if _, err := readSnapshot(b.fs, info, true); !format.IsCorrupt(err) {
				t.Fatalf("%d bytes, cut to %d: %v", n, size, err)
			}
		}
	}
}

// An intact snapshot that differs from the manifest's row is refused.
func TestSnapshotMustMatchManifest(t *testing.T) {
	b := newDisk(t)
	info := mustWriteSnapshot(t, b, content(1000, 1))
	for name, change := range map[string]func(*format.SnapshotInfo){
		"term":   func(i *format.SnapshotInfo) { i.Mark.Term++ },
		"size":   func(i *format.SnapshotInfo) { i.Size += 8 },
		"salt":   func(i *format.SnapshotInfo) { i.Salt++ },
		"length": func(i *format.SnapshotInfo) { i.Length-- },
		"digest": func(i *format.SnapshotInfo) { i.Digest[0]++ },
		"absent": func(i *format.SnapshotInfo) { i.Mark.Index++ },
	} {
		other := info
		change(&other)
		if _, err := openSnapshot(b.fs, benchDir, fileGroup, other); !format.IsCorrupt(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	otherVersion(t, b.disk, under(format.SnapshotName(snapMark.Index)), 0)
	if _, err := openSnapshot(b.fs, benchDir, fileGroup, info); !format.IsVersion(err) {
		t.Errorf("version: %v", err)
	}
}

// brokenSink fails after some bytes.
type brokenSink struct{ left int }

func (w *brokenSink) Write(p []byte) (int, error) {
	n := min(len(p), w.left)
	w.left -= n
	if n < len(p) {
		return n, errBroken
	}
	return n, nil
}

// An error of the destination is not reported as damage of the snapshot.
func TestSnapshotSinkError(t *testing.T) {
	b := newDisk(t)
	info := mustWriteSnapshot(t, b, content(100_000, 1))
	r, err := openSnapshot(b.fs, benchDir, fileGroup, info)
	must(t, err)
	if _, err := r.WriteTo(&brokenSink{left: 70_000}); !errors.Is(err, errBroken) || format.IsCorrupt(err) {
		t.Fatal(err)
	}
	must(t, r.Close())
}

// replaceSnapshot writes a snapshot, names it in a manifest and writes a second, longer one.
func replaceSnapshot() everyOp {
	first, second := content(70_000, 1), content(90_000, 2)
	mark := func(n int) Mark { return Mark{Term: 4, Index: segment.Index(900 + n)} }
	save := func(b *bench, n int, p []byte) error {
		w, err := newSnapshot(b.fs, b.fl, benchDir, fileGroup, mark(n), newFixedRand(byte(n)))
		if err != nil {
			return err
		}
		w.onCommit = func(info format.SnapshotInfo) error {
			m, _, err := format.LoadManifest(b.fs, benchDir, fileGroup)
			if format.IsAbsent(err) {
				m, err = format.Manifest{Next: 1}, nil
			}
			if err != nil {
				return err
			}
			m.Snapshots = append(m.Snapshots, info)
			return format.SaveManifest(b.fs, b.fl, benchDir, fileGroup, &m)
		}
		if _, err := w.Write(p); err != nil {
			return errors.Join(err, w.Abort())
		}
		return w.Commit()
	}
	return everyOp{
		setup: func(b *bench) error { return save(b, 0, first) },
		act: func(b *bench) error {
			if err := save(b, 1, second); err != nil {
				return err
			}
			b.ack(1)
			return nil
		},
		check: func(b *bench) error {
			m, _, err := format.LoadManifest(b.fs, benchDir, fileGroup)
			if err != nil {
				return err
			}
			if len(m.Snapshots) < 1+b.acked {
				return errors.New("the snapshot is not named")
			}
			for i, info := range m.Snapshots {
				got, err := readSnapshot(b.fs, info, true)
				if err != nil {
					return err
				}
				if want := [][]byte{first, second}[i]; !bytes.Equal(got, want) {
					return errors.New("another content")
				}
			}
			if len(m.Snapshots) == 1 { // leftovers do not prevent taking it again
				return save(b, 1, second)
			}
			return nil
		},
	}
}

func TestSnapshotCrashAndFaultAtEveryCall(t *testing.T) {
	tier.Search(t)
	if err := replaceSnapshot().run(t); err != nil {
		t.Fatal(err)
	}
}

func TestSnapshotNeedsItsFlushes(t *testing.T) {
	op := replaceSnapshot()
	op.mustFail(t, func(f *faultfs.FS) { f.IgnoreSync("*.snap.tmp"); f.IgnoreSyncFS() })
	op.mustFail(t, func(f *faultfs.FS) { f.IgnoreDirSync("data"); f.IgnoreSyncFS() })
}

// An empty replica installs a leader's snapshot: first its bodies, over several segments, then the snapshot. Nothing is
// dropped while the state is restored in steps, and everything survives a power cut at each stage.
func TestInstallSnapshotOnEmptyReplica(t *testing.T) {
	if err := bringUpEmpty(t); err != nil {
		t.Fatal(err)
	}
	off.restoreFirst = true
	defer func() { off.restoreFirst = false }()
	if bringUpEmpty(t) == nil {
		t.Fatal("a trim before the state was restored took nothing of it")
	}
}

func bringUpEmpty(t *testing.T) error {
	smallSegments(t, 16<<10)
	disk, o := memfs.New(), processOptions{seed: 1, segBytes: 16 << 10}
	l := mustProcess(t, disk, o)
	l.log.Trim() // an empty state was restored
	l.log.DropUnnamed(40)
	var live []segment.Commit
	for seq := range uint64(100) {
		c := commitOf(segment.BodyRef{Term: 1 + segment.Term(seq/20), Seq: seq}, 500, false)
		live = append(live, c)
		must(t, l.append(&Append{Bodies: []Body{{c.Ref, payload(c.Ref, 500)}}}))
	}
	large := commitOf(segment.BodyRef{Term: 3, Seq: 1000}, 90_000, true)
	f, err := l.log.NewBody(large.Ref, large.Length)
	must(t, err)
	_, err = f.Write(payload(large.Ref, 90_000))
	must(t, err)
	must(t, f.Finish(large.Digest))
	must(t, l.append(&Append{Large: []*BodyFile{f}}))
	live = append(live, large)
	for _, c := range live {
		if !l.log.Retain(c.Ref) {
			t.Fatalf("body %v was appended and is not here", c.Ref)
		}
	}
	must(t, l.flush())
	must(t, l.jobs())
	o.seed++
	if err := requireBodies(t, disk, o, live); err != nil {
		return err
	}
	m := Mark{Term: 50, Index: 1 << 30}
	w, err := l.log.NewSnapshot(m)
	must(t, err)
	must(t, w.Commit())
	must(t, l.log.Advance())
	must(t, l.jobs())
	l.log.ReleaseAll()
	l.log.DropUnnamed(41)
	for _, c := range live { // in pieces: rounds go on in between
		must(t, l.jobs())
		if !l.log.Retain(c.Ref) {
			return errors.New("a body that the snapshot holds was dropped before it was retained")
		}
	}
	l.log.Trim()
	must(t, l.jobs())
	must(t, l.append(oneEntry(m.Index+1, m.Term, 5000, 100)))
	must(t, l.flush())
	must(t, l.jobs())
	if err := requireBodies(t, disk, o, live); err != nil {
		return err
	}
	for _, c := range live {
		l.log.Release(c.Ref)
	}
	l.log.Trim()
	must(t, l.jobs())
	if st := l.log.Stats(); st.Segments > 2 || st.LargeBytes > 0 {
		t.Errorf("bodies that no entry names stay when all are settled: %+v", st)
	}
	return l.store.Close()
}

// requireBodies reads bodies from a copy of the disk, after a power cut and recovery.
func requireBodies(t *testing.T, disk *memfs.FS, o processOptions, list []segment.Commit) error {
	disk = disk.Clone()
	disk.PowerCut(memfs.KeepNone, nil)
	l := mustProcess(t, disk, o)
	for _, c := range list {
		info, err := l.log.BodyInfo(c.Ref)
		if err != nil {
			return err
		}
		if info != c || !bytes.Equal(readAll(t, l.log, c), payload(c.Ref, int(c.Length))) {
			t.Errorf("body %v is another: %+v", c.Ref, info)
		}
	}
	return l.store.Close()
}

// TestConcurrentSnapshots writes a local snapshot and an incoming one at the same time. They do not touch each other's
// files, and a second one at the same index is refused.
func TestConcurrentSnapshots(t *testing.T) {
	l := mustProcess(t, memfs.New(), processOptions{seed: 1})
	for i := segment.Index(1); i <= 5; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 100)))
	}
	must(t, l.flush())
	arriving, err := l.log.NewSnapshot(Mark{Term: 2, Index: 9})
	must(t, err)
	own, err := l.log.NewSnapshot(Mark{Term: 1, Index: 5})
	must(t, err)
	for _, i := range []segment.Index{9, 5} {
		if _, err := l.log.NewSnapshot(Mark{Term: 3, Index: i}); err == nil {
			t.Errorf("a second snapshot at index %d was begun", i)
		}
	}
	_, err = arriving.Write(snapshotContent(Mark{Term: 2, Index: 9}))
	must(t, err)
	_, err = own.Write(snapshotContent(Mark{Term: 1, Index: 5}))
	must(t, err)
	must(t, own.Commit())
	must(t, l.log.Advance())
	must(t, checkSnapshotContent(l.log, Mark{Term: 1, Index: 5}))
	must(t, arriving.Abort())
	again, err := l.log.NewSnapshot(Mark{Term: 2, Index: 9})
	must(t, err)
	late, err := l.log.NewSnapshot(Mark{Term: 1, Index: 7})
	must(t, err)
	_, err = again.Write(snapshotContent(Mark{Term: 2, Index: 9}))
	must(t, err)
	must(t, again.Commit())
	must(t, l.log.Advance())
	must(t, checkSnapshotContent(l.log, Mark{Term: 2, Index: 9}))
	if err := late.Commit(); !errors.Is(err, ErrSurpassed) {
		t.Errorf("a snapshot was committed before the newest: %v", err)
	}
	must(t, l.log.Advance())
	if names := strings.Join(namesIn(t, l.log.fs, l.log.dir), " "); strings.Contains(names, format.SnapshotName(7)) {
		t.Errorf("it left its file: %s", names)
	}
	if l.log.Last() != (Mark{Term: 2, Index: 9}) {
		t.Errorf("the log continues after %+v", l.log.Last())
	}
	must(t, l.store.Close())
}

// An index can be reserved once at a time, and only after the newest snapshot or to replace a damaged one.
func TestSnapshotSetReservesIndexes(t *testing.T) {
	stored, next := Mark{Term: 1, Index: 5}, Mark{Term: 1, Index: 6}
	sn := &snapshotSet{logEnv: &logEnv{}, manifest: &manifestStore{}}
	sn.manifest.current.Snapshots = []format.SnapshotInfo{{Mark: stored}}
	if err := sn.begin(stored); !errors.Is(err, ErrSurpassed) {
		t.Fatalf("at the stored index: %v", err)
	}
	must(t, sn.begin(next))
	if sn.begin(next) == nil {
		t.Fatal("an index was reserved twice")
	}
	sn.end(next)
	must(t, sn.begin(next))
	sn.retake = stored.Index
	must(t, sn.begin(stored))
}
