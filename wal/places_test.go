package wal

import (
	"bytes"
	"io"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/segment"
)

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

func appendPlaced(t *testing.T, l *life, term segment.Term, n uint64) {
	t.Helper()
	for seq := range n {
		must(t, l.append(oneEntry(l.log.Last().Index+1, term, seq+1, placedSize)))
	}
}

func readPlaced(t *testing.T, l *life, ref segment.BodyRef) {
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
			l := mustLife(t, memfs.New(), lifeOptions{segBytes: 512 << 10})
			appendPlaced(t, l, 1, n+more)
			must(t, l.flush())
			must(t, l.jobs())
			readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1})
			s := l.log.segs[0]
			if sealed := s.state == segSealed; sealed != (more > 0) || s.maxRef.Seq < n {
				t.Fatalf("sealed: %v, with bodies up to %v", sealed, s.maxRef)
			}
			c := &readCounter{File: s.h.f}
			s.h.f = c
			for i := range uint64(n) {
				readPlaced(t, l, segment.BodyRef{Term: 1, Seq: 1 + i/64*64 + i%8*8 + i%64/8})
			}
			if c.reads > 2*n || c.bytes > n*spanBytes/4 {
				t.Errorf("%d bodies took %d reads of %d bytes", n, c.reads, c.bytes)
			}
		})
	}
}

// Refs of two terms share their places; each gives its own body.
func TestNotedPlaceIsAGuess(t *testing.T) {
	const n = 100
	l := mustLife(t, memfs.New(), lifeOptions{})
	appendPlaced(t, l, 1, n)
	appendPlaced(t, l, 2, n)
	for i := range uint64(4 * n) {
		readPlaced(t, l, segment.BodyRef{Term: segment.Term(1 + i%2), Seq: 1 + i/2*7%n})
	}
}
