package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
)

var testOrigin = &Origin{
	Mark: Mark{Term: 2, Index: 9}, Snapshot: []byte("three members"), HardState: HardState{Term: 3, Vote: 7},
}

// createFromOrigin: 1 the log is made.
func createFromOrigin() everyOp {
	e := createRemove()
	e.act = func(b *bench) error {
		s, err := b.openAt(benchDir)
		if err != nil {
			return err
		}
		if _, err = s.OpenLogFrom(3, testOrigin); err == nil {
			b.ack(1)
		}
		return err
	}
	e.check = func(b *bench) error {
		s, err := b.openAt(benchDir)
		if err != nil {
			return err
		}
		if here, err := s.HasLog(3); err != nil || !here && b.acked == 0 {
			return errors.Join(err, s.Close())
		}
		l, err := s.OpenLog(3)
		if err != nil {
			return err
		}
		return errors.Join(beginsWith(l, testOrigin), l.Close(), s.Close())
	}
	return e
}

func beginsWith(l *Log, o *Origin) error {
	r, err := l.OpenSnapshot()
	if err != nil {
		return err
	}
	got, err := io.ReadAll(r)
	if err == nil && (r.Mark() != o.Mark || l.Last() != o.Mark || !bytes.Equal(got, o.Snapshot)) {
		err = fmt.Errorf("a snapshot of %d bytes at %v, the last entry %v", len(got), r.Mark(), l.Last())
	}
	if err == nil && o.HardState.Term != 0 && l.HardState() != o.HardState {
		err = fmt.Errorf("the hard state %+v", l.HardState())
	}
	return errors.Join(err, r.Close())
}

// A log that begins with an origin is there with all of it, or not at all.
func TestOriginCrashAtEveryCall(t *testing.T) { must(t, createFromOrigin().run(t)) }

func TestOriginNeedsItsFlushes(t *testing.T) {
	for _, name := range []string{segmentName(1), snapshotName(testOrigin.Mark.Index)} {
		t.Run(name, func(t *testing.T) {
			createFromOrigin().mustFail(t, func(f *faultfs.FS) { f.IgnoreSync(name); f.IgnoreSyncFS() })
		})
	}
}

// A new log is not read back. It is, field by field, what recovery makes of its files, and takes two flush rounds.
func TestNewLogIsAsRecovered(t *testing.T) {
	long := &Origin{Mark: testOrigin.Mark, Snapshot: make([]byte, 3*segment.FrameMax)}
	for i := 0; i < len(long.Snapshot); i += len(segment.Digest{}) {
		d := segment.DigestOf(fmt.Append(nil, i))
		copy(long.Snapshot[i:], d[:])
	}
	for name, o := range map[string]*Origin{"empty": nil, "origin": testOrigin, "several frames": long} {
		t.Run(name, func(t *testing.T) {
			disk := memfs.New()
			b, err := newBench(disk, disk, fsync.Files)
			must(t, err)
			s, err := b.openAt(benchDir)
			must(t, err)
			before := b.fl.Stats().FilesRounds
			made, err := s.OpenLogFrom(3, o)
			must(t, err)
			if n := b.fl.Stats().FilesRounds - before; n != 2 {
				t.Errorf("%d flush rounds", n)
			}
			s, err = nextLife(t, b, cutNone).openAt(benchDir)
			must(t, err)
			found, err := s.OpenLog(3)
			must(t, err)
			if o != nil {
				must(t, beginsWith(found, o))
			}
			for _, l := range []*Log{made, found} {
				l.logConfig, l.ready = logConfig{}, append([]*seg(nil), l.ready...)
			}
			if !reflect.DeepEqual(made, found) {
				t.Errorf("made\n%+v\n%+v\nfound\n%+v\n%+v", made, made.cur, found, found.cur)
			}
		})
	}
}
