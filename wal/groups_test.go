package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

var testOrigin = &Origin{
	Mark: Mark{Term: 2, Index: 9}, Snapshot: []byte("three members"), HardState: HardState{Term: 3, Vote: 7},
}

// createFromOrigin creates a log from an origin. Ack 1 means that the log exists.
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

// After a crash, a log created from an origin is either complete or absent.
func TestOriginCrashAtEveryCall(t *testing.T) {
	tier.Search(t)
	must(t, createFromOrigin().run(t))
}

func TestOriginNeedsItsFlushes(t *testing.T) {
	for _, name := range []string{format.SegmentName(1), format.SnapshotName(testOrigin.Mark.Index)} {
		t.Run(name, func(t *testing.T) {
			createFromOrigin().mustFail(t, func(f *faultfs.FS) { f.IgnoreSync(name); f.IgnoreSyncFS() })
		})
	}
}

// A new log is not read back from disk. It must equal, field by field, what recovery makes of its files, and take two
// flush rounds.
func TestNewLogEqualsRecoveredLog(t *testing.T) {
	long := &Origin{Mark: testOrigin.Mark, Snapshot: make([]byte, 3*segment.FrameMax)}
	for i := 0; i < len(long.Snapshot); i += len(segment.Digest{}) {
		d := segment.DigestOf(fmt.Append(nil, i))
		copy(long.Snapshot[i:], d[:])
	}
	bare := &Origin{HardState: HardState{Term: 1}}
	for name, o := range map[string]*Origin{"empty": nil, "origin": testOrigin, "several frames": long, "bare": bare} {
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
			s, err = nextProcess(t, b, cutNone).openAt(benchDir)
			must(t, err)
			found, err := s.OpenLog(3)
			must(t, err)
			if o != nil && o != bare {
				must(t, beginsWith(found, o))
			}
			for _, l := range []*Log{made, found} {
				*l.logEnv, l.segs.files, l.segs.ready = logEnv{}, nil, append([]*seg(nil), l.segs.ready...)
			}
			if !reflect.DeepEqual(made, found) {
				t.Errorf("made\n%+v\n%+v\nfound\n%+v\n%+v", made, made.segs.cur, found, found.segs.cur)
			}
		})
	}
}

// setAsides sets aside two replicas of a group, one with a log and one without, and creates new logs in their places.
// Acks: 1 the first is set aside, 2 a new log replaces it, 3 the same for the second.
func setAsides() everyOp {
	return everyOp{
		setup: func(b *bench) error {
			s, err := b.openAt(benchDir)
			if err != nil {
				return err
			}
			l, err := s.OpenLog(3)
			if err != nil {
				return err
			}
			return errors.Join(l.SetHardState(stateOf(41)), s.Close())
		},
		act: func(b *bench) error {
			s, err := b.openAt(benchDir)
			if err != nil {
				return err
			}
			for i, a := range []Aside{{3, 41}, {4, 42}} {
				if err := s.SetAside(a); err != nil {
					return err
				}
				b.ack(1 + 2*i)
				l, err := s.OpenLog(a.Group)
				if err != nil {
					return err
				}
				if err := errors.Join(l.SetHardState(stateOf(50+i)), l.Close()); err != nil {
					return err
				}
				b.ack(2 + i)
				if err := s.SetAside(a); err != nil { // it is done
					return err
				}
			}
			return nil
		},
		check: checkAsides,
	}
}

func checkAsides(b *bench) error {
	s, err := b.openAt(benchDir)
	if err != nil {
		return err
	}
	list, err := s.Groups()
	if err != nil {
		return err
	}
	first := s.IsAside(Aside{3, 41})
	switch {
	case b.acked >= 1 && !first:
		return errors.New("the first is not set aside")
	case b.acked >= 3 && !s.IsAside(Aside{4, 42}):
		return errors.New("the second is not set aside")
	case b.acked >= 2 && !slices.Contains(list, 3):
		return errors.New("what took its place is gone")
	}
	if !first { // it is where it was
		l, err := s.OpenLog(3)
		if err != nil {
			return err
		}
		if l.HardState() != stateOf(41) {
			return fmt.Errorf("what is where it was has %+v", l.HardState())
		}
		return s.Close()
	}
	h, err := format.LoadHardState(b.fs, s.AsidePath(Aside{3, 41}), 3)
	if err != nil || h.State() != stateOf(41) {
		return fmt.Errorf("what lies aside: %+v, %w", h, err)
	}
	if !slices.Contains(list, 3) {
		return s.Close()
	}
	l, err := s.OpenLog(3)
	if err != nil {
		return err
	}
	if h := l.HardState(); h != stateOf(50) && (b.acked >= 2 || h != HardState{}) {
		return fmt.Errorf("what took its place has %+v", h)
	}
	return s.Close()
}

// After any crash the replica's files are intact, under the old or the new name. A completed rename is never undone.
func TestSetAsideCrashAtEveryCall(t *testing.T) {
	tier.Search(t)
	if err := setAsides().run(t); err != nil {
		t.Fatal(err)
	}
}

func TestSetAsideNeedsItsFlush(t *testing.T) {
	setAsides().mustFail(t, func(f *faultfs.FS) { f.IgnoreDirSync(groupsName); f.IgnoreSyncFS() })
}

// The store never touches a directory that was set aside, and does not list it as a group.
func TestSetAsideDirectoriesAreKept(t *testing.T) {
	b := newDisk(t)
	s := mustOpenAt(t, b, benchDir)
	l, err := s.OpenLog(5)
	must(t, err)
	if err := s.SetAside(Aside{5, 7}); !errors.Is(err, ErrOpen) {
		t.Fatalf("while it is open: %v", err)
	}
	must(t, l.Close())
	must(t, s.SetAside(Aside{5, 7}))
	must(t, s.SetAside(Aside{5, 9}))
	must(t, s.RemoveLog(5))
	must(t, s.Close())
	b = nextProcess(t, b, cutNone)
	var events []Event
	s = mustOpenAt(t, b, benchDir, &events)
	if list := s.Asides(); !slices.Equal(list, []Aside{{5, 7}, {5, 9}}) || len(events) > 0 {
		t.Fatalf("%v, %+v", list, events)
	}
	if list, err := s.Groups(); err != nil || len(list) > 0 {
		t.Fatal(list, err)
	}
	if names := namesIn(t, b.fs, s.AsidePath(Aside{5, 7})); !slices.Contains(names, format.ManifestName) {
		t.Fatal(names)
	}
	must(t, s.Close())
	in, err := InspectStore(b.fs, benchDir)
	if err != nil || len(in.Asides) != 2 || len(in.Left) > 0 {
		t.Fatalf("%+v, %v", in, err)
	}
	for _, name := range []string{"5.lost-", "5.lost-x", "5.lost-07", "05.lost-7", ".lost-7", "5.lost-7.gone", "5"} {
		if a, ok := parseAsideName(filepath.Base(name)); ok {
			t.Errorf("%s is taken for %+v", name, a)
		}
	}
	if a, ok := parseAsideName(asideName(Aside{segment.GroupID(1) << 63, 1 << 63})); !ok || a.Replica != 1<<63 {
		t.Error("a name that is not read back")
	}
}
