package wal

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// TestOpenRef opens bodies by ref alone: inline and large, appended or not, before and after a restart.
func TestOpenRef(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{seed: 1})
	ref := func(seq uint64) segment.BodyRef { return segment.BodyRef{Term: 1, Seq: seq} }
	small, empty := commitOf(ref(1), 300, false), commitOf(ref(2), 0, false)
	large, apart := commitOf(ref(3), 150_000, true), commitOf(ref(4), 80_000, true)
	write := func(c segment.Commit) *BodyFile {
		f, err := l.log.NewBody(c.Ref, c.Length)
		must(t, err)
		_, err = f.Write(payload(c.Ref, int(c.Length)))
		must(t, err)
		must(t, f.Finish(c.Digest))
		return f
	}
	f := write(large)
	if _, err := l.log.BodyInfo(large.Ref); !errors.Is(err, ErrAbsent) {
		t.Fatalf("a body that no append has taken: %v", err)
	}
	data := segment.AppendData(nil, []segment.Commit{small, empty, large}, nil)
	must(t, l.append(&Append{
		Bodies:  []Body{{small.Ref, payload(small.Ref, 300)}, {empty.Ref, nil}},
		Large:   []*BodyFile{f},
		Entries: []segment.Entry{{Index: 1, Term: 1, Data: data}},
	}))
	must(t, l.append(&Append{Large: []*BodyFile{write(apart)}})) // as it comes before a snapshot
	must(t, l.flush())
	for range 2 {
		for _, want := range []segment.Commit{small, empty, large, apart} {
			got, err := l.log.BodyInfo(want.Ref)
			must(t, err)
			if got != want {
				t.Errorf("body %v is %+v, want %+v", want.Ref, got, want)
			}
			r, err := l.log.OpenRef(want.Ref)
			must(t, err)
			b := make([]byte, want.Length+1)
			n := 0
			for n < len(b) {
				k, err := r.Read(b[n:])
				n += k
				if err != nil {
					break
				}
			}
			if int64(n) != want.Length || string(b[:n]) != string(payload(want.Ref, n)) {
				t.Errorf("body %v: another content", want.Ref)
			}
			must(t, r.Close())
		}
		if _, err := l.log.OpenRef(ref(9)); !errors.Is(err, ErrAbsent) {
			t.Fatalf("a body that never came: %v", err)
		}
		fs.PowerCut(memfs.KeepNone, nil)
		l = mustProcess(t, fs, processOptions{seed: 2})
	}
	must(t, l.store.Close())
}

// readCounter counts the reads of a file.
type readCounter struct {
	fsync.File
	reads, bytes int
}

func (c *readCounter) ReadAt(p []byte, off int64) (int, error) {
	c.reads, c.bytes = c.reads+1, c.bytes+len(p)
	return c.File.ReadAt(p, off)
}

const placedSize = 64

func appendPlaced(t *testing.T, l *process, term segment.Term, n uint64) {
	t.Helper()
	for seq := range n {
		must(t, l.append(oneEntry(l.log.Last().Index+1, term, seq+1, placedSize)))
	}
}

func readPlaced(t *testing.T, l *process, ref segment.BodyRef) {
	t.Helper()
	r, err := l.log.OpenBody(segment.Commit{Ref: ref, Length: -1})
	must(t, err)
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, payload(ref, placedSize)) {
		t.Fatalf("body %v: another body, %v", ref, err)
	}
	must(t, r.Close())
}

// Eight readers that each take every eighth body, in turns of eight, do not search for each of them.
func TestCompetingReadersReadLittle(t *testing.T) {
	const n = 512
	for name, more := range map[string]uint64{"open": 0, "sealed": 4 * n} {
		t.Run(name, func(t *testing.T) {
			smallSegments(t, 512<<10)
			l := mustProcess(t, memfs.New(), processOptions{segBytes: 512 << 10})
			appendPlaced(t, l, 1, n+more)
			must(t, l.flush())
			must(t, l.jobs())
			readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1})
			s := l.log.segs.list[0]
			if sealed := s.state == format.Sealed; sealed != (more > 0) || s.MaxRef.Seq < n {
				t.Fatalf("sealed: %v, with bodies up to %v", sealed, s.MaxRef)
			}
			c := &readCounter{File: s.h.f}
			s.h.f = c
			for i := range uint64(n) {
				readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1 + i/64*64 + i%8*8 + i%64/8})
			}
			if c.reads > 2*n || c.bytes > n*index.SpanBytes/4 {
				t.Errorf("%d bodies took %d reads of %d bytes", n, c.reads, c.bytes)
			}
		})
	}
}

// Reads in random order, as of message groups, neither search the footer nor survey for each body.
func TestRandomReadsReadLittle(t *testing.T) {
	const n = 40_000
	smallSegments(t, 8<<20)
	l := mustProcess(t, memfs.New(), processOptions{segBytes: 8 << 20})
	appendPlaced(t, l, 1, n)
	l.log.Roll()
	must(t, l.flush())
	must(t, l.jobs())
	readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1})
	s, rng := l.log.segs.list[0], rand.New(rand.NewPCG(1, 1))
	if s.state != format.Sealed {
		t.Fatal("the segment is not sealed")
	}
	c := &readCounter{File: s.h.f}
	s.h.f = c
	const reads = 4000
	for range reads {
		readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1 + rng.Uint64N(s.MaxRef.Seq)})
	}
	if c.reads > 5*reads || c.bytes > reads*index.SpanBytes/3 {
		t.Errorf("%d bodies took %d reads of %d bytes", reads, c.reads, c.bytes)
	}
}

// Refs of two terms share slots in the position cache, and each still returns its own body.
func TestPositionCacheCollision(t *testing.T) {
	const n = 100
	l := mustProcess(t, memfs.New(), processOptions{})
	appendPlaced(t, l, 1, n)
	appendPlaced(t, l, 2, n)
	for i := range uint64(4 * n) {
		readPlaced(t, l, segment.BodyRef{Term: segment.Term(1 + i%2), Seq: 1 + i/2*7%n})
	}
}

// Reads first try the position after the last body read. In any order of reading, and across segment ends, each ref
// still returns its own body or ErrAbsent.
func TestReadAhead(t *testing.T) {
	smallSegments(t, 8<<10)
	l := mustProcess(t, memfs.New(), processOptions{segBytes: 8 << 10})
	size := func(seq uint64) int { return int(seq*37) % 900 }
	read := func(seq uint64) {
		t.Helper()
		ref := segment.BodyRef{Term: 1, Seq: seq}
		r, err := l.log.OpenBody(segment.Commit{Ref: ref, Length: -1})
		if err != nil {
			t.Fatalf("body %v: %v", ref, err)
		}
		got, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(got, payload(ref, size(seq))) {
			t.Fatalf("body %v: another body, %v", ref, err)
		}
		must(t, r.Close())
	}
	const n = 120
	next := uint64(1) // read in order between the appends, so that the hint is often at the end of the log
	for seq := uint64(1); seq <= n; seq++ {
		must(t, l.append(oneEntry(segment.Index(seq), 1, seq, size(seq))))
		if seq%3 == 0 {
			for ; next <= seq; next++ {
				read(next)
			}
		}
		early := segment.Commit{Ref: segment.BodyRef{Term: 1, Seq: seq + 1}, Length: -1}
		if _, err := l.log.OpenBody(early); !errors.Is(err, ErrAbsent) {
			t.Fatalf("body %d before it was written: %v", seq+1, err)
		}
	}
	must(t, l.jobs())
	if l.log.Stats().Segments < 3 {
		t.Fatal("no segment was rolled")
	}
	for seq := uint64(n); seq > 0; seq-- {
		read(seq)
	}
	for seq := uint64(1); seq+7 <= n; seq++ {
		read(seq)
		read(seq + 7)
		read(seq + 1)
	}
}
