package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

const testGroup segment.GroupID = 7

// seeded is a source of salts that tests can repeat.
type seeded struct{ r *rand.Rand }

func (s seeded) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(s.r.Uint32())
	}
	return len(p), nil
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0x5eed)) }

// smallSegments lets a test roll often.
func smallSegments(t testing.TB, n int64) {
	was := segmentBytesMin
	segmentBytesMin = n
	t.Cleanup(func() { segmentBytesMin = was })
}

// process is one run of a node: a store with one log.
type process struct {
	fl     *fsync.Flusher
	store  *Store
	log    *Log
	events []Event
}

type processOptions struct {
	seed     uint64
	strategy fsync.Strategy
	segBytes int64
	boot     [16]byte
	memory   fsync.Memory // for the watermark file; nil for none
	again    bool         // the log is opened as if this process had had it open before
}

func openProcess(fs fsync.FS, o processOptions) (*process, error) {
	l := &process{}
	if err := fsync.MkdirAll(fs, "/node"); err != nil {
		return nil, err
	}
	root, err := fs.OpenDir("/")
	if err != nil {
		return nil, err
	}
	l.fl = fsync.NewFlusher(fsync.Options{Root: root, Strategy: o.strategy})
	l.store, err = OpenStore(fs, "/node/data", Options{
		Flusher: l.fl, Boot: segment.Boot(o.boot), SegmentBytes: o.segBytes, FirstBytes: 4096,
		Rand: seeded{newRand(o.seed)}, Watermarks: o.memory,
		Event: func(e Event) { l.events = append(l.events, e) },
	})
	if err != nil {
		return nil, err
	}
	if o.again {
		l.store.takeFlushed(testGroup)
	}
	l.log, err = l.store.OpenLog(testGroup)
	if err != nil {
		return nil, errors.Join(err, l.store.Abandon())
	}
	if end, flushed := l.log.End(), l.log.FlushedEnd(); flushed.Less(end) {
		return nil, fmt.Errorf("an opened log ends at %v and is flushed up to %v", end, flushed)
	}
	return l, nil
}

// mustProcess is openProcess on a disk that has no reason to fail.
func mustProcess(t testing.TB, fs *memfs.FS, o processOptions) *process {
	t.Helper()
	o.boot = fs.BootID()
	l, err := openProcess(fs, o)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return l
}

func (l *process) event(kind string) bool {
	for _, e := range l.events {
		if e.Kind == kind {
			return true
		}
	}
	return false
}

// jobs runs jobs until there are none, as a stepped owner does.
func (l *process) jobs() error {
	for {
		j := l.log.Job()
		if j == nil {
			return nil
		}
		if err := j.Run(); err != nil {
			return errors.Join(err, l.log.Advance())
		}
		if err := l.log.Advance(); err != nil {
			return err
		}
	}
}

// append appends, doing the jobs it asks for.
func (l *process) append(a *Append) error {
	for range 3 {
		err := l.log.Append(a)
		if !errors.Is(err, ErrNotReady) {
			return err
		}
		if err := l.jobs(); err != nil {
			return err
		}
	}
	return errors.New("an append was never ready")
}

// flush makes everything appended durable.
func (l *process) flush() error {
	l.log.RequestFlush()
	for l.fl.Step() {
	}
	return l.log.Advance()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// payload returns n bytes that are determined by ref. The caller must not change them.
func payload(ref segment.BodyRef, n int) []byte {
	start := (uint64(ref.Term)*7919 + ref.Seq*104729) % uint64(len(noise)-payloadMax)
	return noise[start : start+uint64(n)]
}

const payloadMax = 1 << 20

var noise = func() []byte {
	r := newRand(1)
	b := make([]byte, 3<<20)
	for i := 0; i < len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], r.Uint64())
	}
	return b
}()

func commitOf(ref segment.BodyRef, n int, large bool) segment.Commit {
	return segment.Commit{Ref: ref, Length: int64(n), Digest: segment.DigestOf(payload(ref, n)), Large: large}
}

// oneEntry returns an entry with one inline body of n bytes.
func oneEntry(i segment.Index, term segment.Term, seq uint64, n int) *Append {
	ref := segment.BodyRef{Term: term, Seq: seq}
	data := segment.AppendData(nil, []segment.Commit{commitOf(ref, n, false)}, fmt.Appendf(nil, "cmd %d.%d", term, i))
	return &Append{
		Bodies:  []Body{{Ref: ref, Payload: payload(ref, n)}},
		Entries: []segment.Entry{{Index: i, Term: term, Data: data}},
	}
}

func readAll(t testing.TB, l *Log, c segment.Commit) []byte {
	t.Helper()
	r, err := l.OpenBody(c)
	must(t, err)
	b, err := io.ReadAll(r)
	must(t, err)
	must(t, r.Close())
	return b
}

// checkEntries reads every entry and body of the log that oneEntry made.
func checkEntries(t testing.TB, l *Log) {
	t.Helper()
	list, err := l.Entries(l.First(), l.Last().Index+1, 1<<40)
	must(t, err)
	next := l.First()
	for _, e := range list {
		if e.Index != next {
			t.Fatalf("entry %d where %d was due", e.Index, next)
		}
		next++
		term, err := l.Term(e.Index)
		must(t, err)
		if term != e.Term {
			t.Fatalf("Term(%d) = %d, the entry has %d", e.Index, term, e.Term)
		}
		commits, _, err := segment.ParseData(e.Data)
		must(t, err)
		for _, c := range commits {
			if got := readAll(t, l, c); !bytes.Equal(got, payload(c.Ref, int(c.Length))) {
				t.Fatalf("body %v is another", c.Ref)
			}
		}
	}
	if next != l.Last().Index+1 {
		t.Fatalf("entries end at %d, the log at %d", next-1, l.Last().Index)
	}
}

func newStepped(root fsync.Dir) *fsync.Flusher { return fsync.NewFlusher(fsync.Options{Root: root}) }

// seedOf returns WEIDA_SEED, or 1 so that an ordinary run is repeatable.
func seedOf(t testing.TB) uint64 {
	t.Helper()
	return uint64(numberEnv(t, "WEIDA_SEED", 1))
}

// runsOf returns the number of random runs: WEIDA_RUNS, or few.
func runsOf(t testing.TB, few int) int {
	t.Helper()
	return numberEnv(t, "WEIDA_RUNS", few)
}

func numberEnv(t testing.TB, name string, or int) int {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return or
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatalf("%s=%q is no number", name, s)
	}
	return n
}

// full reports whether tests try every position, which takes minutes, instead of a sample.
func full() bool { return tier.IsSoak() }

// secondCrash returns n, where every n-th crash is followed by a crash of its recovery.
func secondCrash() int {
	if full() {
		return 1
	}
	return 60
}

// sparse returns the first position and the stride for a test that samples many similar positions. The stride is n, or
// 1 with WEIDA_TIER=soak. The seed shifts the sample.
func sparse(t testing.TB, n int64) (first, stride int64) {
	t.Helper()
	if full() {
		return 0, 1
	}
	return int64(seedOf(t) % uint64(n)), n
}

// relaxGC makes the garbage collector run less often, for tests that create thousands of small disks.
func relaxGC(t testing.TB) {
	was := debug.SetGCPercent(1000)
	t.Cleanup(func() { debug.SetGCPercent(was) })
}
