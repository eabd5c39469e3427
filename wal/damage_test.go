package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

// damagedLog is one log on a disk that is about to be damaged.
type damagedLog struct {
	disk    *memfs.FS
	o       processOptions
	last    Mark
	promise segment.Position // greatest one on the disk
	entries []segment.Entry
	voided  segment.Entry // the truncated entry; a log that is cut before the truncation ends with it
	found   Recovery      // of the last open that succeeded
}

// newDamagedLog makes a log of two sealed segments and an active one, with bodies of all kinds. stop says how the last
// process ends: cleanly, by a kill or by a power cut.
func newDamagedLog(t testing.TB, stop string) *damagedLog {
	t.Helper()
	r := &damagedLog{disk: memfs.New(), o: processOptions{segBytes: 4 << 10}}
	l := mustProcess(t, r.disk, r.o)
	other, err := l.store.OpenLog(testGroup + 1)
	must(t, err)
	must(t, other.Close())
	ref := segment.BodyRef{Term: 1, Seq: 5000}
	large := commitOf(ref, 66_000, true)
	f, err := l.log.NewBody(ref, large.Length)
	must(t, err)
	_, err = f.Write(payload(ref, int(large.Length)))
	must(t, err)
	must(t, f.Finish(large.Digest))
	data := segment.AppendData(nil, []segment.Commit{large}, []byte("large"))
	must(t, l.append(&Append{Large: []*BodyFile{f}, Entries: []segment.Entry{{Index: 1, Term: 1, Data: data}}}))
	for i := segment.Index(2); i <= 18; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 300)))
		must(t, l.flush())
		must(t, l.jobs())
	}
	before, err := l.log.Entries(18, 19, 1)
	must(t, err)
	r.voided = before[0]
	a := oneEntry(18, 2, 100, 20)
	a.Truncate = 18
	must(t, l.append(a))
	must(t, l.flush())
	r.promise = l.log.flush.flushedEnd
	must(t, l.append(oneEntry(19, 2, 101, 40)))
	must(t, l.flush())
	r.last = l.log.Last()
	r.entries, err = l.log.Entries(1, r.last.Index+1, 1<<30)
	must(t, err)
	switch stop {
	case "in order":
		must(t, l.store.Close())
		r.promise = l.log.flush.flushedEnd
	case "killed":
		r.disk.Kill()
	case "power cut":
		r.disk.PowerCut(memfs.KeepNone, nil)
	}
	return r
}

// open opens the damaged disk and checks the result: no wrong entry or body is returned, every error names the damaged
// file and gives advice, and the other group opens. It returns the error of opening and the number of failed reads.
func (r *damagedLog) open(disk *memfs.FS, name string) (opened error, bad int, err error) {
	o := r.o
	o.boot = disk.BootID()
	l, opened := openProcess(disk, o)
	if opened != nil {
		if err := r.otherGroup(disk); err != nil {
			return opened, 0, err
		}
		return opened, 0, named(opened, name)
	}
	r.found = l.log.Recovered()
	if got := l.log.Last(); got.Index > r.last.Index {
		return nil, 0, fmt.Errorf("the log grew to %+v", got)
	}
	for _, want := range r.entries {
		if want.Index > l.log.Last().Index {
			bad++
			continue
		}
		list, err := l.log.Entries(want.Index, want.Index+1, 1<<30)
		if err != nil {
			bad++
			if err := named(err, name); err != nil {
				return nil, bad, err
			}
			continue
		}
		if l.log.Last() == (Mark{Term: r.voided.Term, Index: r.voided.Index}) && want.Index == r.voided.Index {
			bad++ // cut where no surviving promise covers the rest
			want = r.voided
		}
		if e := list[0]; e.Index != want.Index || e.Term != want.Term || !bytes.Equal(e.Data, want.Data) {
			return nil, bad, fmt.Errorf("entry %d is another", want.Index)
		}
		err = segment.EachCommit(want.Data, func(c segment.Commit) error {
			err := checkOne(l.log, c)
			if err == nil || errors.Is(err, errOther) {
				return err
			}
			bad++
			return named(err, name)
		})
		if err != nil {
			return nil, bad, err
		}
	}
	return nil, bad, nil
}

func (r *damagedLog) otherGroup(disk *memfs.FS) error {
	disk.Kill()
	o := r.o
	o.boot = disk.BootID()
	l := &process{}
	root, err := disk.OpenDir("/")
	if err != nil {
		return err
	}
	l.fl = newStepped(root)
	s, err := OpenStore(disk, "/node/data", Options{Flusher: l.fl, Boot: segment.Boot(o.boot)})
	if err != nil {
		return fmt.Errorf("the store: %w", err)
	}
	if _, err := s.OpenLog(testGroup + 1); err != nil {
		return fmt.Errorf("the other group: %w", err)
	}
	return nil
}

var errOther = errors.New("another body")

func checkOne(l *Log, c segment.Commit) error {
	r, err := l.OpenBody(c)
	if err != nil {
		return err
	}
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	if !bytes.Equal(b, payload(c.Ref, int(c.Length))) {
		return errOther
	}
	return nil
}

// named checks that an error about a damaged file names it and gives advice.
func named(err error, name string) error {
	text := err.Error()
	switch {
	case !format.IsCorrupt(err) && !format.IsVersion(err):
		return fmt.Errorf("neither corrupt nor another version: %w", err)
	case !strings.Contains(text, name):
		return fmt.Errorf("does not name %s: %w", name, err)
	case !strings.Contains(text, "byte "), !strings.Contains(text, "restore") && !strings.Contains(text, "start a build"):
		return fmt.Errorf("does not say where or what to do: %w", err)
	}
	return nil
}

// TestDamageEveryByte flips one bit at a time in every segment, after each kind of stop: in every byte with
// WEIDA_TIER=soak, else in about every eighth. Recovery never silently cuts off damage below the promise, or any damage
// after a clean stop. A damaged body costs only itself.
func TestDamageEveryByte(t *testing.T) {
	tier.Search(t)
	relaxGC(t)
	smallSegments(t, 4<<10)
	for _, stop := range []string{"in order", "killed", "power cut"} {
		t.Run(stop, func(t *testing.T) {
			r := newDamagedLog(t, stop)
			rng := newRand(seedOf(t))
			for n := segment.Number(1); ; n++ {
				name := format.SegmentName(n)
				raw, err := r.disk.Bytes(filepath.Join(testDir, name))
				if err != nil {
					if n < 4 {
						t.Fatalf("only %d segments: %v", n-1, err)
					}
					return
				}
				for off := int64(0); off < int64(len(raw)); off += step(rng) * tier.Size[int64](t, 9, 1) {
					disk := r.disk.Clone()
					must(t, disk.FlipBit(filepath.Join(testDir, name), off, uint(rng.IntN(8))))
					opened, bad, err := r.open(disk, name)
					if err != nil {
						t.Fatalf("%s, byte %d: %v", name, off, err)
					}
					at := segment.Position{Segment: n, Pos: off}
					if opened == nil && bad == 0 && raw[off] != 0 && off < int64(segment.FirstBatch) {
						t.Fatalf("%s: damage at byte %d of the header goes unnoticed", name, off)
					}
					if opened == nil && r.found.DamagedBodies > 0 {
						if r.found.DamagedBodies != 1 || r.found.Last != r.last || bad > 1 {
							t.Fatalf("%s: a damaged body at byte %d costs %d reads: %+v", name, off, bad, r.found)
						}
						continue
					}
					if cut := opened == nil && !isSealed(t, disk, n); cut && bad > 0 && at.Less(r.promise) {
						t.Fatalf("%s: damage at byte %d, below the promise %v, was cut off", name, off, r.promise)
					}
					if opened == nil && stop == "in order" && !isSealed(t, disk, n) {
						t.Fatalf("%s: damage at byte %d after a stop in order was passed over", name, off)
					}
				}
			}
		})
	}
}

// The log opens around each flipped bit in the content of its last bodies, also at the next start.
// Only a power cut can have torn the last batch.
func TestLogOpensAroundADamagedBody(t *testing.T) {
	smallSegments(t, 4<<10)
	const name = "00000004.seg"
	path := filepath.Join(testDir, name)
	for stop, refs := range map[string][]uint64{"in order": {100, 101}, "killed": {100, 101}, "power cut": {100}} {
		r := newDamagedLog(t, stop)
		raw, err := r.disk.Bytes(path)
		must(t, err)
		for _, seq := range refs {
			start := bytes.Index(raw, payload(segment.BodyRef{Term: 2, Seq: seq}, 20))
			for off := start - 16; off < start+20; off++ {
				disk := r.disk.Clone()
				must(t, disk.FlipBit(path, int64(off), uint(off%8)))
				for range 2 {
					opened, bad, err := r.open(disk, name)
					if opened != nil || err != nil || bad != 1 || r.found.Last != r.last {
						t.Fatalf("%s, byte %d: %d reads fail, with %v, %v and %+v", stop, off, bad, opened, err, r.found)
					}
					disk.Kill()
				}
			}
		}
	}
}

func step(rng *rand.Rand) int64 {
	if full() {
		return 1
	}
	return 1 + rng.Int64N(15)
}

func isSealed(t testing.TB, disk *memfs.FS, n segment.Number) bool {
	t.Helper()
	m, _, err := format.LoadManifest(disk, testDir, testGroup)
	must(t, err)
	for _, s := range m.Segments {
		if s.Number == n {
			return s.State == format.Sealed
		}
	}
	return false
}

// TestDamageFiles cuts every file of the group at many lengths, empties it and removes it.
func TestDamageFiles(t *testing.T) {
	relaxGC(t)
	smallSegments(t, 4<<10)
	for _, stop := range []string{"in order", "power cut"} {
		t.Run(stop, func(t *testing.T) {
			r := newDamagedLog(t, stop)
			list, err := r.disk.List(testDir)
			must(t, err)
			for _, e := range list {
				path := filepath.Join(testDir, e.Name)
				for i := int64(-1); i < 40; i++ {
					disk := r.disk.Clone()
					var size int64
					if i < 0 {
						must(t, disk.Remove(path))
						size = -1
					} else {
						size = e.Size * i / 40
						must(t, disk.Truncate(path, size))
					}
					opened, bad, err := r.open(disk, e.Name)
					if err != nil {
						t.Fatalf("%s cut to %d of %d bytes: %v", e.Name, size, e.Size, err)
					}
					if opened == nil && bad == 0 && losesData(r, disk, e.Name, size) {
						t.Fatalf("%s cut to %d of %d bytes: nobody notices", e.Name, size, e.Size)
					}
				}
			}
		})
	}
}

// losesData reports whether shortening the file to size removes non-zero bytes that have no second copy.
func losesData(r *damagedLog, disk *memfs.FS, name string, size int64) bool {
	if size < 0 {
		return true
	}
	raw, err := r.disk.Bytes(filepath.Join(testDir, name))
	if err != nil || name == format.ManifestName || name == format.HardStateName {
		return false
	}
	return !format.AllZero(raw[size:])
}

// Damage below a promise is never mistaken for a torn tail.
func TestDamageBelowPromise(t *testing.T) {
	provesRule(t, &off.promise, func() error {
		mem := memfs.New()
		l, err := openDisk(mem)
		if err != nil {
			return err
		}
		for i := segment.Index(1); i < 6; i++ {
			if err := errors.Join(l.appendRange(i, i+1, 1), l.flush()); err != nil {
				return err
			}
		}
		mem.PowerCut(memfs.KeepNone, nil)
		path := filepath.Join(testDir, format.SegmentName(1))
		if err := mem.FlipBit(path, segment.FirstBatch+700, 3); err != nil {
			return err
		}
		if _, err := openDisk(mem); !format.IsCorrupt(err) {
			return fmt.Errorf("opening says: %w", err)
		}
		return nil
	})
}

// Parking a log promises its last batch, so damage in that batch is detected.
func TestDamageOfParkedLog(t *testing.T) {
	mem := memfs.New()
	l := mustProcess(t, mem, processOptions{})
	must(t, l.appendRange(1, 4, 1))
	end := l.log.flush.end.Pos
	w := &world{process: l, born: map[Mark]int{{Term: 1, Index: 3}: 0}, states: []modelState{{entries: []*modelEntry{
		{mark: Mark{Term: 1, Index: 1}}, {mark: Mark{Term: 1, Index: 2}}, {mark: Mark{Term: 1, Index: 3}},
	}}}}
	must(t, w.park())
	mem.PowerCut(memfs.KeepNone, nil)
	must(t, mem.FlipBit(filepath.Join(testDir, format.SegmentName(1)), end-70, 0))
	if _, err := openDisk(mem); !format.IsCorrupt(err) {
		t.Fatalf("opening says: %v", err)
	}
}

// numberOf returns the segment number of a file, or 0 if it is not a segment.
func numberOf(path string) segment.Number {
	n, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".seg"), 10, 64)
	if err != nil {
		return 0
	}
	return segment.Number(n)
}

// TestMisplacedSectors overwrites a sector with one from elsewhere in the segment, from another segment or from another
// group. A read returns the original data or an error that names the file, never another record.
func TestMisplacedSectors(t *testing.T) {
	tier.Volume(t)
	relaxGC(t)
	smallSegments(t, 4<<10)
	const sector = 512
	for _, stop := range []string{"in order", "killed", "power cut"} {
		t.Run(stop, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(4, uint64(len(stop))))
			r := newDamagedLog(t, stop)
			var files []string
			for _, path := range r.disk.Files() {
				if strings.HasSuffix(path, ".seg") || strings.HasSuffix(path, ".body") {
					files = append(files, path)
				}
			}
			seen := 0
			for range 400 {
				from, to := files[rng.IntN(len(files))], files[rng.IntN(len(files))]
				source, err := r.disk.Bytes(from)
				must(t, err)
				target, err := r.disk.Bytes(to)
				must(t, err)
				a := rng.IntN(len(source)/sector) * sector
				b := rng.IntN(len(target)/sector) * sector
				if filepath.Dir(to) != testDir || bytes.Equal(source[a:a+sector], target[b:b+sector]) {
					continue
				}
				disk := r.disk.Clone()
				must(t, disk.Corrupt(to, int64(b), sector, func(p []byte) { copy(p, source[a:a+sector]) }))
				opened, bad, err := r.open(disk, filepath.Base(to))
				if err != nil {
					t.Fatalf("sector %d of %s at sector %d of %s: %v", a/sector, from, b/sector, to, err)
				}
				if opened != nil || bad > 0 {
					seen++
				}
				end := segment.Position{Segment: numberOf(to), Pos: int64(b + sector)}
				if opened == nil && bad > 0 && end.Segment > 0 && !isSealed(t, disk, end.Segment) && !r.promise.Less(end) {
					t.Fatalf("%s: sector %d, below the promise %v, was cut off", to, b/sector, r.promise)
				}
			}
			if seen < 50 {
				t.Errorf("%d were noticed: the test shows nothing", seen)
			}
		})
	}
}
